//! Full-text search: one FTS5 index per table, kept current by triggers.
//!
//! The index stores its own copy of the text. In older releases and exported files, `OR REPLACE` fires no delete trigger,
//! which would corrupt an external-content index. Here it can only leave an entry without a row, which queries skip.

use crate::documents::extract;
use crate::page::Page;
use crate::store::{Store, exists, literal, not_found};
use clap::Args;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json, json};
use stead_database::rusqlite::OptionalExtension;
use stead_database::{Error, Value, quote};

const SNIPPET_TOKENS: u32 = 16;
const EVENTS: [&str; 3] = ["insert", "update", "delete"];

fn index(table: &str) -> String {
    format!("stead_search_{table}")
}

fn trigger(table: &str, event: &str) -> String {
    format!("stead_index_{event}_{table}")
}

/// An empty index on the table. `VACUUM` renumbers the rowids of a table that has no index or integer primary key.
fn rowid_guard(table: &str) -> String {
    quote(&format!("stead_rowids_{table}"))
}

fn drop_index(db: &Store<'_>, table: &str) -> Result<(), Error> {
    for event in EVENTS {
        db.execute(&format!("DROP TRIGGER IF EXISTS {}", quote(&trigger(table, event))), [])?;
    }
    db.execute(&format!("DROP INDEX IF EXISTS {}", rowid_guard(table)), [])?;
    db.execute(&format!("DROP TABLE IF EXISTS {}", quote(&index(table))), [])?;
    Ok(())
}

/// The tokenizer of a table's index, if it has one.
fn stored_tokenizer(db: &Store<'_>, table: &str) -> Result<Option<String>, Error> {
    let sql = "SELECT sql FROM main.sqlite_schema WHERE name = ?1 COLLATE NOCASE";
    let definition: Option<String> = db.query_row(sql, [index(table)], |row| row.get(0)).optional()?;

    let quoted = definition.as_deref().and_then(|sql| sql.strip_suffix("')")?.rsplit_once("tokenize = '"));
    Ok(quoted.map(|(_, tokenizer)| tokenizer.replace("''", "'")))
}

/// Creates or replaces the full-text index of a table. An omitted tokenizer stays as it is.
#[derive(Args, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SearchCreate {
    /// The table
    table: String,
    /// The columns to index; COLUMN.PATH selects a value in a JSON column
    #[arg(required = true)]
    columns: Vec<String>,
    /// The FTS5 tokenizer: unicode61 (default), porter for English stems, or trigram for substrings
    #[arg(long)]
    tokenizer: Option<String>,
}

impl SearchCreate {
    /// The indexed values of the row named `row`.
    fn values(&self, row: &str) -> Result<String, Error> {
        let value = |column: &String| match column.split_once('.') {
            Some((column, path)) => extract(&format!("{row}.{}", quote(column)), path),
            None => Ok(format!("{row}.{}", quote(column))),
        };
        Ok(self.columns.iter().map(value).collect::<Result<Vec<_>, _>>()?.join(", "))
    }

    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        let (table, index) = (quote(&self.table), quote(&index(&self.table)));
        if self.columns.is_empty() {
            return Err(Error::invalid("a search index needs at least one column"));
        }
        db.prepare(&format!("SELECT * FROM {table}"))?;
        if db.prepare(&format!("SELECT _rowid_ FROM {table}")).is_err() {
            return Err(Error::invalid("a view or a WITHOUT ROWID table cannot have a search index"));
        }
        for name in &self.columns {
            let column = name.split_once('.').map_or(name.as_str(), |(column, _)| column);
            if db.prepare(&format!("SELECT t.{} FROM {table} AS t", quote(column))).is_err() {
                return Err(Error::new("42703", format!("table {:?} has no column {column:?}", self.table)));
            }
        }

