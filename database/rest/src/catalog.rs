//! The tables, columns and relations of one version of a database's schema.

use crate::json::{self, Kind};
use crate::{Result, feed};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_database::rusqlite::{self, Connection, ErrorCode, Row};
use stead_database::sql::Declared;
use stead_database::{Context, Error, Type, Value, quote};

#[derive(Default, Serialize, Deserialize)]
pub struct Catalog {
    /// Set by the gateway, from its session.
    #[serde(skip)]
    pub database_id: u64,
    /// Set by the gateway. See [`feed::epoch`](crate::feed::epoch).
    #[serde(skip)]
    pub epoch: u64,
    pub version: i64,
    /// In order of creation.
    pub tables: Vec<Table>,
    /// Always true. Without it, a gateway of release 1d823f41 calls SQL functions that do not exist.
    #[serde(skip_deserializing)]
    pub is_translated: bool,
}

#[derive(Serialize, Deserialize)]
pub struct Table {
    pub name: String,
    /// False for views and virtual tables.
    pub is_ordinary: bool,
    pub is_full_text: bool,
    pub columns: Vec<Column>,
    pub primary_key: Vec<String>,
    pub relations: Vec<Relation>,
    /// The table's label in the change log, if its feed is enabled. It survives a rename.
    pub feed: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub struct Column {
    pub name: String,
    pub kind: Kind,
    pub not_null: bool,
    /// Not part of `*`.
    pub is_hidden: bool,
    pub is_generated: bool,
    /// The type as written. Only the `rowid` of a full-text table has none.
    pub declared: Option<String>,
    /// The column's first position in any index.
    pub index_position: Option<u32>,
    /// See [`Catalog::is_translated`].
    #[serde(skip_deserializing)]
    is_translated: bool,
    /// The type of a view's expression. It applies to filters, and leaves the JSON form as it is.
    pub inferred: Option<Type>,
}

impl Column {
    /// The kind of value that filters compare.
    pub fn filter_kind(&self) -> Kind {
        self.inferred.map_or(self.kind, |of| Kind::of(Some(of)))
    }

    /// Converts a well-formed JSON value that is to be stored.
    pub fn assign(&self, json: &str) -> Result<Value> {
        self.parse_json(json, self.kind, |text| self.convert(text, self.declared_type()))
    }

    /// Converts a well-formed JSON value of a filter.
    pub fn filter_json(&self, json: &str) -> Result<Value> {
        self.parse_json(json, self.filter_kind(), |text| self.filter_text(text))
    }

    /// Converts the text of a filter. The column's precision and length do not limit it.
    pub fn filter_text(&self, text: &str) -> Result<Value> {
        // These are the lengths of 2030, 203001, 20300131 and 20300131120000.
        let is_compact_date =
            matches!(text.len(), 4 | 6 | 8 | 14) && text.bytes().all(|byte| byte.is_ascii_digit());
        if is_compact_date && self.filter_kind().is_timestamp() {
            let advice = "may be a date or a Unix time; write it as 2030-01-31T12:00:00Z";
            return Err(self.error("22P02", format_args!("{text} {advice}")));
        }
        // These types of the PostgreSQL port round or trim their input, also in a comparison.
        match self.declared.as_deref().unwrap_or_default() {
            name if name.ends_with(" pg_real") => return self.convert(text, self.declared_type()),
            name if name.contains(" pg_char(") => return Ok(Value::Text(text.trim_end_matches(' ').into())),
            _ => {}
        }
        let kind = match self.inferred {
            // The client cannot tell from the schema that a computed number is an integer.
            Some(Type::Int4 | Type::Int8) => Type::Numeric(0).into(),
            Some(of) => of.into(),
            None => self.declared_type().kind,
        };
        self.convert(text, kind.into())
    }

    fn declared_type(&self) -> Declared {
        Declared::of_column(self.declared.as_deref().unwrap_or("int8"))
    }

    fn convert(&self, text: &str, to: Declared) -> Result<Value> {
        // The engine would store the characters of other text, such as Base64.
        if self.kind == Kind::Blob && !text.starts_with("\\x") {
            return Err(self.error("22P02", "expected \\x followed by hexadecimal digits"));
        }
        match to.parse(text) {
            Ok(Value::Real(number)) if !number.is_finite() => {
                Err(self.error("22P02", "expected a finite number"))
            }
            result => result.map_err(|error| self.error(&error.sqlstate, &error.message)),
        }
    }

    fn parse_json(&self, json: &str, kind: Kind, convert: impl Fn(&str) -> Result<Value>) -> Result<Value> {
        match kind {
            _ if json == "null" => Ok(Value::Null),
            Kind::Any => json::scalar(json).map_err(|error| self.error(&error.sqlstate, &error.message)),
            _ if kind == Kind::Json || !json.starts_with('"') => convert(json),
            _ => {
                let text: String = serde_json::from_str(json).map_err(|error| self.error("22P02", error))?;
                convert(&text)
            }
        }
    }

