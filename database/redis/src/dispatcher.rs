//! The sessions that a node's connections share for one database. They turn queued jobs into batches.

use crate::batch::{BATCH_BYTES, Batch, Job, Outcome, Request, Sweep};
use crate::limit::Usage;
use crate::metrics::Labels;
use crate::primary::PrimaryState;
use crate::{Metrics, Server, Settings, memtable, numbered};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;
use stead_database::{Databases, Error, Procedure, Session};
use stead_module::Host;
use stead_module::auth::{Caller, Identity};
use stead_runtime::TaskKind;
use tokio::sync::{Notify, mpsc, oneshot, watch};

/// Sessions for each of the two queues. While one waits for its commit or its peer, another runs the next batch.
const SESSIONS: usize = 2;
/// Writes wait this long for the running batch. Larger batches share more work, and a commit empties the page cache
/// of every other session.
const MAX_GATHER: Duration = Duration::from_millis(2);
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);
/// A dispatcher stops after this many sweeps without a connection.
const IDLE_SWEEPS: u32 = 30;
/// Keeps a script within the default time limit of its batch.
const MAX_SCRIPT_TIMEOUT: Duration = Duration::from_secs(20);

/// By database id.
pub type Dispatchers = Arc<Mutex<HashMap<u64, Weak<Dispatcher>>>>;
/// An access key and a client address.
type Origin = (String, Option<IpAddr>);
type Responder = oneshot::Sender<Result<Outcome, Error>>;
/// Each connection queues at most one job, which bounds the queue.
type Queue = mpsc::UnboundedSender<(Job, Responder)>;

pub struct Dispatcher {
    reads: Queue,
    writes: Queue,
    changes: watch::Sender<()>,
    watched: Notify,
    /// Authorization depends on the access key and the address. Connections that have both in common share a session
    /// for it, because a node has far fewer sessions than connections.
    authorizers: Mutex<HashMap<Origin, Weak<Session>>>,
}

impl Dispatcher {
    /// The dispatcher of the session's database.
    pub fn get(server: &Server, session: &Session, tenant: String) -> Arc<Self> {
        let mut dispatchers = server.dispatchers.lock();
        if let Some(dispatcher) = dispatchers.get(&session.id()).and_then(Weak::upgrade) {
            return dispatcher;
        }
        let link = || Link {
            host: server.host.clone(),
            databases: session.databases().clone(),
            name: session.database().to_owned(),
            id: session.id(),
            session: None,
        };
        let settings = server.host.settings::<Settings>().unwrap_or_default();
        let script_timeout = Duration::from_millis(settings.script_timeout_ms).min(MAX_SCRIPT_TIMEOUT);
        let queue = |gather| {
            let (queue, jobs) = mpsc::unbounded_channel();
            let workers = Arc::new(Workers {
                jobs: tokio::sync::Mutex::new(jobs),
                idle: watch::Sender::new((0..SESSIONS).map(|_| link()).collect()),
                gather,
                script_timeout,
                metrics: server.metrics.clone(),
            });
            for _ in 0..SESSIONS {
                // A worker outlives the shutdown signal, so that connections can finish their commands.
                let tasks = server.host.tasks();
                tasks.spawn(TaskKind::Connection, "redis-batches", workers.clone().run());
            }
            queue
        };
        let dispatcher = Arc::new(Self {
            reads: queue(None),
            writes: queue(Some(MAX_GATHER)),
            changes: watch::Sender::new(()),
            watched: Notify::new(),
            authorizers: Mutex::default(),
        });
        dispatchers.insert(session.id(), Arc::downgrade(&dispatcher));
        let (this, all, watcher, sweeper) = (dispatcher.clone(), server.dispatchers.clone(), link(), link());
        let (host, metrics) = (server.host.clone(), server.metrics.clone());
        let is_exported = settings.tenant_metrics || tenant == "main";
        let labels = is_exported.then(|| [("tenant", tenant), ("database", session.database().to_owned())]);
        server.host.spawn("redis-expiry", async move {
            tokio::select! {
                () = this.announce_changes(watcher) => {}
                () = this.sweep_until_idle(&host, sweeper, all, &metrics, labels.as_ref()) => {}
            }
            if let Some(labels) = &labels {
                metrics.set_usage(labels, &Usage::default());
            }
        });
        dispatcher
    }

