//! The parts of a schema that the analysis needs.

use super::allowed::types::{Class, class};
use super::lexer::{self, Tokens};
use super::ranges::Width;
use super::runtime::convert::comparable;
use super::types::{Declared, Kind};
use crate::{Error, Value};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

/// A source of table definitions.
pub trait Catalog {
    /// A table, view or table-valued function, by its lowercase name.
    fn table(&mut self, schema: Option<&str>, name: &str) -> Result<Option<Arc<Table>>, Error>;

    /// Whether tables may be missing. If so, an expression that seems wrong only loses its type.
    fn is_partial(&self) -> bool {
        false
    }

    /// Whether an index applies SQLite's own `->` or `->>` to a key, and mentions a column.
    fn has_native_json_index(&mut self, _column: &str, _key: &str) -> Result<bool, Error> {
        Ok(false)
    }

    /// Whether a column stores only the canonical spelling of each value, so that SQLite compares them
    /// correctly.
    fn is_canonical(&mut self, _table: &Table, _column: &TableColumn) -> Result<bool, Error> {
        Ok(true)
    }
}

/// A table, a view or a table-valued function.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Table {
    /// All columns, in order.
    pub columns: Vec<TableColumn>,
    pub(super) name: String,
    pub(super) temporary: bool,
    /// The statement that created it.
    pub(super) sql: String,
    pub(super) is_view: bool,
    /// The statements that created its unique indexes. Only the primary reads them.
    pub(super) unique_indexes: String,
}

/// A column of a [`Table`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct TableColumn {
    /// The name, as it was declared.
    pub name: String,
    /// The type, as it was declared.
    pub type_name: String,
    /// False for generated and hidden columns, which an `INSERT` without a column list skips.
    pub insertable: bool,
    pub(super) declared: Declared,
    /// The range of an integer column that has fewer than 64 bits.
    pub(super) width: Option<Width>,
    /// Whether it has one of PostgreSQL's types that Stead lacks.
    pub(super) is_foreign: bool,
    /// A column of a virtual table that `*` omits.
    pub(super) hidden: bool,
    pub(super) not_null: bool,
    pub(super) primary_key: bool,
    pub(super) default: Option<String>,
    /// The result of [`Table::key_table`].
    pub(super) key_table: OnceLock<Option<String>>,
}

impl Table {
    /// The query whose rows [`Self::from_rows`] takes. Its parameters are the name, and the schema or NULL.
    pub const QUERY: &str = "SELECT c.name, c.type, c.\"notnull\", c.pk, c.hidden, c.dflt_value, \
        s.temporary, s.type, iif(c.cid = 0, s.sql, NULL) \
        FROM pragma_table_xinfo(?1, ?2) c LEFT JOIN (\
            SELECT 1 AS temporary, type, sql FROM temp.sqlite_schema \
            WHERE name = ?1 COLLATE NOCASE AND type <> 'trigger' AND ?2 IS NOT 'main' \
            UNION ALL SELECT 0, type, sql FROM main.sqlite_schema \
            WHERE name = ?1 COLLATE NOCASE AND type <> 'trigger' LIMIT 1) s";

    /// [`Self::QUERY`] with the unique indexes.
    pub(super) fn full_query() -> String {
        let indexes = "SELECT group_concat(sql) \
            FROM (SELECT * FROM main.sqlite_schema UNION ALL SELECT * FROM temp.sqlite_schema) \
            WHERE tbl_name = ?1 COLLATE NOCASE AND sql GLOB 'CREATE UNIQUE *'";
        format!("SELECT *, ({indexes}) FROM ({})", Self::QUERY)
    }

    /// Returns `None` if there are no rows, which means that the table does not exist.
    pub fn from_rows(name: &str, rows: &[Vec<Value>]) -> Option<Self> {
        let text = |row: &[Value], index: usize| match row.get(index) {
            Some(Value::Text(text)) => Some(text.clone()),
            _ => None,
        };
        let number = |row: &[Value], index: usize| match row.get(index) {
            Some(Value::Integer(number)) => *number,
            _ => 0,
        };
        let column = |row: &Vec<Value>| {
            let type_name = text(row, 1).unwrap_or_default();
            TableColumn {
                name: text(row, 0).unwrap_or_default(),
                declared: Declared::of_column(&type_name),
                width: None,
                is_foreign: class(&type_name) == Class::Foreign,
                type_name,
                not_null: number(row, 2) != 0,
                primary_key: number(row, 3) != 0,
                insertable: number(row, 4) == 0,
                hidden: number(row, 4) == 1,
                default: text(row, 5),
                key_table: OnceLock::new(),
            }
        };
        let first = rows.first()?;
        Some(Self {
            name: name.to_ascii_lowercase(),
            columns: rows.iter().map(column).collect(),
            temporary: number(first, 6) != 0,
            is_view: text(first, 7).as_deref() == Some("view"),
            sql: text(first, 8).unwrap_or_default(),
            unique_indexes: text(first, 9).unwrap_or_default(),
        })
    }

    /// Whether it has rows of its own.
    pub(super) fn is_stored(&self) -> bool {
        self.sql.starts_with("CREATE TABLE")
    }

    pub(super) fn is_strict(&self) -> bool {
        let options = self.sql.rsplit(')').next().unwrap_or_default();
        self.is_stored() && options.to_ascii_lowercase().contains("strict")
    }

