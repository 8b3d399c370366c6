//! Detects an upsert that changes a row twice. SQLite would let the last change win.

use super::Table;
use crate::{Error, quote};
use rusqlite::Row;
use std::collections::HashSet;

pub(super) const CHANGED_TWICE: &str =
    "an upsert cannot change a row twice: remove or combine the rows that repeat a key";

/// The rows that an upsert has inserted or updated so far.
#[derive(Default)]
pub struct ChangedRows {
    rowids: HashSet<i64>,
    /// The primary keys, in a table without rowids.
    keys: HashSet<String>,
}

impl ChangedRows {
    /// The expression that identifies a row of a table. The upsert returns it as its last column.
    pub(super) fn key(table: &Table) -> String {
        let options = table.sql.rsplit(')').next().unwrap_or_default();
        if !options.to_ascii_lowercase().contains("without") {
            return "_rowid_".into();
        }

        let columns = table.columns.iter().filter(|column| column.primary_key);
        let parts: Vec<_> =
            columns.map(|column| format!("typeof({0}) || hex({0})", quote(&column.name))).collect();
        parts.join(" || ")
    }

    /// Records a row of the upsert's result. After an error, the caller must roll back.
    pub fn add(&mut self, row: &Row<'_>) -> Result<(), Error> {
        let last = row.as_ref().column_count() - 1;
        let is_new = match row.get_ref(last)?.as_i64() {
            Ok(rowid) => self.rowids.insert(rowid),
            Err(_) => self.keys.insert(row.get(last)?),
        };
        if !is_new {
            return Err(Error::new("21000", CHANGED_TWICE));
        }
        Ok(())
    }
}