    /// Exchanges a connection's session for a shared one with the same rights.
    pub fn share(&self, client: Origin, session: Session) -> Arc<Session> {
        let rights = |session: &Session| [false, true].map(|write| session.authorize(write).is_ok());
        let mut authorizers = self.authorizers.lock();
        authorizers.retain(|_, shared| shared.strong_count() > 0);
        let slot = authorizers.entry(client).or_default();
        let shared = slot.upgrade().filter(|shared| rights(shared) == rights(&session));
        let shared = shared.unwrap_or_else(|| Arc::new(session));
        *slot = Arc::downgrade(&shared);
        shared
    }

    /// Queues a job that the caller has authorized. It runs even if the result is dropped.
    pub fn submit(&self, job: Job) -> impl Future<Output = Result<Outcome, Error>> + use<> {
        let (responder, response) = oneshot::channel();
        _ = if job.writes { &self.writes } else { &self.reads }.send((job, responder));
        async {
            let stopped = |_| Err(Error::new("08007", "the worker has stopped"));
            response.await.unwrap_or_else(stopped)
        }
    }

    /// Fires after each commit, and sometimes without one.
    pub fn changes(&self) -> watch::Receiver<()> {
        let changes = self.changes.subscribe();
        self.watched.notify_one();
        changes
    }

    async fn announce_changes(&self, mut link: Link) {
        loop {
            if self.changes.is_closed() {
                self.watched.notified().await;
            }
            // The empty batch reads the version. Announcing after it covers every earlier commit.
            let read = link.run(Vec::new(), Duration::ZERO).await;
            self.changes.send_replace(());
            let waited = match link.session.as_mut().filter(|_| read.is_ok()) {
                Some(session) => session.changed(session.version(), Duration::MAX).await.is_ok(),
                None => false,
            };
            if !waited {
                tokio::time::sleep(SWEEP_INTERVAL).await;
            }
        }
    }

    async fn sweep_until_idle(
        self: &Arc<Self>,
        host: &Host,
        mut link: Link,
        dispatchers: Dispatchers,
        metrics: &Metrics,
        labels: Option<&Labels>,
    ) {
        let mut idle = 0;
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            let retention_ms = host.context().retention_now().as_micros() / 1000;
            let database = link.id;
            loop {
                let sweep = Sweep { retention_ms, database };
                match link.call(sweep).await {
                    Ok(true) => {}
                    Ok(false) => break,
                    // The database was deleted.
                    Err(error) if error.is("3D000") => break,
                    Err(error) => {
                        tracing::warn!(
                            database = link.name,
                            error.sqlstate,
                            "cannot expire Redis keys; will retry"
                        );
                        break;
                    }
                }
            }
            let job = Job { requests: vec![Usage::request()], ..Job::default() };
            let outcomes = link.run(vec![job], Duration::ZERO).await.unwrap_or_default();
            if let Some(reply) = outcomes.first().and_then(|outcome| outcome.replies.first())
                && let Some(labels) = labels
            {
                metrics.set_usage(labels, &Usage::from_reply(reply));
            }
            PrimaryState::drop_idle(host.context().clock.instant());
            // The lock keeps a new connection from finding a dispatcher that is about to stop.
            let mut dispatchers = dispatchers.lock();
            idle = if Arc::strong_count(self) == 1 { idle + 1 } else { 0 };
            if idle == IDLE_SWEEPS {
                dispatchers.remove(&link.id);
                return;
            }
        }
    }
}

