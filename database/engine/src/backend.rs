//! The part of a session that lives with the data. It schedules the session's requests and enforces their time limits.

use crate::cursors::Unfetched;
use crate::engine::{Control, Engine, Work};
use crate::primary::{Head, Primary};
use crate::queue::{Job, Queue, WRITERS};
use crate::replay::ReadLog;
use crate::reservation::{Ending, Reservation};
use crate::view::View;
use crate::{Context, Databases, Error, Procedure};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use stead_module::auth::Caller;
use stead_runtime::blocking_detached;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

const MAX_BACKENDS: usize = 1024;
/// The idle timeout of a transaction whose write lock others are waiting for.
const CONTENDED_IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Frees the backend of a session whose node has failed. A live session loses only its temporary state.
const REMOTE_IDLE_TIMEOUT: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Options {
    /// Increases with each request of the session, so that none runs twice.
    pub number: u64,
    pub may_write: bool,
    /// Take the write lock first. Without it, a request outside a transaction changes nothing.
    pub lock: bool,
    /// Whether the session expects to be in a transaction.
    pub in_transaction: bool,
    pub timeout: Duration,
    /// A further limit on the wait for the write lock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_timeout: Option<Duration>,
    /// The request looks its keys up in the memtable, and so needs no merge. It applies only on the session's node.
    #[serde(skip)]
    pub reads_memtable: bool,
}

impl Options {
    fn lock_wait(self) -> Duration {
        self.lock_timeout.unwrap_or(self.timeout).min(self.timeout)
    }
}

#[derive(Serialize, Deserialize)]
pub struct Reply<T> {
    /// `Ok(None)` asks the session to repeat the request with the write lock.
    pub result: Result<Option<T>, Error>,
    pub in_transaction: bool,
    pub version: u64,
    /// The node is no longer the primary. Unless the result is SQLSTATE 08007, the request changed nothing.
    pub moved: bool,
}

impl<T> Reply<T> {
    /// For a request that did not start.
    pub fn refused(error: Error, options: Options) -> Self {
        Self {
            moved: error.is("40001"),
            result: Err(error),
            in_transaction: options.in_transaction,
            version: 0,
        }
    }

    /// Converts the output, if there is one.
    pub fn and_then<U>(self, convert: impl FnOnce(T) -> Result<Option<U>, Error>) -> Reply<U> {
        Reply {
            result: self.result.and_then(|output| output.map_or(Ok(None), convert)),
            in_transaction: self.in_transaction,
            version: self.version,
            moved: self.moved,
        }
    }
}

struct Activity {
    number: u64,
    /// `None` while a request runs.
    idle_since: Option<Instant>,
    in_transaction: bool,
    has_lock: bool,
    /// The transaction was rolled back for being idle.
    expired: bool,
}

pub struct Backend {
    pub primary: Option<Arc<Primary>>,
    engine: Arc<Mutex<Engine>>,
    control: Arc<Control>,
    reads: Arc<Queue>,
    read_log: Arc<ReadLog>,
    reservation: Reservation,
    activity: Mutex<Activity>,
    idle_timeout: Duration,
    remote: bool,
}

/// Marks the backend idle when a request ends, even if it was abandoned.
struct Running<'a>(&'a Backend);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.control.cancel();
        self.0.activity.lock().idle_since = Some(Instant::now());
    }
}

impl Backend {
    /// Without a primary, the backend reads `head`, or the `system` database as a caller.
    pub fn new(
        databases: &Arc<Databases>,
        primary: Option<Arc<Primary>>,
        head: Head,
        system: Option<Caller>,
        remote: bool,
    ) -> Arc<Self> {
        let (view, control) =
            (View::new(databases.storage.clone(), primary.clone(), head), Arc::<Control>::default());
        Arc::new(Self {
            primary,
            engine: Arc::new(Mutex::new(Engine::new(databases.clone(), view, control.clone(), system))),
            control,
            reads: databases.reads.clone(),
            read_log: Arc::default(),
            reservation: Reservation::default(),
            activity: Mutex::new(Activity {
                number: 0,
                idle_since: Some(Instant::now()),
                in_transaction: false,
                has_lock: false,
                expired: false,
            }),
            idle_timeout: Duration::from_secs(databases.settings.idle_transaction_timeout_secs),
            remote,
        })
    }

    pub fn cancel(&self) {
        self.control.cancel();
    }

    /// Returns `None` while a request runs.
    pub fn take_unfetched(&self) -> Option<Unfetched> {
        Some(self.engine.try_lock()?.take_unfetched())
    }

