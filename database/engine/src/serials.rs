//! Keeps a serial id from being handed out again after a rollback.
//!
//! SQLite stores its counters in `sqlite_sequence`, so a rollback resets them. The primary therefore remembers
//! the highest ids that a client may have seen before their commit, and raises the counters again: directly after
//! a `ROLLBACK`, and otherwise before the next write. A statement outside a transaction shows no id unless it
//! commits, so it leaves nothing to remember.

use crate::backend::Options;
use crate::engine::{Engine, Outcome, Work};
use crate::{Context, Error};
use parking_lot::Mutex;
use rusqlite::Connection;
use rusqlite::hooks::Action;
use std::sync::Arc;

/// The highest inserted rowid of each table. Few transactions insert into many tables.
#[derive(Clone, Default)]
pub struct Ids(Vec<(String, i64)>);

impl Ids {
    fn raise(&mut self, table: &str, id: i64) {
        match self.0.iter_mut().find(|entry| entry.0 == table) {
            Some(entry) => entry.1 = entry.1.max(id),
            None => self.0.push((table.into(), id)),
        }
    }
}

/// The ids that no commit has stored. They belong to the holder of the write lock.
#[derive(Default)]
pub struct Uncommitted {
    ids: Ids,
    /// The open transaction may have returned to a savepoint.
    is_undone: bool,
}

/// Collects the ids that a connection inserts. Stead's own tables show no id before its commit.
pub fn observe(connection: &mut Connection, inserted: Arc<Mutex<Ids>>) -> rusqlite::Result<()> {
    connection.update_hook(Some(move |action: Action, schema: &str, table: &str, id: i64| {
        if action == Action::SQLITE_INSERT && schema == "main" && !table.starts_with("stead_") {
            inserted.lock().raise(table, id);
        }
    }))
}

/// Call this for each `ROLLBACK`, because SQLite does not report one that ends at a savepoint.
pub fn note_rollback(db: &Context<'_>) {
    if let Some(primary) = &db.view.lock().primary {
        primary.serials.lock().is_undone = true;
    }
}

/// Raises the counters, and forgets the tables that have none.
fn restore(db: &Context<'_>, ids: Ids) -> Result<Ids, Error> {
    let mut kept = Ids::default();
    for (table, id) in ids.0 {
        let name = table.as_str();
        if !db.table_exists(Some("main"), name)? {
            continue;
        }
        let (.., is_serial) = db.column_metadata(Some("main"), name, "_rowid_")?;
        if !is_serial {
            continue;
        }

        let create = "INSERT INTO main.sqlite_sequence SELECT ?1, ?2 \
            WHERE NOT EXISTS (SELECT 1 FROM main.sqlite_sequence WHERE name = ?1)";
        let raise = "UPDATE main.sqlite_sequence SET seq = ?2 WHERE name = ?1 AND seq < ?2";
        for sql in [create, raise] {
            db.prepare_cached(sql)?.execute((name, id))?;
        }
        kept.raise(name, id);
    }
    Ok(kept)
}

impl Engine {
    /// Runs a request. `atomic` work gets a transaction or savepoint of its own.
    pub fn run(&mut self, options: Options, atomic: bool, work: &mut Work) -> Outcome {
        // This clone keeps other writers out after the transaction has ended.
        let Some((lock, serials)) = self.lock.clone().zip(self.serials.clone()) else {
            return self.run_request(options, atomic, work);
        };

        let was_open = self.in_transaction();
        if let Some(outcome) = self.restore_ids(options, &serials) {
            if was_open && !self.in_transaction() {
                return outcome;
            }
            self.lock = Some(lock.clone());
        }

        let mut outcome = self.run_request(options, atomic, work);
        let inserted = std::mem::take(&mut *self.inserted.lock());
        if outcome.committed {
            serials.lock().ids.0.clear();
        } else if outcome.result == Ok(true) && self.in_transaction() {
            let mut uncommitted = serials.lock();
            for (table, id) in inserted.0 {
                uncommitted.ids.raise(&table, id);
            }
        } else if outcome.result == Ok(true) {
            // The response to a rollback waits for the counters, so they survive a restart.
            self.lock = Some(lock);
            if let Some(restored) = self.restore_ids(options, &serials) {
                outcome.seen = restored.seen;
            }
            self.lock = None;
        }
        outcome
    }

    /// Runs a request that raises the counters, if a rollback may have reset them. The caller has the write lock.
    fn restore_ids(&mut self, options: Options, serials: &Arc<Mutex<Uncommitted>>) -> Option<Outcome> {
        {
            let mut uncommitted = serials.lock();
            let is_undone = std::mem::take(&mut uncommitted.is_undone);
            // A transaction that has written has restored the ids already, or inserted them.
            if uncommitted.ids.0.is_empty() || self.has_written() && !is_undone {
                return None;
            }
        }

        let shared = serials.clone();
        let mut work = move |db: &Context<'_>| -> Result<(), Error> {
            let ids = shared.lock().ids.clone();
            let kept = restore(db, ids)?;
            shared.lock().ids = kept;
            Ok(())
        };
        let outcome = self.run_request(options, true, &mut work);
        match &outcome.result {
            Ok(true) if !self.in_transaction() => serials.lock().ids.0.clear(),
            Ok(_) => {}
            // The request itself may be the one that frees space.
            Err(error) => tracing::warn!(%error, "cannot raise the serial counters after a rollback"),
        }
        Some(outcome)
    }
}
