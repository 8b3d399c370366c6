//! A client's connection to a database, from any node. It follows the primary across failovers.

use crate::backend::{Backend, Options, Reply};
use crate::memtable::Entry;
use crate::pragmas::Pragmas;
use crate::primary::{Head, Primary};
use crate::routing::{ROUTE_TIMEOUT, Route};
use crate::rpc::{self, Request, Response, Role};
use crate::statement::{Describe, Execute, Fetch};
use crate::{Databases, Description, Error, Procedure, Rows, Stamp, Value, keyword};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_module::auth::Caller;
use stead_module::state::Position;
use stead_runtime::TaskKind;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

const MAX_TIMEOUT: Duration = Duration::from_secs(3600);
const MAX_WAIT: Duration = Duration::from_secs(5);
/// While a forwarded request is pending, the primary is checked this often.
const WATCH_INTERVAL: Duration = Duration::from_millis(400);
/// Time for a commit after its statement has ended.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(120);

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
                    .request(
                        &node,
                        &Request::Cancel {
                            database: self.database,
                            session,
                        },
                        MAX_WAIT,
                    )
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
    pub(crate) forbids_writes: bool,
    status: Status,
    timeout: Duration,
    lock_timeout: Option<Duration>,
    reads_memtable: bool,
    version: u64,
    /// The version that the link serves, while it is read-only because the disk is full.
    read_only_version: Option<u64>,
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
        Some(Stamp {
            version: primary.version(),
            position: primary.readable_end()?,
        })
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
            if error.is("57P03") {
                error
            } else {
                Error::new("28000", error.message)
            }
        };
        databases
            .authorize(&self.caller, &self.name, false)
            .map_err(revoked)?;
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
            _ => (
                keyword(sql),
                sql.chars().take(100).collect::<String>().to_ascii_uppercase(),
            ),
        };
        let rollback = keyword == "ROLLBACK" && !words.split_whitespace().any(|word| word == "TO");
        let result = self
            .call(Execute {
                sql: sql.to_owned(),
                parameters,
            })
            .await;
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
        (rows.rows, rows.more) = self.call(Fetch(rows.cursor)).await?;
        Ok(())
    }

    /// Prepares a statement without running it.
    pub async fn describe(&mut self, sql: &str) -> Result<Description, Error> {
        self.call(Describe(sql.to_owned())).await
    }

    /// Rolls an open transaction back, and leaves the session [failed](Status::Failed).
    pub async fn abort(&mut self) {
        if self.status == Status::Open {
            let _ = self.execute("ROLLBACK", Vec::new()).await;
            self.status = Status::Failed;
        }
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
                let response = self
                    .forward(
                        &node,
                        &Request::Changed {
                            database,
                            version,
                            timeout,
                        },
                        2 * MAX_WAIT,
                    )
                    .await;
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
            return Err(Error::new(
                "25P02",
                "the transaction was rolled back; end it with ROLLBACK",
            ));
        }
        let (procedure, deadline) = (Arc::new(procedure), Instant::now() + ROUTE_TIMEOUT);
        let mut lock = procedure.writes();
        loop {
            let options = self.options(lock)?;
            let link = match self.read_only_link() {
                // The result is stored in this connection, which a change of the database would replace.
                Some(link) if P::NAME == Fetch::NAME => Ok(link),
                _ => self.link().await,
            };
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
                        procedure: rpc::procedure_name(P::NAME, procedure.sql()),
                        input: rpc::encode(&*procedure)?,
                    };
                    let may_commit = if options.in_transaction {
                        procedure.commits()
                    } else {
                        lock && options.may_write
                    };
                    let reply = self.call_remote(&node, &call, options, may_commit).await;
                    reply.and_then(|output| rpc::decode(&output).map(Some))
                }
                Err(error) => Reply {
                    in_transaction: false,
                    ..Reply::refused(error, options)
                },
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
                result = self
                    .call(Execute {
                        sql,
                        parameters: Vec::new(),
                    })
                    .await
                    .map(drop);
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

    async fn link(&mut self) -> Result<Link, Error> {
        let (databases, link) = (self.shared.databases.clone(), self.shared.link.lock().clone());
        let route = match link {
            Some(Link::Local(backend, _))
                if backend
                    .primary
                    .as_ref()
                    .is_some_and(|primary| primary.stopped.is_cancelled()) =>
            {
                return self.relink().await;
            }
            // A write to a primary that failed while the session was idle would have an unknown outcome.
            Some(Link::Remote(node, session))
                if self.contacted.elapsed() > 3 * WATCH_INTERVAL
                    || !databases.is_writer(&self.name, self.shared.database, &node) =>
            {
                // The primary drops the connections of idle remote sessions.
                self.reconnected |= self.contacted.elapsed() > 3 * WATCH_INTERVAL;
                match databases.route(&self.name, self.shared.database, None).await {
                    Ok(Route::Remote(primary)) if primary == node => return Ok(Link::Remote(node, session)),
                    Err(error) if error.is("53100") => return self.relink().await,
                    route => route?,
                }
            }
            Some(Link::Local(backend, _))
                if backend.primary.is_none() && !self.fixed && self.status == Status::Idle =>
            {
                return self.relink().await;
            }
            Some(link) => return Ok(link),
            None => return self.relink().await,
        };
        self.attach(route)
    }

    /// If no node has the disk space to become the primary, the session is read-only.
    async fn relink(&mut self) -> Result<Link, Error> {
        let databases = self.shared.databases.clone();
        let id = self.shared.database;
        // Routing would replay the journal for each request. The worker retries the recovery instead.
        if databases.is_waiting_for_space(&self.name, id)
            && let Some(head) = databases.read_only_head(&self.name, id).await?
        {
            return Ok(self.attach_read_only(head));
        }
        let error = match databases.route(&self.name, id, None).await {
            Err(error) if error.is("53100") => error,
            route => return self.attach(route?),
        };
        let head = databases.read_only_head(&self.name, id).await?.ok_or(error)?;
        Ok(self.attach_read_only(head))
    }

    fn read_only_link(&self) -> Option<Link> {
        self.read_only_version?;
        self.shared.link.lock().clone()
    }

    fn attach_read_only(&mut self, head: Head) -> Link {
        // A new connection would lose the session's pragmas and unfinished results.
        let existing = self.shared.link.lock().clone();
        if let Some(link) = existing.filter(|_| self.read_only_version == Some(head.version)) {
            return link;
        }
        self.unlink();
        self.read_only_version = Some(head.version);
        let link = Link::Local(Backend::new(&self.shared.databases, None, head, None, false), 0);
        *self.shared.link.lock() = Some(link.clone());
        link
    }

    fn attach(&mut self, route: Route) -> Result<Link, Error> {
        self.unlink();
        let databases = &self.shared.databases;
        let session = u64::from_le_bytes(databases.host.context().rng.bytes());
        let link = match route {
            Route::Local(primary) => Link::Local(Primary::backend(&primary, session, false)?, session),
            Route::Remote(node) => Link::Remote(node, session),
        };
        *self.shared.link.lock() = Some(link.clone());
        Ok(link)
    }

    fn unlink(&mut self) {
        self.read_only_version = None;
        self.reconnected = true;
        let (databases, database) = (self.shared.databases.clone(), self.shared.database);
        let link = self.shared.link.lock().take_if(|_| !self.fixed);
        match link {
            Some(Link::Local(backend, session)) => {
                backend.primary.iter().for_each(|primary| primary.close(session))
            }
            Some(Link::Remote(node, session)) => {
                let close = async move {
                    drop(
                        databases
                            .request(&node, &Request::Close { database, session }, MAX_WAIT)
                            .await,
                    )
                };
                self.shared
                    .databases
                    .host
                    .tasks()
                    .spawn(TaskKind::Connection, "database-close", close);
            }
            None => {}
        }
    }

    /// Waits for a response for as long as `node` is the primary.
    async fn forward(
        &mut self,
        node: &NodeId,
        request: &Request,
        timeout: Duration,
    ) -> Result<Response, Error> {
        let (databases, id) = (&self.shared.databases, self.shared.database);
        let watch = async {
            loop {
                tokio::time::sleep(WATCH_INTERVAL).await;
                let role = databases.ping(node, id).await;
                if !matches!(role, Some(Role::Primary | Role::Changing)) {
                    match databases
                        .route(&self.name, id, role.is_none().then(|| node.clone()))
                        .await
                    {
                        Ok(Route::Remote(primary)) if primary == *node => {}
                        Ok(_) => return Error::unavailable("the database's primary has changed"),
                        Err(error) => return error,
                    }
                }
            }
        };
        let response = tokio::select! {
            biased;
            response = databases.request(node, request, timeout) => response?,
            error = watch => return Err(error),
        };
        self.contacted = Instant::now();
        Ok(response)
    }

    fn call_remote<'a>(
        &'a mut self,
        node: &'a NodeId,
        call: &'a Request,
        options: Options,
        may_commit: bool,
    ) -> BoxFuture<'a, Reply<bytes::Bytes>> {
        Box::pin(async move {
            let error = match self.forward(node, call, options.timeout + COMMIT_TIMEOUT).await {
                Ok(Response::Called(reply)) => return reply,
                Err(error) if may_commit => Error::unknown_outcome(error),
                _ => Error::new(
                    "40001",
                    format!("the primary of database {} has changed", self.name),
                ),
            };
            Reply {
                moved: true,
                ..Reply::refused(error, options)
            }
        })
    }
}

