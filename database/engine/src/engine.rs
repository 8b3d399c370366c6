//! One SQLite connection, and the rules by which its requests read, lock and commit. All methods block.

use crate::backend::Options;
use crate::cursors::{Cursors, Unfetched};
use crate::primary::{Primary, WriteLock};
use crate::serials::{self, Ids, Uncommitted};
use crate::snapshot::SCHEMA_COOKIE;
use crate::sql::{Spellings, Translator};
use crate::vfs::{self, File};
use crate::view::View;
use crate::{Context, Databases, Error, Extension, SystemTables, inline, sandbox};
use parking_lot::Mutex;
use rusqlite::limits::Limit;
use rusqlite::{Connection, OpenFlags, TransactionState};
use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Duration;
use stead_module::auth::Caller;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// SQLite checks for a timeout after this many instructions.
const PROGRESS_STEPS: i32 = 1000;

/// The limits of the running request.
#[derive(Default)]
pub struct Control {
    limits: Mutex<Option<(CancellationToken, Instant, Duration)>>,
    /// Set while the engine ends a transaction, and between requests.
    suspended: AtomicBool,
    /// One more than the progress calls that an inline request has left. Zero for other requests.
    inline_calls: AtomicU8,
    pub redis_tables: sandbox::RedisTables,
}

impl Control {
    pub fn start(&self, timeout: Duration) -> CancellationToken {
        let cancelled = CancellationToken::new();
        *self.limits.lock() = Some((cancelled.clone(), Instant::now() + timeout, timeout));
        cancelled
    }

    /// Gives the running request its whole timeout again.
    pub fn restart_timeout(&self) {
        if let Some((_, deadline, timeout)) = &mut *self.limits.lock() {
            *deadline = Instant::now() + *timeout;
        }
    }

    pub fn cancel(&self) {
        self.limits.lock().iter().for_each(|(cancelled, ..)| cancelled.cancel());
    }

    pub fn check(&self) -> Result<(), Error> {
        match self.suspended.load(Ordering::Relaxed) {
            true => Ok(()),
            false => self.check_limits(),
        }
    }

    /// SQLite's progress handler. It counts instructions across the runs of a statement, so the first call may
    /// come at any time.
    fn should_interrupt(&self) -> bool {
        match self.inline_calls.load(Ordering::Relaxed) {
            0 => self.check().is_err(),
            1 => true,
            calls => {
                self.inline_calls.store(calls - 1, Ordering::Relaxed);
                false
            }
        }
    }

    /// Fails if the request was cancelled or has timed out, even while interrupts are suspended.
    pub fn check_limits(&self) -> Result<(), Error> {
        match &*self.limits.lock() {
            Some((cancelled, ..)) if cancelled.is_cancelled() => {
                Err(Error::new("57014", "the statement was cancelled"))
            }
            Some((_, deadline, timeout)) if Instant::now() >= *deadline => {
                Err(Error::new("57014", format!("the statement exceeded its timeout of {timeout:?}")))
            }
            _ => Ok(()),
        }
    }
}

