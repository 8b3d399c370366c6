//! The connection that operations run on, with a limit on the size of their results.

use std::cell::Cell;
use std::ops::Deref;
use stead_database::rusqlite::Connection;
use stead_database::{Context, Error, MAX_VALUE_BYTES, Rows, Value};
use stead_event::Timestamp;

const DEFAULT_PAGE: u32 = 100;
const MAX_PAGE: u32 = 10_000;
/// The approximate size of a value in a response, without its text.
pub const VALUE_OVERHEAD: usize = 16;

pub struct Store<'a> {
    context: &'a Context<'a>,
    result_bytes: Cell<usize>,
    pub retention_now: Timestamp,
    /// The time at which a retention that is shortened now takes effect. `None` means at once.
    pub takes_effect: Option<Timestamp>,
}

impl<'a> Deref for Store<'a> {
    type Target = Context<'a>;

    fn deref(&self) -> &Context<'a> {
        self.context
    }
}

impl<'a> Store<'a> {
    pub fn new(context: &'a Context<'a>, retention_now: Timestamp, takes_effect: Option<Timestamp>) -> Self {
        Self { context, result_bytes: Cell::new(0), retention_now, takes_effect }
    }

    /// Counts bytes towards the limit on the results of the transaction.
    pub fn charge(&self, bytes: usize) -> Result<(), Error> {
        self.result_bytes.set(self.result_bytes.get() + bytes);
        require_at_most(self.result_bytes.get(), MAX_VALUE_BYTES, "bytes of results in a transaction")
    }

    /// Runs a statement whose rows become part of the results.
    pub fn select(&self, sql: &str, parameters: &[Value]) -> Result<Rows, Error> {
        let rows = self.context.query(sql, parameters)?;
        self.charge(rows.rows.iter().flatten().map(size).sum())?;
        Ok(rows)
    }
}

pub fn size(value: &Value) -> usize {
    VALUE_OVERHEAD
        + match value {
            Value::Text(text) => text.len(),
            Value::Blob(bytes) => 2 * bytes.len(),
            _ => 0,
        }
}

/// Whether a table or trigger exists. Tables are created by the first write, so every read checks.
pub fn exists(db: &Connection, name: &str) -> Result<bool, Error> {
    let sql = "SELECT 1 FROM main.sqlite_schema WHERE name = ?1 COLLATE NOCASE";
    Ok(db.prepare_cached(sql)?.exists([name])?)
}

/// Runs `schema` unless `table` exists.
pub fn ensure(db: &Connection, table: &str, schema: &str) -> Result<(), Error> {
    if !exists(db, table)? {
        db.execute_batch(schema)?;
    }
    Ok(())
}

pub fn require_at_most(actual: usize, limit: usize, unit: &str) -> Result<(), Error> {
    match actual <= limit {
        true => Ok(()),
        false => Err(Error::new("54000", format!("limit exceeded: at most {limit} {unit}"))),
    }
}

pub fn not_found(what: impl std::fmt::Display) -> Error {
    Error::new("42704", format!("{what} does not exist"))
}

/// Prefixes an error's message with its location, such as a line.
pub fn at(location: impl std::fmt::Display, mut error: Error) -> Error {
    error.message = format!("{location}: {}", error.message);
    error
}

/// A `LIMIT` clause.
pub fn page(limit: Option<u32>, offset: Option<u32>) -> Result<String, Error> {
    let limit = limit.unwrap_or(DEFAULT_PAGE);
    require_at_most(limit as usize, MAX_PAGE as usize, "results per page")?;
    Ok(format!("LIMIT {limit} OFFSET {}", offset.unwrap_or(0)))
}

/// An SQL string literal, for definitions that cannot have parameters.
pub fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
