//! The connection that operations run on, with a limit on the size of their results.

use std::cell::Cell;
use std::ops::Deref;
use stead_database::rusqlite::Connection;
use stead_database::sql::json_digits;
use stead_database::{Column, Context, Error, MAX_VALUE_BYTES, Rows, Value, numbers};
use stead_event::Timestamp;

/// The approximate size of a value in a response, without its text.
pub const VALUE_OVERHEAD: usize = 16;

pub struct Store<'a> {
    context: &'a Context<'a>,
    result_bytes: Cell<usize>,
    /// Whether more entries follow the list of the running operation.
    pub is_truncated: Cell<bool>,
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
        Self {
            context,
            result_bytes: Cell::new(0),
            is_truncated: Cell::new(false),
            retention_now,
            takes_effect,
        }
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

        // SQL can store any text, and a response would show this kind as a number.
        let is_reserved = |(column, value): (&Column, &Value)| {
            matches!(value, Value::Text(text) if numbers::digits(text).is_some())
                && json_digits::digits(column, value).is_none()
        };
        if rows.rows.iter().any(|row| rows.columns.iter().zip(row).any(is_reserved)) {
            return Err(Error::invalid(numbers::RESERVED));
        }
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

/// An SQL string literal, for definitions that cannot have parameters.
pub fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