    fn error(&self, sqlstate: &str, cause: impl std::fmt::Display) -> Error {
        Error::new(sqlstate, format!("Column \"{}\": {cause}", self.name))
    }
}

#[derive(Serialize, Deserialize)]
pub struct Relation {
    /// An index into [`Catalog::tables`].
    pub target: usize,
    pub columns: Vec<String>,
    pub target_columns: Vec<String>,
    pub junction: Option<Junction>,
    /// Whether the foreign key belongs to this table.
    pub is_outgoing: bool,
    pub is_to_one: bool,
    /// The foreign key's columns or the junction table, to distinguish relations that have the same target.
    pub hint: String,
}

#[derive(Serialize, Deserialize)]
pub struct Junction {
    pub columns: Vec<String>,
    pub target_columns: Vec<String>,
}

/// The referenced table, the referencing columns and the referenced columns.
type ForeignKey = (usize, Vec<String>, Vec<String>);

impl Table {
    pub fn column(&self, name: &str) -> Result<&Column> {
        let column = self.columns.iter().find(|column| column.name == name);
        column.ok_or_else(|| {
            Error::new("42703", format!("Column \"{name}\" does not exist in \"{}\"", self.name))
        })
    }

    pub fn visible_columns(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| !column.is_hidden)
    }
}

impl Catalog {
    pub fn table(&self, name: &str) -> Result<&Table> {
        let table = self.tables.iter().find(|table| table.name == name);
        table.ok_or_else(|| Error::new("PGRST205", format!("Table \"{name}\" does not exist")))
    }

    pub fn version(db: &Connection) -> Result<i64> {
        Ok(db.prepare_cached("PRAGMA schema_version")?.query_row([], |row| row.get(0))?)
    }

    pub fn load(db: &Connection) -> Result<Self> {
        let mut catalog = Self { version: Self::version(db)?, is_translated: true, ..Self::default() };
        let sql = "SELECT l.name, l.type = 'table', l.type = 'virtual' AND s.sql LIKE '%using%fts5%',
                (SELECT substr(name, length(?1) + 1) FROM sqlite_schema
                 WHERE type = 'trigger' AND tbl_name = l.name COLLATE NOCASE AND name GLOB ?1 || '*')
            FROM pragma_table_list l LEFT JOIN sqlite_schema s ON s.name = l.name AND s.type != 'trigger'
            WHERE l.schema = 'main' AND l.type != 'shadow' AND l.name NOT GLOB 'sqlite_*' AND l.name != 'stead_changes'
            ORDER BY s.rowid, l.name";
        let read = |row: &Row| Ok((row.get(0)?, row.get(1)?, row.get::<_, Option<bool>>(2)?, row.get(3)?));
        for (name, is_ordinary, is_full_text, feed) in rows(db, sql, feed::INSERT_TRIGGER, read)? {
            let mut table = Table {
                name,
                is_ordinary,
                is_full_text: is_full_text == Some(true),
                columns: Vec::new(),
                primary_key: Vec::new(),
                relations: Vec::new(),
                feed,
            };
            match load_columns(db, &mut table) {
                Ok(()) => catalog.tables.push(table),
                // A view of a dropped table must not make the other tables unavailable.
                Err(error) if error.sqlite_error_code() == Some(ErrorCode::Unknown) => {}
                Err(error) => return Err(error.into()),
            }
        }
        for index in 0..catalog.tables.len() {
            catalog.add_relations(db, index)?;
        }
        Ok(catalog)
    }

    /// Asks the translator for the types of the expressions in views.
    pub fn infer_types(&mut self, db: &Context<'_>) -> Result<()> {
        for table in self.tables.iter_mut().filter(|table| !table.is_ordinary) {
            let Ok(kinds) = db.result_kinds(&format!("SELECT * FROM {}", quote(&table.name))) else {
                // A request for this view reports the error. The other tables stay available.
                db.check()?;
                continue;
            };
            let columns = table.columns.iter_mut().filter(|column| !column.is_hidden);
            for (column, kind) in columns.zip(kinds).filter(|(column, _)| column.kind == Kind::Any) {
                column.inferred = kind.stored();
            }
        }
        Ok(())
    }

