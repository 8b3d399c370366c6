//! Decides which queries run on the connection's task, because a switch to another thread costs more than they do.
//!
//! A query qualifies if it is repeated, and its program calls no function and opens no virtual or temporary
//! table. An inline run also has small limits and reads only from memory. At any limit it is abandoned, and
//! the query runs on a thread as usual.

use rusqlite::Connection;
use std::sync::atomic::{AtomicU8, Ordering};

/// The limits of an inline run.
pub const MAX_VALUE_BYTES: i32 = 16 << 10;
pub const MAX_READS: u32 = 64;
/// The limits of a query that qualifies.
const MAX_SQL_BYTES: usize = 2048;
const MAX_INSTRUCTIONS: usize = 200;
/// A query is examined after this many runs.
const WARMUP_RUNS: u8 = 8;
/// It is examined again this many runs after an inline run was abandoned.
const RETRY_RUNS: u8 = 64;
/// Instructions whose cost has no bound, or that may write a temporary file.
const EXCLUDED: [&str; 10] = [
    "Count",
    "Function",
    "PureFunc",
    "VOpen",
    "OpenWrite",
    "OpenEphemeral",
    "OpenAutoindex",
    "SorterOpen",
    "AggStep",
    "AggStep1",
];

/// The state of one cached statement: the runs until it is examined, or the result.
#[derive(Debug)]
pub struct Eligibility(AtomicU8);

const QUALIFIED: u8 = u8::MAX;
const EXCLUDED_QUERY: u8 = u8::MAX - 1;

impl Default for Eligibility {
    fn default() -> Self {
        Self(AtomicU8::new(WARMUP_RUNS))
    }
}

impl Eligibility {
    pub fn is_qualified(&self) -> bool {
        self.0.load(Ordering::Relaxed) == QUALIFIED
    }

    /// Call this after each successful run of a `SELECT`.
    pub fn observe(&self, connection: &Connection, sql: &str) {
        let next = match self.0.load(Ordering::Relaxed) {
            QUALIFIED | EXCLUDED_QUERY => return,
            0 if qualifies(connection, sql) == Ok(true) => QUALIFIED,
            0 => EXCLUDED_QUERY,
            left => left - 1,
        };
        self.0.store(next, Ordering::Relaxed);
    }

    pub fn abandon(&self) {
        self.0.store(RETRY_RUNS, Ordering::Relaxed);
    }
}

fn qualifies(connection: &Connection, sql: &str) -> rusqlite::Result<bool> {
    if sql.len() > MAX_SQL_BYTES {
        return Ok(false);
    }
    let mut explain = connection.prepare(&format!("EXPLAIN {sql}"))?;
    let (mut instructions, mut count) = (explain.raw_query(), 0);
    while let Some(instruction) = instructions.next()? {
        count += 1;
        if count > MAX_INSTRUCTIONS || EXCLUDED.contains(&instruction.get::<_, String>(1)?.as_str()) {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_lookups_qualify() {
        let connection = Connection::open_in_memory().unwrap();
        let schema = "CREATE TABLE t(id INTEGER PRIMARY KEY, a TEXT); CREATE VIRTUAL TABLE f USING fts5(a);
            CREATE VIEW v AS SELECT id, hex(a) AS a FROM t;
            CREATE TABLE g(id INTEGER PRIMARY KEY, a AS (zeroblob(id)))";
        connection.execute_batch(schema).unwrap();
        for (sql, expected) in [
            ("SELECT a FROM t WHERE id = $1", true),
            ("SELECT t.a FROM t JOIN t u USING (id) ORDER BY id LIMIT 10", true),
            ("SELECT randomblob(1000000)", false),
            ("SELECT a FROM v WHERE id = 1", false),
            ("SELECT a FROM g WHERE id = 1", false),
            ("SELECT a FROM f('word')", false),
            ("SELECT a FROM t ORDER BY a", false),
            ("SELECT group_concat(a) FROM t", false),
            ("SELECT count(*) FROM t", false),
            ("SELECT DISTINCT a FROM t", false),
        ] {
            assert_eq!(qualifies(&connection, sql), Ok(expected), "{sql}");
        }
    }
}
