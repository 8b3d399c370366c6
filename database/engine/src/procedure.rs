//! The ways in which modules add code that runs next to the data.

use crate::backend::{Backend, Options, Reply};
use crate::cursors::Cursors;
use crate::engine::Control;
use crate::memtable::Entry;
use crate::sql::{Dialect, Guard, Kind, Translation, Translator};
use crate::statement::Rows;
use crate::view::View;
use crate::{Error, Value, rpc};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rusqlite::{CachedStatement, Connection};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use stead_event::Timestamp;
use stead_module::Host;
use stead_module::auth::Caller;

/// Code that runs on the primary, in its own transaction or in a savepoint of the session's. An error rolls it back.
///
/// It runs again from the start if it needs the write lock, so it must have no effect outside the database. Declare it
/// with [`procedure`].
pub trait Procedure: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// Identifies it between nodes.
    const NAME: &'static str;
    /// Whether it needs a transaction around it.
    const ATOMIC: bool = true;
    /// The result, of at most 20 MiB.
    type Output: Serialize + DeserializeOwned + Send + 'static;

    /// Whether to take the write lock first. If not, a write costs a second run.
    fn writes(&self) -> bool;

    /// Whether it may commit the session's open transaction.
    fn commits(&self) -> bool {
        false
    }

    /// The statement that it runs, if it runs exactly one.
    fn sql(&self) -> Option<&str> {
        None
    }

    /// Does the work.
    fn run(&self, db: &Context<'_>) -> Result<Self::Output, Error>;
}

/// A procedure that other members can call.
pub struct Registered {
    pub(crate) name: &'static str,
    pub(crate) run: fn(Arc<Backend>, Options, Bytes) -> BoxFuture<'static, Reply<Bytes>>,
}

/// The declaration of a procedure, for a module's manifest.
pub fn procedure<P: Procedure>() -> Registered {
    let run = |backend: Arc<Backend>, options, input: Bytes| {
        async move {
            match rpc::decode::<P>(&input) {
                Ok(procedure) => {
                    backend.call(Arc::new(procedure), options, |output| rpc::encode(&output)).await
                }
                Err(error) => Reply::refused(error, options),
            }
        }
        .boxed()
    };
    Registered { name: P::NAME, run }
}

/// A declaration that adds SQL functions or virtual tables to every connection.
pub struct Extension(pub fn(&Connection) -> rusqlite::Result<()>);

/// A declaration that adds tables to a caller's connection to the `system` database. It runs on a blocking thread.
///
/// The last argument tells whether the running request was cancelled or has timed out.
#[allow(clippy::type_complexity)]
pub struct SystemTables(
    pub fn(&Connection, &Host, &Caller, Box<dyn Fn() -> bool + Send + Sync>) -> rusqlite::Result<()>,
);

/// Identifies a committed state of a database, for caches on its primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stamp {
    /// Starts at a random number on each primary, and grows by one with each commit.
    pub version: u64,
    /// A position in the primary's journal.
    pub position: u64,
}

impl Stamp {
    /// The state with this version, which ends at this journal position.
    pub fn new(version: u64, position: u64) -> Self {
        Self { version, position }
    }
}

/// The connection that a procedure runs on.
pub struct Context<'a> {
    pub(crate) connection: &'a Connection,
    pub(crate) control: &'a Arc<Control>,
    pub(crate) cursors: &'a RefCell<Cursors>,
    pub(crate) translator: &'a RefCell<Translator>,
    pub(crate) view: &'a Mutex<View>,
    pub(crate) now: Timestamp,
    /// Whether Stead, and not the user, has set `PRAGMA recursive_triggers`.
    pub(crate) forced_recursion: Cell<bool>,
}

impl std::ops::Deref for Context<'_> {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        self.connection
    }
}

