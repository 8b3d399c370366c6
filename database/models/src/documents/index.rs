//! Indexes on paths.
//!
//! An index holds one SQL value for each document, so it misses the elements of arrays, and sorts some types
//! wrongly. A second, partial index for each path lists those exceptions. Both are plain SQLite, which any
//! release and any other program maintains.

use super::path::Path;
use super::{create, table};
use crate::store::{Store, exists, not_found, require_at_most};
use clap::Args;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use stead_database::numbers::EXACT_INTEGERS;
use stead_database::rusqlite::Connection;
use stead_database::{Error, quote};

const MAX_PATHS: usize = 16;

/// The reason why an index misrepresents a document.
#[derive(Clone, Copy, PartialEq)]
pub enum Exception {
    /// The value sorts wrongly: an object as text, a boolean as a number, or a rounded number among integers.
    Order = 1,
    /// The path can reach several values. Such a document also sorts wrongly.
    Array = 2,
}

/// The SQL condition for [`Exception::Array`].
pub fn array_sql(path: &Path) -> String {
    let mut arrays = vec![format!("{} = 'array'", path.call("json_type", "doc"))];
    for (length, segment) in path.0.iter().enumerate().skip(1) {
        let parent = Path(path.0[..length].to_vec());
        let is_array = format!("{} = 'array'", parent.call("json_type", "doc"));
        let text = parent.call("json_extract", "doc");
        arrays.push(match segment.index {
            // A position reaches one value, unless an element has a member of that name, perhaps with escapes.
            Some(index) => {
                format!("{is_array} AND (instr({text}, '\"{index}\"') OR instr({text}, '\\u003'))")
            }
            None => is_array,
        });
    }
    arrays.join(" OR ")
}

/// The SQL for a document's [`Exception`], or NULL. Stored indexes are recognized by this text.
fn exception_sql(path: &Path) -> String {
    let kind = path.call("json_type", "doc");
    let value = path.value_sql();

    format!(
        "CASE WHEN {} THEN 2 WHEN {kind} IN ('object', 'true', 'false') \
         OR typeof({value}) = 'real' AND abs({value}) >= {EXACT_INTEGERS} THEN 1 END",
        array_sql(path)
    )
}

/// The names and definitions of a collection's indexes.
pub struct Indexes {
    table: String,
    definitions: Vec<(String, String)>,
}

impl Indexes {
    pub fn load(db: &Connection, table: &str) -> Result<Self, Error> {
        let sql = "SELECT name, sql FROM main.sqlite_schema WHERE type = 'index' AND tbl_name = ?1 AND sql NOT NULL";
        let mut statement = db.prepare_cached(sql)?;
        let definitions = statement.query_map([table], |row| Ok((row.get(0)?, row.get(1)?)))?;
        Ok(Self { table: table.into(), definitions: definitions.collect::<Result<_, _>>()? })
    }

    /// The name of an index of all documents whose first column is this path.
    pub fn starting_with(&self, path: &Path) -> Option<&str> {
        let start = format!("({}", path.value_sql());
        let is_match = |sql: &str| sql.contains(&start) && !sql.to_ascii_lowercase().contains("where ");
        self.definitions.iter().find(|(_, sql)| is_match(sql)).map(|(name, _)| name.as_str())
    }

    /// A query for the rowids of the exceptions at a path, if the path has an index.
    pub fn exceptions(&self, path: &Path, least: Exception) -> Option<String> {
        let table = &self.table;
        let exception = exception_sql(path);
        let condition = format!("{exception} >= {}", least as u8);

        let listed = format!(" WHERE {exception} IS NOT NULL");
        if let Some((name, _)) = self.definitions.iter().find(|(_, sql)| sql.ends_with(&listed)) {
            return Some(format!("SELECT rowid FROM {table} INDEXED BY {} WHERE {condition}", quote(name)));
        }

        // An index from SQL or from an earlier release has no such list, but limits where exceptions can be.
        let value = path.value_sql();
        self.starting_with(path).filter(|_| path.numbers() == 0)?;

        let mut ranges = vec![format!("{value} >= '[' AND {value} < ']'")];
        if path.0.len() > 1 {
            ranges.push(format!("{value} IS NULL"));
        }
        if least == Exception::Order {
            ranges.extend([
                format!("{value} >= '{{' AND {value} < '|'"),
                format!("{value} IN (0, 1)"),
                format!("{value} >= {EXACT_INTEGERS} AND {value} < ''"),
                format!("{value} <= -{EXACT_INTEGERS}"),
            ]);
        }
        let select = |range: &String| format!("SELECT rowid FROM {table} WHERE {range} AND {condition}");
        Some(ranges.iter().map(select).collect::<Vec<_>>().join(" UNION ALL "))
    }
}

/// Creates, rebuilds or drops the index on a list of paths. A unique index stays unique until it is dropped.
#[derive(Args, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DocIndex {
    /// The collection
    collection: String,
    /// The paths, such as address.city
    #[arg(required = true)]
    paths: Vec<String>,
    /// Reject documents that have the same values at these paths
    #[arg(long)]
    #[serde(default)]
    unique: bool,
    /// Drop the index
    #[arg(long, conflicts_with = "unique")]
    #[serde(default)]
    drop: bool,
}

impl DocIndex {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        require_at_most(self.paths.len(), MAX_PATHS, "paths in an index")?;
        let paths = self.paths.iter().map(|path| Path::parse(path)).collect::<Result<Vec<_>, _>>()?;
        if paths.is_empty() {
            return Err(Error::invalid("an index needs at least one path"));
        }

        // Index names ignore case, but paths do not.
        let escape = |c: char| match c.is_ascii_uppercase() || matches!(c, ',' | '^') {
            true => format!("^{c}"),
            false => c.to_string(),
        };
        let escaped: Vec<String> = self.paths.iter().map(|path| path.chars().map(escape).collect()).collect();
        let name = format!("{}({})", table(&self.collection)?, escaped.join(","));
        let list_name = |position: usize| quote(&format!("{name} exceptions {}", position + 1));

        if self.drop && !exists(db, &name)? {
            return Err(not_found(format_args!("index {name}")));
        }

        // Only dropping an index ends its uniqueness.
        let was_unique =
            "SELECT 1 FROM main.sqlite_schema WHERE name = ?1 COLLATE NOCASE AND sql LIKE 'CREATE UNIQUE %'";
        let is_unique = self.unique || db.prepare_cached(was_unique)?.exists([&name])?;

        for index in (0..paths.len()).map(list_name).chain([quote(&name)]) {
            db.execute(&format!("DROP INDEX IF EXISTS {index}"), [])?;
        }
        if self.drop {
            return Ok(json!({ "deleted": 1 }));
        }

        let table = create(db, &self.collection)?;
        let unique = if is_unique { "UNIQUE" } else { "" };
        let values = paths.iter().map(Path::value_sql).collect::<Vec<_>>().join(", ");
        db.execute(&format!("CREATE {unique} INDEX {} ON {table}({values})", quote(&name)), [])?;

        for (position, path) in paths.iter().enumerate().filter(|(_, path)| !path.is_id()) {
            let list = list_name(position);
            let exception = exception_sql(path);
            db.execute(
                &format!("CREATE INDEX {list} ON {table}({exception}) WHERE {exception} IS NOT NULL"),
                [],
            )?;
        }
        Ok(json!({ "index": name }))
    }
}