    /// Rolls back a transaction that has been idle for too long. Returns false if the backend itself has expired.
    pub fn expire(&self, contended: bool) -> bool {
        let mut activity = self.activity.lock();
        let Some(idle) = activity.idle_since.map(|since| since.elapsed()) else {
            return true;
        };
        let blocks_others = contended && activity.has_lock && idle >= CONTENDED_IDLE_TIMEOUT;
        if activity.in_transaction
            && (blocks_others || idle >= self.idle_timeout)
            && let Some(mut engine) = self.engine.try_lock()
        {
            engine.reset();
            self.read_log.clear();
            (activity.in_transaction, activity.has_lock, activity.expired) = (false, false, true);
        }
        !self.remote || idle < REMOTE_IDLE_TIMEOUT
    }

    /// Returns whether the session already holds the write lock.
    fn begin(&self, options: Options) -> Result<bool, Error> {
        let mut activity = self.activity.lock();
        if options.number <= activity.number || activity.idle_since.is_none() {
            return Err(Error::unknown_outcome("the request was delivered twice"));
        }
        activity.number = options.number;
        if options.in_transaction != activity.in_transaction {
            return Err(match std::mem::take(&mut activity.expired) {
                true => {
                    Error::new("25P03", "the transaction was rolled back because it was idle for too long")
                }
                false => Error::new(
                    "40001",
                    "the transaction was rolled back because the database's primary has changed",
                ),
            });
        }
        activity.idle_since = None;
        Ok(activity.has_lock)
    }

    /// `finish` converts the output before the commit, so that its failure changes nothing.
    pub async fn call<P: Procedure, T: Send + 'static>(
        self: Arc<Self>,
        procedure: Arc<P>,
        options: Options,
        finish: fn(P::Output) -> Result<T, Error>,
    ) -> Reply<T> {
        let output = Arc::new(Mutex::new(None));
        let (slot, read_log, request) = (output.clone(), self.read_log.clone(), procedure.clone());
        let work = move |db: &Context<'_>| {
            let result = request.run(db);
            read_log.observe(db, options, &request, &result);
            *slot.lock() = Some(finish(result?)?);
            Ok(())
        };
        let sql = procedure.sql().unwrap_or_default();
        let reply = self.run(options, sql, P::ATOMIC, Box::new(work)).await;
        reply.and_then(|()| Ok(output.lock().take()))
    }

    fn set_transaction(&self, in_transaction: bool, has_lock: bool) {
        let mut activity = self.activity.lock();
        (activity.in_transaction, activity.has_lock) = (in_transaction, has_lock);
    }

    /// Lets the first query of a transaction wait for the write lock. Fails only if the request is cancelled.
    async fn reserve(&self, options: Options, sql: &str, cancelled: &CancellationToken) -> Result<(), Error> {
        let may_reserve = options.in_transaction && options.may_write && !options.lock;
        let Some(primary) = self.primary.as_ref().filter(|_| may_reserve) else {
            return Ok(());
        };
        tokio::select! {
            biased;
            () = self.reservation.acquire(primary, sql, options.lock_wait()) => Ok(()),
            () = primary.stopped.cancelled() => Ok(()),
            () = cancelled.cancelled() => self.control.check_limits(),
        }
    }

    /// Starts or ends the reservation after a request. `reserved` tells whether the request used its lock.
    fn update_reservation(&self, options: Options, sql: &str, reply: &Reply<()>, reserved: bool) {
        let Some(primary) = &self.primary else { return };
        let has_lock = self.activity.lock().has_lock;
        let ending = match &reply.result {
            Err(error) if error.is("40001") => Ending::Conflict,
            _ if has_lock => Ending::Wrote { reserved },
            _ if !reply.in_transaction => Ending::ReadOnly,
            _ if options.in_transaction => return,
            _ => return self.reservation.begin(sql),
        };
        self.reservation.end(&primary.scores, ending);
    }

    fn run<'a>(
        &'a self,
        options: Options,
        sql: &'a str,
        atomic: bool,
        mut work: Box<Work>,
    ) -> BoxFuture<'a, Reply<()>> {
        Box::pin(async move {
            let has_lock = match self.begin(options) {
                Ok(has_lock) => has_lock,
                Err(error) => {
                    return Reply { in_transaction: false, ..Reply::refused(error, options) };
                }
            };
            let _running = Running(self);
            if let Some(primary) = self.primary.as_ref().filter(|_| !options.reads_memtable)
                && let Err(error) = primary.merge().await
            {
                return Reply::refused(error, options);
            }
            if let Some((version, end)) = self.run_inline(options, sql, &mut *work) {
                tokio::task::consume_budget().await;
                let reply = Reply { result: Ok(Some(())), in_transaction: false, version, moved: false };
                return self.confirm(reply, end, false).await;
            }
            let cancelled = self.control.start(options.timeout);
            if let Err(error) = self.reserve(options, sql, &cancelled).await {
                return Reply::refused(error, options);
            }
            let locking = self.primary.as_ref().filter(|_| options.lock && options.may_write && !has_lock);
            // Until the outcome is known, so that an abandoned request expires like an idle transaction.
            self.set_transaction(true, has_lock || locking.is_some());
            let (engine, (sender, mut receiver)) = (self.engine.clone(), oneshot::channel());
            let (read_log, reserved) = (self.read_log.clone(), locking.and_then(|_| self.reservation.take()));
            let was_reserved = reserved.is_some();
            let job: Job = Box::new(move |lock| {
                let mut engine = engine.lock();
                let outcome = read_log.run(&mut engine, lock, options, (atomic, &mut *work));
                let result = (outcome, engine.in_transaction(), engine.lock.is_some());
                drop(engine);
                _ = sender.send(result);
            });
            let result = if has_lock || was_reserved {
                WRITERS.run(move || job(reserved)).await;
                receiver.await
            } else if let Some(primary) = locking {
                let ticket = primary.writes.push(job);
                let wait = tokio::select! {
                    biased;
                    result = &mut receiver => Ok(result),
                    error = ticket.run_writes(primary) => Err(error),
                    () = primary.stopped.cancelled() => Err(primary.moved()),
                    () = cancelled.cancelled() => Err(Error::new("57014", "the statement was cancelled")),
                    () = tokio::time::sleep(options.lock_wait()) => Err(Error::new("55P03", "timed out waiting for another transaction's write lock")),
                };
                match wait {
                    Ok(result) => result,
                    Err(error) if ticket.withdraw().is_some() => {
                        self.set_transaction(options.in_transaction, false);
                        return Reply::refused(error, options);
                    }
                    Err(_) => receiver.await,
                }
            } else {
                let ticket = self.reads.push(job);
                tokio::select! {
                    biased;
                    result = &mut receiver => result,
                    () = ticket.run_read() => receiver.await,
                }
            };
            let Ok((outcome, in_transaction, has_lock)) = result else {
                return Reply::refused(Error::unknown_outcome("the request failed unexpectedly"), options);
            };
            self.set_transaction(in_transaction, has_lock);
            let reply = Reply {
                result: outcome.result.map(|done| done.then_some(())),
                in_transaction,
                version: outcome.seen.0,
                moved: false,
            };
            self.update_reservation(options, sql, &reply, was_reserved);
            if let Some(primary) = locking.filter(|_| outcome.committed) {
                primary.writes.finish_group().await;
            }
            self.confirm(reply, outcome.seen.1, outcome.committed).await
        })
    }

    fn run_inline(&self, options: Options, sql: &str, work: &mut Work) -> Option<(u64, u64)> {
        let primary = self.primary.as_ref();
        let primary = primary.filter(|_| !options.in_transaction && !options.lock && !sql.is_empty())?;
        let seen = self.engine.try_lock()?.run_inline(sql, work)?;
        primary.databases.monitor.inline_requests.inc();
        Some(seen)
    }

    /// Holds a reply back until the records before `end` are durable.
    async fn confirm(&self, mut reply: Reply<()>, end: u64, committed: bool) -> Reply<()> {
        if let Some(primary) = &self.primary {
            primary.databases.monitor.requests.inc();
            if let Err(error) = primary.confirm(end, committed).await {
                reply.moved = true;
                if !reply.result.as_ref().is_err_and(|error| error.is("08007")) {
                    reply.result = Err(error);
                }
            }
        }
        reply
    }
}

