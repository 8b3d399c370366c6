//! A client's connection to a database, from any node. It follows the primary across failovers.

mod link;

use crate::backend::{Backend, Options, Reply};
use crate::cursors::Unfetched;
use crate::memtable::Entry;
use crate::pragmas::Pragmas;
use crate::routing::ROUTE_TIMEOUT;
use crate::rpc::{self, Request, Response};
use crate::statement::{Describe, Execute, Fetch};
use crate::{Databases, Description, Error, Procedure, Rows, Stamp, Value, keyword};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_module::auth::Caller;
use stead_module::state::Position;
use stead_runtime::blocking;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

const MAX_TIMEOUT: Duration = Duration::from_secs(3600);
const MAX_WAIT: Duration = Duration::from_secs(5);

/// Whether a session is in a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// Each request is its own transaction.
    Idle,
    /// In a transaction.
    Open,
    /// The transaction was rolled back. Requests fail until ROLLBACK or COMMIT, so that none commits by itself.
    Failed,
}

/// Where a session's requests run.
#[derive(Clone)]
pub(crate) enum Link {
    Local(Arc<Backend>, u64),
    Remote(NodeId, u64),
}

/// Interrupts the running request of a session.
#[derive(Clone)]
pub struct Canceller {
    databases: Arc<Databases>,
    database: Position,
    link: Arc<Mutex<Option<Link>>>,
}

impl Canceller {
    /// Does nothing if no request is running.
    pub async fn cancel(&self) {
        let link = self.link.lock().clone();
        match link {
            Some(Link::Local(backend, _)) => backend.cancel(),
            Some(Link::Remote(node, session)) => drop(
                self.databases
                    .request(&node, &Request::Cancel { database: self.database, session }, MAX_WAIT)
                    .await,
            ),
            None => {}
        }
    }
}

/// One SQLite connection. Dropping it rolls its transaction back. Don't use it after dropping a pending request.
pub struct Session {
    shared: Canceller,
    tenant_number: u64,
    caller: Caller,
    name: String,
    /// A past state or the `system` database, which is read-only and has no primary.
    pub(crate) fixed: bool,
    /// The client has asked that nothing be written, whatever its rights.
    forbids_writes: bool,
    status: Status,
    timeout: Duration,
    lock_timeout: Option<Duration>,
    reads_memtable: bool,
    version: u64,
    /// The version that the link serves, while it is read-only because the disk is full.
    read_only_version: Option<u64>,
    /// Results that were taken from local links, and so outlive them.
    unfetched: Unfetched,
    requests: u64,
    contacted: Instant,
    pragmas: Pragmas,
    /// The primary may have a new connection for this session, which lacks the pragmas.
    reconnected: bool,
    _permit: OwnedSemaphorePermit,
}

impl Session {
    pub(crate) fn new(
        databases: &Arc<Databases>,
        caller: Caller,
        (name, database): (&str, Position),
        fixed: Option<Arc<Backend>>,
    ) -> Result<Self, Error> {
        let permit = databases.sessions.clone().try_acquire_owned();
        let mut session = Self {
            _permit: permit.map_err(|_| Error::new("53300", "this node has too many database sessions"))?,
            caller,
            name: name.to_owned(),
            tenant_number: databases.tenant_number()?,
            fixed: fixed.is_some(),
            forbids_writes: false,
            shared: Canceller {
                databases: databases.clone(),
                database,
                link: Arc::new(Mutex::new(fixed.map(|backend| Link::Local(backend, 0)))),
            },
            status: Status::Idle,
            timeout: Duration::ZERO,
            lock_timeout: None,
            reads_memtable: false,
            version: 0,
            read_only_version: None,
            unfetched: Unfetched::default(),
            requests: 0,
            contacted: Instant::now(),
            pragmas: Pragmas::default(),
            reconnected: false,
        };
        session.set_timeout(Duration::ZERO);
        Ok(session)
    }

    /// The database's name.
    pub fn database(&self) -> &str {
        &self.name
    }

    /// Differs from the id of any other database, in any tenant, earlier or later.
    pub fn id(&self) -> u64 {
        self.tenant_number << 44 | self.shared.database
    }

    /// The part of an [id](Self::id) that the databases of one tenant share.
    pub fn tenant_of(id: u64) -> u64 {
        id >> 44
    }

    /// Whether the caller may read another database, which must have the same owner as this one.
    pub fn may_read(&self, name: &str) -> Result<bool, Error> {
        match self.shared.databases.authorize(&self.caller, name, false) {
            Err(error) if error.is("42501") => Ok(false),
            decision => decision.map(|()| true),
        }
    }

    /// The service of the session's tenant.
    pub fn databases(&self) -> &Arc<Databases> {
        &self.shared.databases
    }