    /// Whether SQLite generates the values of a column.
    pub(super) fn is_rowid(&self, column: &TableColumn) -> bool {
        column.primary_key
            && column.type_name.eq_ignore_ascii_case("integer")
            && self.columns.iter().filter(|column| column.primary_key).count() == 1
    }

    /// The parent of a column in a foreign key, or this table for a column in a unique key.
    pub(super) fn key_table(&self, column: &TableColumn) -> Result<Option<String>, Error> {
        if let Some(known) = column.key_table.get() {
            return Ok(known.clone());
        }
        let name = column.name.to_ascii_lowercase();
        let indexes = Tokens::new(&self.unique_indexes)?;
        let is_indexed = indexes
            .top_level(0..indexes.len())
            .any(|at| indexes.at(at).is("on") && lists_column(&indexes, at + 2, &name));

        let mut is_unique = column.primary_key || is_indexed;
        let mut parent = None;
        let tokens = Tokens::new(&self.sql)?;
        let open = (0..tokens.len()).find(|&at| tokens.at(at).is("("));
        for item in open.into_iter().flat_map(|at| tokens.items(tokens.inside(at))) {
            let find = |word: &str| tokens.top_level(item.clone()).find(|&at| tokens.at(at).is(word));
            let is_own = tokens.at(item.start).lowercase() == name;
            let applies = |keyword: &str| {
                find(keyword).is_some_and(|at| is_own || lists_column(&tokens, at + 1, &name))
            };

            is_unique |= applies("unique");
            if is_own || applies("key") {
                parent = parent.or(find("references").map(|at| tokens.at(at + 1).lowercase()));
            }
        }

        let found = parent.or_else(|| is_unique.then(|| self.name.clone()));
        Ok(column.key_table.get_or_init(|| found).clone())
    }

    /// Identifies a column in messages and in [`Spellings`].
    pub(super) fn label(&self, column: &TableColumn) -> String {
        format!("{}.{}", self.name, column.name)
    }
}

/// Whether the key that opens at an index has a column as a whole term, and not only inside an expression.
fn lists_column(tokens: &Tokens<'_>, open: usize, name: &str) -> bool {
    let is_column = |term: lexer::Range| {
        let mut parts = term.map(|at| tokens.at(at)).filter(|token| !token.is_any("( )"));
        parts.next().is_some_and(|first| first.lowercase() == name)
            && parts.next().is_none_or(|next| next.is_any("asc desc collate"))
    };
    tokens.at(open).is("(") && tokens.items(tokens.inside(open)).into_iter().any(is_column)
}

impl TableColumn {
    /// Whether an insert that omits the column stores a canonical value. An imported schema's default may
    /// not.
    pub(super) fn has_canonical_default(&self) -> bool {
        let (default, kind) = (self.default.as_deref().unwrap_or("null"), self.declared.kind);
        if let Some(text) = default.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')) {
            let value = Value::Text(text.into());
            return comparable(value.clone(), kind) == Ok(value);
        }
        let known = match kind {
            Kind::Bool => "0 1 true false",
            Kind::Bytea => "x'",
            Kind::Uuid => "gen_random_uuid(",
            Kind::Date => "current_date date(",
            Kind::Time => "current_time",
            _ => "current_timestamp now( datetime( stead_to_zone(",
        };
        let default = default.to_ascii_lowercase();
        let mut prefixes = known.split(' ').chain(["null", "stead_assign("]);
        prefixes.any(|prefix| default.starts_with(prefix)) && !default.contains("subsec")
    }

    /// Whether it is a `real` column that holds doubles.
    pub(super) fn is_unrounded(&self) -> bool {
        self.is_named(&["real", "float4"])
    }

    /// Whether its type has one of these names.
    pub(super) fn is_named(&self, names: &[&str]) -> bool {
        names.iter().any(|name| self.type_name.eq_ignore_ascii_case(name))
    }

    /// SQLite applications store text in `blob` columns, so only `bytea` is enforced.
    pub(super) fn is_typed(&self) -> bool {
        self.declared.kind != Kind::Any
            && (self.declared.kind != Kind::Bytea || self.type_name.eq_ignore_ascii_case("bytea"))
    }
}

/// Remembers which columns hold only canonical values. All connections to a database's primary share it.
#[derive(Default)]
pub struct Spellings {
    /// The schema version, and the result for each column.
    known: Mutex<([u8; 4], HashMap<String, bool>)>,
    /// Increases when a result changes, which makes cached translations invalid.
    generation: AtomicU64,
    /// Translations that connections share, by generation, schema version and statement.
    pub(super) translations: Mutex<HashMap<(u64, i64, String), Arc<super::Translation>>>,
}

impl Spellings {
    pub(super) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    pub(super) fn get(&self, column: &str) -> Option<bool> {
        self.known.lock().1.get(column).copied()
    }

    /// Records the result of a scan, unless a writer has marked the column in the meantime.
    pub(super) fn learn(&self, column: String, canonical: bool) -> bool {
        *self.known.lock().1.entry(column).or_insert(canonical)
    }

    pub(super) fn mark_irregular(&self, column: &str) {
        if self.known.lock().1.insert(column.into(), false) == Some(true) {
            self.generation.fetch_add(1, Ordering::Release);
        }
    }

    /// Forgets all results if the schema version differs, or if none is given.
    pub(super) fn reset(&self, version: Option<[u8; 4]>) {
        let mut known = self.known.lock();
        if version != Some(known.0) {
            *known = (version.unwrap_or(known.0), HashMap::new());
            self.generation.fetch_add(1, Ordering::Release);
        }
    }
}