impl Context<'_> {
    /// The cluster time at the start of the request.
    pub fn now(&self) -> Timestamp {
        self.now
    }

    /// The state that the transaction started from. It may not be durable yet. `None` for a past state.
    pub fn stamp(&self) -> Option<Stamp> {
        let view = self.view.lock();
        view.primary.as_ref().map(|_| view.stamp())
    }

    /// Calls `action` with the new version just before this request commits. A large commit skips the call.
    pub fn on_commit(&self, action: impl FnOnce(u64) + Send + 'static) {
        self.view.lock().on_commit = Some(Box::new(action));
    }

    /// Fails once the request was cancelled or has timed out.
    pub fn check(&self) -> Result<(), Error> {
        self.control.check()
    }

    /// [`Self::check`] for hooks.
    pub fn interrupted(&self) -> impl Fn() -> bool + Send + Sync + 'static + use<> {
        let control = self.control.clone();
        move || control.check().is_err()
    }

    /// Prepares a statement on a user's tables, so that it computes and converts by their declared types.
    pub fn prepare_typed(&self, sql: &str) -> Result<CachedStatement<'_>, Error> {
        let translation = self.translator.borrow_mut().translate(self, sql, sql)?;
        self.prepare_translated(&translation, sql)
    }

    fn prepare_translated(&self, translation: &Translation, sql: &str) -> Result<CachedStatement<'_>, Error> {
        let sql = translation.sql.as_deref().unwrap_or(sql);
        self.keep_up(translation, sql)?;
        Ok(self.connection.prepare_cached(sql)?)
    }

    /// Prepares a generated statement that does its own typed comparisons. Only the values that it stores and
    /// the views in a `SELECT` are translated.
    pub fn prepare_generated(&self, sql: &str) -> Result<CachedStatement<'_>, Error> {
        let translated = match crate::keyword(sql).as_str() {
            "INSERT" => return self.prepare_typed(sql),
            "UPDATE" => self.translator.borrow_mut().with_assignments(self, sql)?,
            "SELECT" => self.translator.borrow_mut().with_views(self, sql)?,
            _ => None,
        };
        self.prepare_translated(&Translation::default(), translated.as_deref().unwrap_or(sql))
    }

    /// Runs one statement of a user, and returns up to 16 MiB of rows. It cannot end the transaction.
    pub fn query(&self, sql: &str, parameters: &[Value]) -> Result<Rows, Error> {
        let keyword = crate::keyword(crate::split(sql).first().unwrap_or(&""));
        if ["BEGIN", "COMMIT", "END", "ROLLBACK", "SAVEPOINT", "RELEASE"].contains(&keyword.as_str()) {
            return Err(Error::new(
                "25001",
                format!("{keyword} is not allowed here: the request is one transaction"),
            ));
        }

        let result = crate::statement::query(self, sql, parameters);
        self.restore_recursion()?;
        result
    }

    /// Starts the request's time limit again, for the next of its statements.
    pub fn restart_timeout(&self) {
        self.control.restart_timeout();
    }

    /// The string that has replaced a Redis key since the state that SQL sees. See
    /// [`Session::set_reads_memtable`](crate::Session::set_reads_memtable).
    pub fn memtable_entry(&self, key: &[u8]) -> Option<Entry> {
        let view = self.view.lock();
        view.reads_memtable.then(|| view.head.memtable.get(key).cloned())?
    }

    /// The type of each result column of a query, which does not run.
    pub fn result_kinds(&self, sql: &str) -> Result<Vec<Kind>, Error> {
        let translation = self.translator.borrow_mut().translate(self, sql, sql)?;
        let known = translation.columns.iter().map_while(Option::as_ref);
        Ok(known.map(|column| column.kind).collect())
    }

    /// Like [`Self::prepare_typed`], but later sessions reuse the translation. The session must see the
    /// committed schema of that version, and have no temporary tables.
    pub fn prepare_shared(&self, schema_version: i64, sql: &str) -> Result<CachedStatement<'_>, Error> {
        let translation = self.translator.borrow_mut().translate_shared(self, schema_version, sql)?;
        self.prepare_translated(&translation, sql)
    }

    /// Like [`Self::prepare_shared`], for a statement that runs once for each row of a request. The flag
    /// tells whether its result has an additional last column for [`ChangedRows`](crate::sql::ChangedRows).
    pub fn prepare_repeated(
        &self,
        schema_version: i64,
        sql: &str,
    ) -> Result<(CachedStatement<'_>, bool), Error> {
        let sql = format!("{}{sql}", Dialect::REPEATED);
        let translation = self.translator.borrow_mut().translate_shared(self, schema_version, &sql)?;
        let statement = self.prepare_translated(&translation, &sql)?;
        Ok((statement, matches!(translation.guard, Some(Guard::DistinctRows))))
    }
}