    /// Whether a transaction is open.
    pub fn status(&self) -> Status {
        self.status
    }

    /// Identifies the committed state that the last request saw.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The latest version and the durable position, if this node is the primary and holds its lease. The caller may
    /// then serve data that it read at or before that position, and that has not changed up to that version.
    pub fn readable(&self) -> Option<Stamp> {
        let primary = self.shared.databases.primary(self.shared.database);
        let primary = primary.filter(|_| !self.fixed)?;
        Some(Stamp { version: primary.version(), position: primary.readable_end()? })
    }

    /// A handle for other tasks.
    pub fn canceller(&self) -> Canceller {
        self.shared.clone()
    }

    /// Sets the time limit of each request, up to one hour. It includes the wait for the write lock. Zero restores the default.
    pub fn set_timeout(&mut self, timeout: Duration) {
        let default = Duration::from_secs(self.shared.databases.settings.statement_timeout_secs);
        self.timeout = [timeout, default, MAX_TIMEOUT]
            .into_iter()
            .find(|timeout| !timeout.is_zero())
            .unwrap_or_default()
            .min(MAX_TIMEOUT);
    }

    /// Fails unless the caller may still read, or also write. Every request checks this.
    pub fn authorize(&self, write: bool) -> Result<(), Error> {
        let databases = &self.shared.databases;
        let is_writable = !self.fixed && !self.forbids_writes;
        if write && is_writable && databases.authorize(&self.caller, &self.name, true).is_ok() {
            return Ok(());
        }
        let revoked = |error: Error| {
            if error.is("57P03") { error } else { Error::new("28000", error.message) }
        };
        databases.authorize(&self.caller, &self.name, false).map_err(revoked)?;
        match write {
            true => Err(Error::new(
                "25006",
                "cannot write: the key, request, past state or system database is read-only",
            )),
            false => Ok(()),
        }
    }

    /// Runs one statement. `$N` and `?N` take the Nth value, and other parameters take them in order.
    pub async fn execute(&mut self, sql: &str, parameters: Vec<Value>) -> Result<Rows, Error> {
        let (keyword, words) = match self.status {
            Status::Idle => (String::new(), String::new()),
            _ => (keyword(sql), sql.chars().take(100).collect::<String>().to_ascii_uppercase()),
        };
        let rollback = keyword == "ROLLBACK" && !words.split_whitespace().any(|word| word == "TO");
        let result = self.call(Execute { sql: sql.to_owned(), parameters }).await;
        if result.is_ok() {
            self.pragmas.record(sql);
        }
        if self.status == Status::Failed && (rollback || keyword == "COMMIT" || keyword == "END") {
            self.status = Status::Idle;
            if rollback {
                return Ok(Rows::default());
            }
        }
        result
    }

    /// Replaces the rows of a result that has more with the next chunk.
    pub async fn fetch(&mut self, rows: &mut Rows) -> Result<(), Error> {
        let cursor = rows.cursor;
        // Within a transaction, the request goes to the connection, so that the transaction does not count as idle.
        if self.status == Status::Idle {
            self.keep_unfetched();
        }
        (rows.rows, rows.more) = if self.status != Status::Failed && self.unfetched.contains(cursor) {
            self.authorize(false)?;
            let mut unfetched = std::mem::take(&mut self.unfetched);
            let chunk;
            (chunk, self.unfetched) = blocking(move || (unfetched.fetch(cursor), unfetched)).await;
            chunk?
        } else {
            self.call(Fetch(cursor)).await?
        };
        Ok(())
    }

    /// Prepares a statement without running it.
    pub async fn describe(&mut self, sql: &str) -> Result<Description, Error> {
        self.call(Describe(sql.to_owned())).await
    }

    /// Returns when the state may differ from `version`, or after the timeout or five seconds. It is cancel-safe.
    pub async fn changed(&mut self, version: u64, timeout: Duration) -> Result<(), Error> {
        self.authorize(false)?;
        let (timeout, database) = (timeout.min(MAX_WAIT), self.shared.database);
        match self.link().await? {
            Link::Local(backend, _) => match &backend.primary {
                Some(primary) => primary.changed(version, timeout).await,
                None => tokio::time::sleep(timeout).await,
            },
            Link::Remote(node, _) => {
                let response =
                    self.forward(&node, &Request::Changed { database, version, timeout }, 2 * MAX_WAIT).await;
                if !matches!(response, Ok(Response::Done)) {
                    self.unlink();
                }
            }
        }
        Ok(())
    }