        let tokenizer = self.tokenizer.clone().or(stored_tokenizer(db, &self.table)?);
        drop_index(db, &self.table)?;
        let guard = rowid_guard(&self.table);
        db.execute(&format!("CREATE INDEX {guard} ON {table}(0) WHERE 0"), [])?;
        let names: Vec<_> = self.columns.iter().map(|name| quote(&name.replace('.', "_"))).collect();
        let names = names.join(", ");
        let tokenizer = literal(tokenizer.as_deref().unwrap_or("unicode61"));
        db.execute(&format!("CREATE VIRTUAL TABLE {index} USING fts5({names}, tokenize = {tokenizer})"), [])?;
        let insert = format!("INSERT INTO {index}(rowid, {names})");
        let (existing, new) = (self.values("source")?, self.values("new")?);
        let indexed =
            db.execute(&format!("{insert} SELECT source._rowid_, {existing} FROM {table} AS source"), [])?;
        let remove = |row| format!("DELETE FROM {index} WHERE rowid = {row}._rowid_;");
        let add = format!("{} {insert} VALUES (new._rowid_, {new});", remove("new"));
        for (event, body) in EVENTS.into_iter().zip([add.clone(), remove("old") + &add, remove("old")]) {
            let name = quote(&trigger(&self.table, event));
            db.execute(&format!("CREATE TRIGGER {name} AFTER {event} ON {table} BEGIN {body} END"), [])?;
        }
        Ok(json!({ "indexed": indexed }))
    }
}

/// Deletes the full-text index of a table.
#[derive(Args, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SearchDrop {
    /// The table
    table: String,
}

impl SearchDrop {
    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        let existed = exists(db, &index(&self.table))?;
        drop_index(db, &self.table)?;
        Ok(json!({ "deleted": u8::from(existed) }))
    }
}

/// Searches a table, best match first.
#[derive(Args, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SearchQuery {
    /// The table
    table: String,
    /// Words that must all occur; a trailing * matches a prefix
    query: String,
    /// Read the query as FTS5 syntax, with phrases, OR, NOT, NEAR and column filters
    #[arg(long)]
    #[serde(default)]
    syntax: bool,
    /// The maximum number of results (default: 100)
    #[arg(long)]
    limit: Option<u32>,
    /// The number of results to skip
    #[arg(long)]
    offset: Option<u32>,
}

impl SearchQuery {
    /// FTS5's messages do not say that they concern the query.
    fn explain(&self, error: Error) -> Error {
        let problem = match error.message.trim_start_matches("fts5: ") {
            _ if !self.syntax || !error.sqlstate.starts_with("42") => return error,
            "unterminated string" => "a closing double quote is missing".into(),
            other => other.replace("no such column:", "the index has no column"),
        };
        Error::invalid(format!(
            "invalid search query: {problem}; in FTS5 syntax, put phrases and words with punctuation in double quotes"
        ))
    }

    pub(crate) fn run(&self, db: &Store<'_>) -> Result<Json, Error> {
        // Dropping the table drops the triggers, but leaves the index.
        if !exists(db, &trigger(&self.table, EVENTS[0]))? {
            return Err(not_found(format_args!("the search index of table {:?}", self.table)));
        }
        let phrase = |word: &str| match word.strip_suffix('*') {
            Some(prefix) => quote(prefix) + "*",
            None => quote(word),
        };
        let query = match self.syntax {
            true => self.query.clone(),
            false => self.query.split_whitespace().map(phrase).collect::<Vec<_>>().join(" "),
        };
        if query.is_empty() {
            return Ok(json!([]));
        }
        let (table, index) = (quote(&self.table), quote(&index(&self.table)));
        let sql = format!(
            "SELECT -{index}.rank, snippet({index}, -1, '[', ']', '…', {SNIPPET_TOKENS}), source.*
             FROM {index} CROSS JOIN {table} AS source ON source._rowid_ = {index}.rowid
             WHERE {index} MATCH ?1"
        );
        let page = Page::new(self.limit, self.offset)?;
        let result = page
            .select(db, &sql, &format!("{index}.rank"), &[Value::Text(query)])
            .map_err(|error| self.explain(error))?;
        let names = || result.columns.iter().skip(2).map(|column| column.name.clone());
        db.charge(result.rows.len() * names().map(|name| name.len()).sum::<usize>())?;
        let hit = |values: &Vec<Value>| {
            let row: Map<_, _> = names().zip(values[2..].iter().map(Value::to_json)).collect();
            json!({ "score": values[0].to_json(), "snippet": values[1].to_json(), "row": row })
        };
        Ok(result.rows.iter().map(hit).collect())
    }
}
