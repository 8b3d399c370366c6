//! Moves a transaction that has only read to the latest state, so that it can write.
//!
//! The backend logs each request of such a transaction with a digest of its result. If another transaction
//! commits before the first write, the requests run again under the write lock. Equal results mean that the
//! client has seen exactly what it would have seen by starting now, so the transaction is serializable at
//! this point. Comparing results instead of pages lets transactions share a page, and needs no knowledge of
//! the schema or of SQLite's cache.

use crate::backend::Options;
use crate::engine::{Engine, Outcome, Work};
use crate::primary::WriteLock;
use crate::{Context, Error, Procedure, pragmas, rpc};
use parking_lot::Mutex;
use rusqlite::TransactionState;
use serde::Serialize;
use sha2::{Digest, Sha256};
use std::sync::Arc;

/// The limits of one transaction's log. Beyond them, the transaction cannot move.
const MAX_REQUESTS: usize = 10_000;
const MAX_INPUT_BYTES: usize = 1 << 20;

const CHANGED: &str = "another transaction changed data that this one has read";
const UNVERIFIABLE: &str = "another transaction committed, and the reads of this one cannot be verified";

/// A logged request.
struct Entry {
    atomic: bool,
    /// Runs the request again, and fails with 40001 unless the result is the same.
    verify: Box<Work>,
    error: Option<Error>,
    input_bytes: usize,
}

#[derive(Default)]
struct State {
    entries: Vec<Entry>,
    input_bytes: usize,
    /// The running request. It is logged once it is known not to need the write lock.
    pending: Option<Entry>,
    /// A request is missing from the log.
    incomplete: bool,
}

/// The requests of a session's open transaction, until it writes.
#[derive(Default)]
pub struct ReadLog(Mutex<State>);

fn conflict(reason: &str) -> Error {
    Error::new("40001", format!("{reason}; retry it, or use BEGIN IMMEDIATE"))
}

/// A result of several chunks names a new cursor on each run, so its digests never match.
fn digest<T: Serialize>(result: &Result<T, Error>) -> Result<[u8; 32], Error> {
    let bytes = rmp_serde::to_vec(result).map_err(Error::internal)?;
    Ok(Sha256::digest(bytes).into())
}

impl Entry {
    fn new<P: Procedure>(
        db: &Context<'_>,
        procedure: &Arc<P>,
        result: &Result<P::Output, Error>,
    ) -> Option<Self> {
        // A rollback does not undo a setting, so earlier requests would run again under different rules.
        if procedure.sql().and_then(pragmas::setting).is_some() {
            return None;
        }
        // A request that has opened no table, such as `SELECT random()`, depends on no state.
        let expected = match db.transaction_state(None::<&str>).ok()? {
            TransactionState::None => None,
            _ => Some(digest(result).ok()?),
        };
        let (input_bytes, procedure) = (rpc::encode(&**procedure).ok()?.len(), procedure.clone());
        let verify = move |db: &Context<'_>| {
            let result = procedure.run(db);
            match expected {
                Some(expected) if digest(&result)? != expected => Err(conflict(CHANGED)),
                _ => result.map(drop),
            }
        };
        Some(Self {
            atomic: P::ATOMIC,
            verify: Box::new(verify),
            error: result.as_ref().err().cloned(),
            input_bytes,
        })
    }
}

impl ReadLog {
    pub fn clear(&self) {
        *self.0.lock() = State::default();
    }

    /// Call this with the result of each procedure, before its savepoint ends.
    pub fn observe<P: Procedure>(
        &self,
        db: &Context<'_>,
        options: Options,
        procedure: &Arc<P>,
        result: &Result<P::Output, Error>,
    ) {
        let in_transaction = options.in_transaction || !P::ATOMIC && !db.is_autocommit();
        let has_written = || db.transaction_state(Some(rusqlite::MAIN_DB)) == Ok(TransactionState::Write);
        let mut state = self.0.lock();
        if in_transaction && !state.incomplete && !has_written() {
            state.pending = Entry::new(db, procedure, result);
        }
    }

    /// Runs a request. If it must write and `lock` is given, the transaction first moves to the latest state.
    pub fn run(
        &self,
        engine: &mut Engine,
        lock: Option<WriteLock>,
        options: Options,
        (atomic, work): (bool, &mut Work),
    ) -> Outcome {
        if !options.in_transaction {
            self.clear();
        }
        engine.lock = lock.clone().or(engine.lock.take());
        let mut outcome = engine.run(options, atomic, work);
        if lock.is_some() && outcome.result == Ok(false) && engine.in_transaction() {
            outcome = match self.replay(engine, options) {
                Ok(()) => {
                    engine.lock = lock;
                    engine.run(options, atomic, work)
                }
                Err(error) => Outcome { result: Err(error), ..roll_back(engine, options) },
            };
        }
        match engine.in_transaction() && engine.lock.is_none() {
            true => self.append(&outcome.result),
            false => self.clear(),
        }
        outcome
    }

    fn append(&self, result: &Result<bool, Error>) {
        let mut state = self.0.lock();
        let entry = state.pending.take();
        // These requests changed nothing, and showed no data to the client.
        if result.as_ref().map_or_else(|error| error.is("57014") || error.is("25006"), |done| !done) {
            return;
        }
        let fits = |entry: &Entry| {
            state.entries.len() < MAX_REQUESTS && state.input_bytes + entry.input_bytes <= MAX_INPUT_BYTES
        };
        match entry.filter(|entry| entry.error.as_ref() == result.as_ref().err() && fits(entry)) {
            Some(entry) => {
                state.input_bytes += entry.input_bytes;
                state.entries.push(entry);
            }
            None => (state.entries, state.incomplete) = (Vec::new(), true),
        }
    }

    /// Starts the transaction again on the latest state. The caller holds the write lock.
    fn replay(&self, engine: &mut Engine, options: Options) -> Result<(), Error> {
        let mut state = self.0.lock();
        state.pending = None;
        if state.incomplete {
            return Err(conflict(UNVERIFIABLE));
        }
        roll_back(engine, options).result?;
        for entry in &mut state.entries {
            let result = engine.run(options, entry.atomic, &mut *entry.verify).result;
            if result != entry.error.clone().map_or(Ok(true), Err) || !engine.in_transaction() {
                engine.control.check_limits()?;
                return Err(conflict(CHANGED));
            }
        }
        Ok(())
    }
}

fn roll_back(engine: &mut Engine, options: Options) -> Outcome {
    let mut work = |db: &Context<'_>| match db.is_autocommit() {
        true => Ok(()),
        false => Ok(db.execute_batch("ROLLBACK")?),
    };
    let outcome = engine.run(options, false, &mut work);
    if engine.in_transaction() {
        engine.reset();
    }
    outcome
}