    /// Runs a procedure.
    pub async fn call<P: Procedure>(&mut self, procedure: P) -> Result<P::Output, Error> {
        if self.status == Status::Failed {
            return Err(Error::new("25P02", "the transaction was rolled back; end it with ROLLBACK"));
        }
        let (procedure, deadline) = (Arc::new(procedure), Instant::now() + ROUTE_TIMEOUT);
        let mut lock = procedure.writes();
        loop {
            let options = self.options(lock)?;
            let link = self.link().await;
            if link.is_ok() && self.status == Status::Idle && self.reconnected && !self.pragmas.is_empty() {
                self.restore_pragmas().await?;
                continue;
            }
            let reply = match link {
                Ok(Link::Local(backend, _)) => backend.call(procedure.clone(), options, Ok).await,
                Ok(Link::Remote(node, session)) => {
                    let call = Request::Call {
                        database: self.shared.database,
                        session,
                        options,
                        procedure: P::NAME.to_owned(),
                        input: rpc::encode(&*procedure)?,
                    };
                    let may_commit =
                        if options.in_transaction { procedure.commits() } else { lock && options.may_write };
                    let reply = self.call_remote(&node, &call, options, may_commit).await;
                    reply.and_then(|output| rpc::decode(&output).map(Some))
                }
                Err(error) => Reply { in_transaction: false, ..Reply::refused(error, options) },
            };
            if reply.moved {
                self.unlink();
            }
            self.status = match reply.in_transaction && !reply.moved {
                true => Status::Open,
                false if options.in_transaction && reply.result.is_err() => Status::Failed,
                false => Status::Idle,
            };
            match reply.result {
                Ok(Some(output)) => {
                    self.version = reply.version;
                    return Ok(output);
                }
                Ok(None) if !lock => lock = true,
                Ok(None) => return Err(Error::disk_full()),
                Err(error)
                    if reply.moved
                        && !options.in_transaction
                        && !error.is("08007")
                        && Instant::now() < deadline => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Without this, a failover would turn foreign keys back on in the middle of a migration.
    fn restore_pragmas(&mut self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let (pragmas, mut result) = (std::mem::take(&mut self.pragmas), Ok(()));
            (self.reconnected, self.contacted) = (false, Instant::now());
            for sql in pragmas.statements() {
                result = self.call(Execute { sql, parameters: Vec::new() }).await.map(drop);
                if result.is_err() {
                    self.reconnected = true;
                    break;
                }
            }
            self.pragmas = pragmas;
            result
        })
    }

    fn options(&mut self, lock: bool) -> Result<Options, Error> {
        let may_write = match self.authorize(true) {
            Err(error) if !error.is("25006") => {
                self.unlink();
                if self.status == Status::Open {
                    self.status = Status::Failed;
                }
                return Err(error);
            }
            allowed => allowed.is_ok(),
        };
        self.requests += 1;
        Ok(Options {
            number: self.requests,
            may_write,
            lock,
            in_transaction: self.status == Status::Open,
            timeout: self.timeout,
            lock_timeout: self.lock_timeout,
            reads_memtable: self.reads_memtable,
        })
    }

    /// Drops the temporary tables, views and triggers. Call it only outside a transaction.
    pub async fn discard_temporary(&mut self) -> Result<(), Error> {
        let objects = self.execute("SELECT 1 FROM temp.sqlite_schema LIMIT 1", Vec::new()).await?;
        // They end with their connection. Pools call this often, so a connection without any is kept.
        if !objects.rows.is_empty() {
            self.unlink();
        }
        Ok(())
    }

    /// Makes the rest of the session read-only. No statement can undo that.
    pub fn forbid_writes(&mut self) {
        self.forbids_writes = true;
    }

    /// Limits each request's wait for the write lock. With zero, only [`Self::set_timeout`] applies.
    pub fn set_lock_timeout(&mut self, timeout: Duration) {
        self.lock_timeout = (!timeout.is_zero()).then_some(timeout);
    }

    /// Declares that the next requests read only Redis strings, and look each up with
    /// [`Context::memtable_entry`](crate::Context::memtable_entry) first.
    pub fn set_reads_memtable(&mut self, reads_memtable: bool) {
        self.reads_memtable = reads_memtable;
    }

    /// Commits Redis strings through the memtable, if this node is the primary and that is possible now. Returns false if
    /// the caller must write them with a procedure. `on_commit` works like [`Context::on_commit`](crate::Context::on_commit).
    pub async fn put_strings(
        &mut self,
        entries: &[Entry],
        on_commit: impl FnOnce(u64),
    ) -> Result<bool, Error> {
        let primary = self.shared.databases.primary(self.shared.database);
        let Some(primary) = primary.filter(|_| self.status == Status::Idle) else {
            return Ok(false);
        };
        self.authorize(true)?;

        let Some(end) = primary.append_strings(entries, on_commit).await else {
            return Ok(false);
        };
        primary.databases.monitor.requests.inc();
        primary.confirm(end, true).await.map(|()| true)
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.fixed = false;
        self.unlink();
    }
}
