//! Keeps a serial id from being handed out again after a rollback.
//!
//! SQLite stores its counters in `sqlite_sequence`, so a rollback resets them. The primary therefore remembers
//! the highest ids that a client may have seen before their commit, and raises the counters again: directly after
//! a `ROLLBACK`, and otherwise before the next write. A statement outside a transaction shows no id unless it
//! commits, so it leaves nothing to remember.

use crate::backend::Options;
use crate::engine::{Engine, Outcome, Work};
use crate::script::tokens;
use crate::{Context, Error};
use parking_lot::Mutex;
use rusqlite::hooks::Action;
use rusqlite::{Connection, TransactionState};
use std::sync::Arc;

/// A connection keeps this many table names between requests, so that an insert allocates nothing.
const KEPT_NAMES: usize = 16;

/// A summary of the rowids that were inserted into one table. SQLite does not tell which ones it generated.
#[derive(Clone, Copy)]
struct Inserts {
    lowest: i64,
    highest: i64,
    count: i64,
    /// The highest id that is known to continue a sequence, or zero.
    continued: i64,
}

impl Inserts {
    fn one(id: i64) -> Self {
        Self { lowest: id, highest: id, count: 1, continued: 0 }
    }

    fn followed_by(self, later: Self) -> Self {
        let next = self.highest.checked_add(1).filter(|next| (later.lowest..=later.highest).contains(next));
        Self {
            lowest: self.lowest.min(later.lowest),
            highest: self.highest.max(later.highest),
            count: self.count.saturating_add(later.count),
            continued: self.continued.max(later.continued).max(next.unwrap_or(0)),
        }
    }

    /// A counter that is above every generated id. A high explicit id must not exhaust the sequence.
    fn counter(self, stored: i64) -> i64 {
        let may_start_at_counter = self.lowest <= stored.saturating_add(1);
        let reached = if may_start_at_counter { stored.saturating_add(self.count) } else { 0 };
        reached.min(self.highest).max(self.continued)
    }
}

/// The inserts of each table. Few transactions insert into many tables.
#[derive(Clone, Default)]
pub struct Ids(Vec<(String, Option<Inserts>)>);

impl Ids {
    fn add(&mut self, table: &str, inserts: Inserts) {
        match self.0.iter_mut().find(|entry| entry.0 == table) {
            Some((_, known)) => *known = Some(known.map_or(inserts, |known| known.followed_by(inserts))),
            None => self.0.push((table.into(), Some(inserts))),
        }
    }

    /// Removes all inserts, and passes them to `receive`.
    fn drain(&mut self, mut receive: impl FnMut(&str, Inserts)) {
        for (table, inserts) in &mut self.0 {
            if let Some(inserts) = inserts.take() {
                receive(table, inserts);
            }
        }
        self.0.truncate(KEPT_NAMES);
    }
}

/// The ids that no commit has stored. They belong to the holder of the write lock.
#[derive(Default)]
pub struct Uncommitted {
    ids: Ids,
    /// Those of the tables that the open transaction has dropped or restarted. They count again if it fails.
    restarted: Ids,
    /// The savepoints after the last such change. A rollback to any other savepoint undoes it.
    later_savepoints: Vec<String>,
    /// The open transaction may have returned to a savepoint.
    is_undone: bool,
}

/// Collects the ids that a connection inserts. Stead's own tables show no id before its commit.
pub fn observe(connection: &mut Connection, inserted: Arc<Mutex<Ids>>) -> rusqlite::Result<()> {
    connection.update_hook(Some(move |action: Action, schema: &str, table: &str, id: i64| {
        if action == Action::SQLITE_INSERT && schema == "main" && !table.starts_with("stead_") {
            inserted.lock().add(table, Inserts::one(id));
        }
    }))
}

/// The ids of the database, if the connection's transaction has written.
fn own_ids(db: &Context<'_>) -> Result<Option<Arc<Mutex<Uncommitted>>>, Error> {
    let serials = db.view.lock().primary.as_ref().map(|primary| primary.serials.clone());
    let is_writer = db.transaction_state(Some(rusqlite::MAIN_DB))? == TransactionState::Write;
    Ok(serials.filter(|_| is_writer))
}