/// Limits each request's wait for the write lock. With zero, only [`Session::set_timeout`] applies.
pub fn set_lock_timeout(session: &mut Session, timeout: Duration) {
    session.lock_timeout = (!timeout.is_zero()).then_some(timeout);
}

/// Declares that the next requests read only Redis strings, and look each up with
/// [`memtable_entry`](crate::internal::memtable_entry) first.
pub fn set_reads_memtable(session: &mut Session, reads_memtable: bool) {
    session.reads_memtable = reads_memtable;
}

/// Commits Redis strings through the memtable, if this node is the primary and that is possible now. Returns false if
/// the caller must write them with a procedure. `on_commit` works like [`Context::on_commit`](crate::Context::on_commit).
pub async fn put_strings(
    session: &mut Session,
    entries: &[Entry],
    on_commit: impl FnOnce(u64),
) -> Result<bool, Error> {
    let primary = session.shared.databases.primary(session.shared.database);
    let Some(primary) = primary.filter(|_| session.status == Status::Idle) else {
        return Ok(false);
    };
    session.authorize(true)?;
    let Some(end) = primary.append_strings(entries, on_commit).await else {
        return Ok(false);
    };
    primary.databases.monitor.requests.inc();
    primary.confirm(end, true).await.map(|()| true)
}

impl Drop for Session {
    fn drop(&mut self) {
        self.fixed = false;
        self.unlink();
    }
}
