//! The tables, columns and relations of one version of a database's schema.

use crate::kind::Kind;
use crate::{Result, feed};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_database::rusqlite::{self, Connection, ErrorCode, Row};
use stead_database::{Error, Value};

#[derive(Default, Serialize, Deserialize)]
pub struct Catalog {
    /// Set by the gateway, from its session.
    #[serde(skip)]
    pub database_id: u64,
    pub version: i64,
    /// In order of creation.
    pub tables: Vec<Table>,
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
    /// The type as written. It is missing if the primary's release lacks the [functions](crate::functions).
    #[serde(default)]
    pub declared: Option<String>,
    /// The column's first position in any index.
    #[serde(default)]
    pub index_position: Option<u32>,
}

impl Column {
    /// Converts a well-formed JSON value that is to be stored.
    pub fn assign(&self, json: &str) -> Result<Value> {
        self.kind
            .parse_json(json, &self.name, self.declared.as_deref().unwrap_or_default())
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
            Error::new(
                "42703",
                format!("Column \"{name}\" does not exist in \"{}\"", self.name),
            )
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
        Ok(db
            .prepare_cached("PRAGMA schema_version")?
            .query_row([], |row| row.get(0))?)
    }

    pub fn load(db: &Connection) -> Result<Self> {
        let mut catalog = Self {
            version: Self::version(db)?,
            ..Self::default()
        };
        let sql = "SELECT l.name, l.type = 'table', l.type = 'virtual' AND s.sql LIKE '%using%fts5%',
                (SELECT substr(name, length(?1) + 1) FROM sqlite_schema
                 WHERE type = 'trigger' AND tbl_name = l.name COLLATE NOCASE AND name GLOB ?1 || '*')
            FROM pragma_table_list l LEFT JOIN sqlite_schema s ON s.name = l.name AND s.type != 'trigger'
            WHERE l.schema = 'main' AND l.type != 'shadow' AND l.name NOT GLOB 'sqlite_*' AND l.name != 'stead_changes'
            ORDER BY s.rowid, l.name";
        let read = |row: &Row| {
            Ok((
                row.get(0)?,
                row.get(1)?,
                row.get::<_, Option<bool>>(2)?,
                row.get(3)?,
            ))
        };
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

    fn foreign_keys(&self, db: &Connection, table: &Table) -> Result<Vec<ForeignKey>> {
        let sql = r#"SELECT id, "table", "from", "to" FROM pragma_foreign_key_list(?1) ORDER BY id, seq"#;
        let read = |row: &Row| Ok((row.get(0)?, row.get(1)?, row.get(2)?, row.get(3)?));
        let parts: Vec<(i64, String, String, Option<String>)> = rows(db, sql, &table.name, read)?;
        let resolve = |parts: &[(i64, String, String, Option<String>)]| {
            let target = self
                .tables
                .iter()
                .position(|table| table.name.eq_ignore_ascii_case(&parts[0].1))?;
            let referenced = parts.iter().enumerate().map(|(index, part)| {
                part.3
                    .as_ref()
                    .or(self.tables[target].primary_key.get(index))
                    .cloned()
            });
            let columns = parts.iter().map(|part| part.2.clone()).collect();
            Some((target, columns, referenced.collect::<Option<_>>()?))
        };
        Ok(parts
            .chunk_by(|a, b| a.0 == b.0)
            .rev()
            .filter_map(resolve)
            .collect())
    }

    fn add_relations(&mut self, db: &Connection, index: usize) -> Result<()> {
        let table = &self.tables[index];
        let (keys, unique_keys) = (self.foreign_keys(db, table)?, unique_keys(db, table)?);
        let (name, primary_key) = (table.name.clone(), table.primary_key.clone());
        let in_primary_key = |columns: &[String]| columns.iter().all(|column| primary_key.contains(column));
        for (target, columns, referenced) in &keys {
            let is_unique = unique_keys
                .iter()
                .any(|key| key.iter().all(|column| columns.contains(column)));
            let directions = [
                (index, columns, *target, referenced, true),
                (*target, referenced, index, columns, false),
            ];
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
            kind: Kind::of(&row.get::<_, String>(1)?),
            not_null: row.get(2)?,
            is_hidden: row.get::<_, i64>(3)? == 1,
            is_generated: row.get::<_, i64>(3)? > 1,
            declared: Some(row.get(1)?),
            index_position: row.get(4)?,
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