/// Call this after `SAVEPOINT`, `RELEASE` and `ROLLBACK`, because SQLite reports nothing about savepoints.
pub fn note_savepoint(db: &Context<'_>, keyword: &str, sql: &str) -> Result<(), Error> {
    if keyword == "ROLLBACK"
        && let Some(primary) = &db.view.lock().primary
    {
        primary.serials.lock().is_undone = true;
    }

    let Some(serials) = own_ids(db)? else {
        return Ok(());
    };
    let Uncommitted { ids, restarted, later_savepoints, .. } = &mut *serials.lock();
    if restarted.0.is_empty() {
        return Ok(());
    }

    let name = tokens(sql).map(|token| &sql[token]).filter(|word| *word != ";").last();
    let name = name.unwrap_or_default().trim_matches(['"', '\'', '`', '[', ']']).to_ascii_lowercase();
    let index = later_savepoints.iter().rposition(|known| *known == name);
    match (keyword, index) {
        ("SAVEPOINT", _) => later_savepoints.push(name),
        ("RELEASE", _) => later_savepoints.truncate(index.unwrap_or(0)),
        (_, Some(index)) => later_savepoints.truncate(index + 1),
        (_, None) => {
            later_savepoints.clear();
            restarted.drain(|table, inserts| ids.add(table, inserts));
        }
    }
    Ok(())
}

/// Call this after `DROP` and `TRUNCATE`, which delete the counter of a table that starts again.
pub fn note_removal(db: &Context<'_>) -> Result<(), Error> {
    let Some(serials) = own_ids(db)? else {
        return Ok(());
    };

    let Uncommitted { ids, restarted, later_savepoints, .. } = &mut *serials.lock();
    for (table, inserts) in &mut ids.0 {
        if stored_counter(db, table)?.is_none()
            && let Some(inserts) = inserts.take()
        {
            restarted.add(table, inserts);
            later_savepoints.clear();
        }
    }
    Ok(())
}

fn stored_counter(db: &Context<'_>, table: &str) -> Result<Option<i64>, Error> {
    if !db.table_exists(Some("main"), "sqlite_sequence")? {
        return Ok(None);
    }
    let sql = "SELECT CAST(max(seq) AS INTEGER) FROM main.sqlite_sequence WHERE name = ?1";
    Ok(db.prepare_cached(sql)?.query_row([table], |row| row.get(0))?)
}

/// Raises the counters, and forgets the tables that have none.
fn restore(db: &Context<'_>, ids: Ids) -> Result<Ids, Error> {
    let mut kept = Ids::default();
    for (table, inserts) in ids.0 {
        let name = table.as_str();
        let exists = db.table_exists(Some("main"), name)?;
        let Some(inserts) = inserts.filter(|_| exists) else {
            continue;
        };
        let (.., is_serial) = db.column_metadata(Some("main"), name, "_rowid_")?;
        if !is_serial {
            continue;
        }

        let stored = stored_counter(db, name)?;
        let counter = inserts.counter(stored.unwrap_or(0));
        let sql = match stored {
            Some(_) => "UPDATE main.sqlite_sequence SET seq = ?2 WHERE name = ?1 AND seq < ?2",
            None => "INSERT INTO main.sqlite_sequence VALUES (?1, ?2)",
        };
        db.prepare_cached(sql)?.execute((name, counter))?;
        kept.add(name, Inserts { lowest: counter, highest: counter, count: 0, continued: counter });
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
        let is_pending = outcome.result == Ok(true) && self.in_transaction();
        self.inserted.lock().drain(|table, inserts| {
            if is_pending {
                serials.lock().ids.add(table, inserts);
            }
        });

        if outcome.committed {
            *serials.lock() = Uncommitted::default();
        } else if outcome.result == Ok(true) && !is_pending {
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
            let Uncommitted { ids, restarted, is_undone, .. } = &mut *serials.lock();
            let is_undone = std::mem::take(is_undone);
            let has_written = self.has_written();
            if !has_written {
                restarted.drain(|table, inserts| ids.add(table, inserts));
            }

            // A transaction that has written has restored the ids already, or inserted them.
            if ids.0.is_empty() || has_written && !is_undone {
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