impl Drop for Backend {
    fn drop(&mut self) {
        // A running request owns the engine too, and drops it when it ends.
        match self.engine.try_lock() {
            Some(mut engine) => engine.reset(),
            None => {
                let engine = self.engine.clone();
                blocking_detached(move || engine.lock().reset());
            }
        }
    }
}

impl Primary {
    /// The backend of a session. It is created on first use.
    pub fn backend(self: &Arc<Self>, session: u64, remote: bool) -> Result<Arc<Backend>, Error> {
        let mut backends = self.backends.lock();
        if self.stopped.is_cancelled() {
            return Err(self.moved());
        }
        if backends.len() >= MAX_BACKENDS && !backends.contains_key(&session) {
            return Err(Error::new(
                "53300",
                format!("database {} already has {MAX_BACKENDS} sessions", self.name),
            ));
        }
        let create = || Backend::new(&self.databases, Some(self.clone()), Head::default(), None, remote);
        Ok(backends.entry(session).or_insert_with(create).clone())
    }

    pub fn close(&self, session: u64) {
        let backend = self.backends.lock().remove(&session);
        backend.inspect(|backend| backend.cancel());
    }

    /// Returns when the state may differ from `version`, or after the timeout.
    pub async fn changed(&self, version: u64, timeout: Duration) {
        let mut versions = self.versions.subscribe();
        let changed = async { versions.wait_for(|current| *current != version).await.is_ok() };
        let _ = tokio::time::timeout(timeout, self.stopped.run_until_cancelled(changed)).await;
    }
}