    fn foreign_keys(&self, db: &Connection, table: &Table) -> Result<Vec<ForeignKey>> {
        let sql = r#"SELECT id, "table", "from", "to" FROM pragma_foreign_key_list(?1) ORDER BY id, seq"#;
        let read = |row: &Row| Ok((row.get(0)?, row.get(1)?, row.get(2)?, row.get(3)?));
        let parts: Vec<(i64, String, String, Option<String>)> = rows(db, sql, &table.name, read)?;
        let resolve = |parts: &[(i64, String, String, Option<String>)]| {
            let target = self.tables.iter().position(|table| table.name.eq_ignore_ascii_case(&parts[0].1))?;
            let referenced = parts
                .iter()
                .enumerate()
                .map(|(index, part)| part.3.as_ref().or(self.tables[target].primary_key.get(index)).cloned());
            let columns = parts.iter().map(|part| part.2.clone()).collect();
            Some((target, columns, referenced.collect::<Option<_>>()?))
        };
        Ok(parts.chunk_by(|a, b| a.0 == b.0).rev().filter_map(resolve).collect())
    }

    fn add_relations(&mut self, db: &Connection, index: usize) -> Result<()> {
        let table = &self.tables[index];
        let (keys, unique_keys) = (self.foreign_keys(db, table)?, unique_keys(db, table)?);
        let (name, primary_key) = (table.name.clone(), table.primary_key.clone());
        let in_primary_key = |columns: &[String]| columns.iter().all(|column| primary_key.contains(column));
        for (target, columns, referenced) in &keys {
            let is_unique = unique_keys.iter().any(|key| key.iter().all(|column| columns.contains(column)));
            let directions =
                [(index, columns, *target, referenced, true), (*target, referenced, index, columns, false)];
            for (source, source_columns, target, target_columns, is_outgoing) in directions {
                self.tables[source].relations.push(Relation {
                    target,
                    columns: source_columns.clone(),
                    target_columns: target_columns.clone(),
                    junction: None,
                    is_outgoing,
                    is_to_one: is_outgoing || is_unique,
                    hint: columns.join("_"),
                });
            }
            for (other, other_columns, other_referenced) in &keys {
                if other != target && in_primary_key(columns) && in_primary_key(other_columns) {
                    self.tables[*target].relations.push(Relation {
                        target: *other,
                        columns: referenced.clone(),
                        target_columns: other_referenced.clone(),
                        junction: Some(Junction {
                            columns: columns.clone(),
                            target_columns: other_columns.clone(),
                        }),
                        is_outgoing: false,
                        is_to_one: false,
                        hint: name.clone(),
                    });
                }
            }
        }
        Ok(())
    }
}

fn load_columns(db: &Connection, table: &mut Table) -> rusqlite::Result<()> {
    let sql = r#"SELECT name, type, "notnull" OR (upper(type) = 'INTEGER' AND pk = 1 AND max(pk) OVER () = 1),
            hidden,
            (SELECT min(i.seqno) FROM pragma_index_list(?1) l, pragma_index_info(l.name) i
             WHERE i.cid = c.cid)
        FROM pragma_table_xinfo(?1) c ORDER BY cid"#;
    table.columns = rows(db, sql, &table.name, |row| {
        Ok(Column {
            name: row.get(0)?,
            kind: Kind::of(Type::of_column(&row.get::<_, String>(1)?)),
            not_null: row.get(2)?,
            is_hidden: row.get::<_, i64>(3)? == 1,
            is_generated: row.get::<_, i64>(3)? > 1,
            declared: Some(row.get(1)?),
            index_position: row.get(4)?,
            is_translated: true,
            inferred: None,
        })
    })?;
    let sql = "SELECT name FROM pragma_table_xinfo(?1) WHERE pk > 0 ORDER BY pk";
    table.primary_key = rows(db, sql, &table.name, |row| row.get(0))?;
    if table.is_full_text {
        table.columns.push(Column {
            name: "rowid".into(),
            kind: Kind::Integer,
            not_null: true,
            is_hidden: true,
            is_generated: false,
            declared: None,
            index_position: None,
            is_translated: true,
            inferred: None,
        });
    }
    Ok(())
}

fn unique_keys(db: &Connection, table: &Table) -> Result<Vec<Vec<String>>> {
    let sql = r#"SELECT l.name, coalesce(i.name, '') FROM pragma_index_list(?1) l, pragma_index_info(l.name) i
        WHERE l."unique" AND NOT l.partial"#;
    let mut keys = BTreeMap::<String, Vec<String>>::new();
    for (index, column) in rows(db, sql, &table.name, |row| Ok((row.get(0)?, row.get(1)?)))? {
        keys.entry(index).or_default().push(column);
    }
    let keys = keys.into_values().chain([table.primary_key.clone()]);
    Ok(keys.filter(|key| !key.is_empty()).collect())
}

fn rows<T>(
    db: &Connection,
    sql: &str,
    parameter: &str,
    read: impl FnMut(&Row) -> rusqlite::Result<T>,
) -> rusqlite::Result<Vec<T>> {
    db.prepare_cached(sql)?.query_map([parameter], read)?.collect()
}