/// The module's own identity.
pub fn unrestricted() -> Caller {
    Caller::new(Identity::local("redis"), Default::default())
}

/// An unrestricted session, opened on first use.
struct Link {
    host: Host,
    databases: Arc<Databases>,
    name: String,
    id: u64,
    session: Option<Session>,
}

impl Link {
    async fn run(&mut self, jobs: Vec<Job>, script_timeout: Duration) -> Result<Vec<Outcome>, Error> {
        let database = self.id;
        let host = self.host.clone();
        let session = self.session().await?;
        if let Some(outcomes) = memtable::write(&host, session, &jobs).await? {
            return Ok(outcomes);
        }
        session.set_reads_memtable(memtable::only_gets(&jobs));
        let number = numbered::number(session.database());
        session.call(Batch { jobs, script_timeout, database, number }).await
    }

    async fn call<P: Procedure>(&mut self, procedure: P) -> Result<P::Output, Error> {
        let session = self.session().await?;
        session.set_reads_memtable(false);
        session.call(procedure).await
    }

    async fn session(&mut self) -> Result<&mut Session, Error> {
        if self.session.is_none() {
            let session = self.databases.connect(unrestricted(), &self.name).await?;
            // The connections were not authorized for a later database of the same name.
            self.session = Some(session).filter(|session| session.id() == self.id);
        }
        let deleted = || Error::new("3D000", format!("database {:?} was deleted", self.name));
        self.session.as_mut().ok_or_else(deleted)
    }
}

/// The state that the workers of one queue share.
struct Workers {
    jobs: tokio::sync::Mutex<mpsc::UnboundedReceiver<(Job, Responder)>>,
    /// The last one was used last, so its page cache is current.
    idle: watch::Sender<Vec<Link>>,
    /// How long a batch waits for the running one.
    gather: Option<Duration>,
    script_timeout: Duration,
    metrics: Metrics,
}

impl Workers {
    async fn run(self: Arc<Self>) {
        loop {
            let (mut batch, mut size) = (Vec::new(), 0);
            let mut queue = self.jobs.lock().await;
            let mut next = queue.recv().await;
            if let Some(gather) = self.gather {
                let mut idle = self.idle.subscribe();
                let all_idle = async { idle.wait_for(|idle| idle.len() == SESSIONS).await.is_ok() };
                _ = tokio::time::timeout(gather, all_idle).await;
            }
            while let Some((job, responder)) = next {
                size += job.requests.iter().map(Request::size).sum::<usize>();
                batch.push((job, responder));
                next = if size < BATCH_BYTES { queue.try_recv().ok() } else { None };
            }
            let mut link = None;
            self.idle.send_modify(|idle| link = idle.pop());
            drop(queue);
            let Some(mut link) = link.filter(|_| !batch.is_empty()) else {
                return;
            };
            let (alone, together) = batch.into_iter().partition::<Vec<_>, _>(|(job, _)| job.alone);
            for batch in [together].into_iter().chain(alone.into_iter().map(|job| vec![job])) {
                self.execute(&mut link, batch).await;
            }
            self.idle.send_modify(|idle| idle.push(link));
        }
    }

    async fn execute(&self, link: &mut Link, batch: Vec<(Job, Responder)>) {
        if batch.is_empty() {
            return;
        }
        let (jobs, responders): (_, Vec<_>) = batch.into_iter().unzip();
        self.metrics.batches.inc();
        match link.run(jobs, self.script_timeout).await {
            Ok(outcomes) => {
                for (outcome, responder) in outcomes.into_iter().zip(responders) {
                    _ = responder.send(Ok(outcome));
                }
            }
            Err(error) => {
                self.metrics.unknown_outcomes.inc_by(error.is("08007").into());
                responders.into_iter().for_each(|responder| _ = responder.send(Err(error.clone())));
            }
        }
    }
}