/// The work of a request. It stores its own output.
pub type Work = dyn FnMut(&Context<'_>) -> Result<(), Error> + Send;

/// The outcome of a request.
pub struct Outcome {
    /// `Ok(false)` means that it needs the write lock and the latest state, and has changed nothing.
    pub result: Result<bool, Error>,
    pub committed: bool,
    /// The version and journal position that it saw.
    pub seen: (u64, u64),
}

pub struct Engine {
    databases: Arc<Databases>,
    /// Opened on demand, and dropped when its cache may be wrong.
    connection: Option<Connection>,
    view: Arc<Mutex<View>>,
    pub control: Arc<Control>,
    cursors: RefCell<Cursors>,
    translator: RefCell<Translator>,
    /// The caller, if this is the `system` database.
    system: Option<Caller>,
    schema_cookie: [u8; 4],
    pub lock: Option<WriteLock>,
    /// The ids that the running request has inserted.
    pub inserted: Arc<Mutex<Ids>>,
    /// Those of the primary, if there is one.
    pub serials: Option<Arc<Mutex<Uncommitted>>>,
}

fn execute(connection: &Connection, sql: &str) -> rusqlite::Result<()> {
    connection.prepare_cached(sql)?.execute([]).map(drop)
}

fn state(connection: &Connection) -> rusqlite::Result<TransactionState> {
    connection.transaction_state(Some(rusqlite::MAIN_DB))
}

/// The connections to a primary share what they learn about its columns.
fn spellings(databases: &Databases, primary: &Arc<Primary>) -> Arc<Spellings> {
    let mut all = databases.spellings.lock();
    if let Some((_, known)) = all.iter().find(|(owner, _)| owner.as_ptr() == Arc::as_ptr(primary)) {
        return known.clone();
    }
    all.retain(|(owner, _)| owner.strong_count() > 0);
    let spellings = Arc::<Spellings>::default();
    all.push((Arc::downgrade(primary), spellings.clone()));
    spellings
}

impl Engine {
    pub fn new(databases: Arc<Databases>, view: View, control: Arc<Control>, system: Option<Caller>) -> Self {
        let cursors =
            Cursors::new(databases.storage.clone(), u64::from_le_bytes(databases.host.context().rng.bytes()));
        let spellings = view.primary.as_ref().map(|primary| spellings(&databases, primary));
        Self {
            translator: Translator::new(spellings.unwrap_or_default()).into(),
            databases,
            inserted: Arc::default(),
            serials: view.primary.as_ref().map(|primary| primary.serials.clone()),
            connection: None,
            view: Arc::new(Mutex::new(view)),
            control,
            cursors: cursors.into(),
            system,
            schema_cookie: [0; 4],
            lock: None,
        }
    }

    pub fn in_transaction(&self) -> bool {
        self.connection.as_ref().is_some_and(|connection| !connection.is_autocommit())
    }

    /// Whether the open transaction has started to write.
    pub fn has_written(&self) -> bool {
        self.connection
            .as_ref()
            .is_some_and(|connection| matches!(state(connection), Ok(TransactionState::Write)))
    }

    pub fn take_unfetched(&mut self) -> Unfetched {
        std::mem::take(&mut self.cursors.get_mut().unfetched)
    }

    /// Rolls back by dropping the connection, which also drops its temporary tables.
    pub fn reset(&mut self) {
        self.view.lock().writable = false;
        (self.connection, self.lock) = (None, None);
        let mut view = self.view.lock();
        view.refresh();
        view.release();
        // SQLite's own rollback was refused.
        view.failure = None;
    }

    fn open(&self, file_system: &std::ffi::CStr) -> Result<Connection, Error> {
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE
            | OpenFlags::SQLITE_OPEN_CREATE
            | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let path = if self.system.is_some() { ":memory:" } else { "main" };
        let (mut connection, host) =
            (Connection::open_with_flags_and_vfs(path, flags, file_system)?, &self.databases.host);
        sandbox::configure(&connection)?;
        serials::observe(&mut connection, self.inserted.clone())?;
        let observe = self.translator.borrow().attach(&connection, host.context().rng.clone())?;
        for (_, Extension(install)) in host.registry().declared() {
            install(&connection)?;
        }
        // Zeroes deleted rows within their page, which is written anyway. `erase.rs` handles free pages.
        connection.execute_batch("PRAGMA secure_delete = FAST")?;
        if let Some(caller) = &self.system {
            for (_, SystemTables(install)) in host.registry().declared() {
                let control = self.control.clone();
                install(&connection, host, caller, Box::new(move || control.check().is_err()))?;
            }
            connection.execute_batch("PRAGMA query_only = 1")?;
        }
        let (control, fixed) = (self.control.clone(), self.system.is_some());
        let session = self.control.clone();
        connection.authorizer(Some(move |context: rusqlite::hooks::AuthContext<'_>| {
            if session.redis_tables.refuses(&context) {
                return rusqlite::hooks::Authorization::Deny;
            }
            observe(&context.action);
            sandbox::authorize(&context, fixed)
        }))?;
        connection.progress_handler(PROGRESS_STEPS, Some(move || control.should_interrupt()))?;
        Ok(connection)
    }

    /// The part of [`Self::run`] that does not concern serial ids.
    pub fn run_request(&mut self, options: Options, atomic: bool, work: &mut Work) -> Outcome {
        let (view, mut committed) = (self.view.clone(), false);
        self.control.suspended.store(false, Ordering::Relaxed);
        view.lock().reads_memtable = options.reads_memtable;
        let result = vfs::enter(view.clone(), |file_system| {
            // A panic in a procedure, or in rusqlite on a damaged schema, ends only this connection.
            catch_unwind(AssertUnwindSafe(|| {
                self.try_run(file_system, options, atomic, work, &mut committed)
            }))
        });
        let result = result.unwrap_or_else(|_| Err(Error::internal("the request failed unexpectedly")));
        let failure = view.lock().failure.take();
        let result = match failure.map_or(result, Err) {
            Ok(result) => result,
            Err(error) => {
                self.reset();
                // The response waits for the records that the request may have seen.
                view.lock().refresh();
                Err(error)
            }
        };
        let mut view = view.lock();
        let seen = view.stamp();
        let seen = (seen.version, seen.position);
        (view.on_commit, view.reads_memtable) = (None, false);
        if !self.in_transaction() {
            view.release();
        }
        Outcome { result, committed, seen }
    }

    /// Runs a query outside a transaction without blocking, if it [qualifies](inline). Returns the version and the
    /// journal position that it saw. After `None`, nothing has changed and the request must be [run](Self::run).
    pub fn run_inline(&mut self, sql: &str, work: &mut Work) -> Option<(u64, u64)> {
        let connection = self.connection.as_ref().filter(|connection| connection.is_autocommit())?;
        let translation = self.translator.get_mut().cached(sql);
        let translation = translation.filter(|translation| translation.inline.is_qualified())?;
        let limit = connection.set_limit(Limit::SQLITE_LIMIT_LENGTH, inline::MAX_VALUE_BYTES).ok()?;
        let (mut view, mut cookie) = (self.view.lock(), [0; 4]);
        view.refresh();
        view.read_budget = Some(inline::MAX_READS);
        let is_current =
            view.read_inline(SCHEMA_COOKIE, &mut cookie).is_some() && cookie == self.schema_cookie;
        drop(view);
        self.control.inline_calls.store(2, Ordering::Relaxed);
        let context = Context {
            connection,
            control: &self.control,
            cursors: &self.cursors,
            translator: &self.translator,
            view: &self.view,
            now: self.databases.host.context().now(),
            forced_recursion: false.into(),
        };
        let result = catch_unwind(AssertUnwindSafe(|| is_current && work(&context).is_ok()));
        self.control.inline_calls.store(0, Ordering::Relaxed);
        let is_restored = connection.set_limit(Limit::SQLITE_LIMIT_LENGTH, limit).is_ok();
        let mut view = self.view.lock();
        let seen = (view.head.version, view.head.snapshot.end);
        view.read_budget = None;
        view.release();
        drop(view);
        match result {
            Ok(true) if is_restored => return Some(seen),
            Ok(_) if is_restored => translation.inline.abandon(),
            _ => self.reset(),
        }
        None
    }

    /// After the outer error, the connection must be dropped.
    fn try_run(
        &mut self,
        file_system: &std::ffi::CStr,
        options: Options,
        atomic: bool,
        work: &mut Work,
        committed: &mut bool,
    ) -> Result<Result<bool, Error>, Error> {
        let has_snapshot = self
            .connection
            .as_ref()
            .map(state)
            .transpose()?
            .is_some_and(|state| state != TransactionState::None);
        let mut cookie = self.schema_cookie;
        {
            let mut view = self.view.lock();
            if !has_snapshot {
                view.refresh();
                view.read(SCHEMA_COOKIE, &mut cookie)?;
            }
            (view.writable, view.wants_write) = (self.lock.is_some() && view.is_latest(), false);
        }
        let connection = match self.connection.take() {
            // SQLite would notice the new schema only after it has prepared a statement with the old one.
            Some(connection) if cookie != self.schema_cookie => {
                connection.execute_batch("SELECT 1 FROM sqlite_schema WHERE 0")?;
                connection
            }
            Some(connection) => connection,
            None => self.open(file_system)?,
        };
        if std::mem::replace(&mut self.schema_cookie, cookie) != cookie {
            self.translator.get_mut().schema_changed(cookie);
        }
        let (connection, now) = (&*self.connection.insert(connection), self.databases.host.context().now());
        if !options.in_transaction {
            self.translator.get_mut().start_transaction(now);
        }
        let nested = !connection.is_autocommit();
        if atomic {
            execute(connection, "SAVEPOINT stead")?;
        }
        let context = Context {
            connection,
            control: &self.control,
            cursors: &self.cursors,
            translator: &self.translator,
            view: &self.view,
            now,
            forced_recursion: false.into(),
        };
        let mut result = work(&context);
        if result.as_ref().is_err_and(|error| error.is("57014")) {
            result = self.control.check().and(result);
        }
        // Ending the transaction must not be interrupted.
        self.control.suspended.store(true, Ordering::Relaxed);
        context.restore_recursion()?;
        let wants_write = self.view.lock().wants_write;
        if atomic && result.is_ok() && !wants_write {
            result = execute(connection, "RELEASE stead").map_err(Error::from);
        }
        if atomic && (result.is_err() || wants_write) && !connection.is_autocommit() {
            connection.execute_batch(if nested { "ROLLBACK TO stead; RELEASE stead" } else { "ROLLBACK" })?;
        }
        let result = match wants_write {
            false => result.map(|()| true),
            true if !options.may_write => Err(Error::new(
                "25006",
                "cannot write: the key, request, past state or system database is read-only",
            )),
            true => Ok(false),
        };
        if state(connection)? != TransactionState::Write {
            let mut view = self.view.lock();
            if let Some(failure) = view.failure.take() {
                return Err(failure);
            }
            match &result {
                // SQLite also commits a statement whose rows were not all read.
                Err(error) if view.is_dirty() => return Err(error.clone()),
                _ => *committed = view.commit()?,
            }

            (view.writable, self.lock) = (false, None);
        }
        Ok(result)
    }
}
