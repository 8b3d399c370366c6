//! The thread that owns the machine, and the machine as openraft's state machine.

use crate::io_timer::IoTimer;
use crate::members::DriverState;
use crate::types::{Entry, LogId, Payload, StoredMembership, TypeConfig, term};
use async_trait::async_trait;
use bytes::Bytes;
use futures::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use openraft::type_config::alias::{SnapshotMetaOf, SnapshotOf};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use stead_event::{NodeId, Position, Tenant};
use stead_log::archive::Record;
use stead_log::{Committed, Machine, MachineError, Marker, StatePages};
use stead_runtime::{TaskKind, Tasks, blocking};
use tokio::sync::{oneshot, watch};

#[cfg(test)]
mod tests;
mod views;

pub(crate) use views::ViewExport;

/// Limits on the entries and, approximately, the bytes of one call to the state machine.
const CHUNK_ENTRIES: usize = 64;
const CHUNK_BYTES: usize = 8 * 1024 * 1024;
/// Retry interval on a full disk.
const FULL_RETRY: Duration = Duration::from_millis(200);

type Work = Vec<(Entry, Option<ApplyResponder<TypeConfig>>)>;

enum Job {
    Apply(Work, oneshot::Sender<io::Result<()>>),
    Checkpoint(oneshot::Sender<Result<Marker, MachineError>>),
    Heads(oneshot::Sender<Vec<(Tenant, Position)>>),
    Adopt(SnapshotInstall, oneshot::Sender<io::Result<()>>),
    Export(oneshot::Sender<(Progress, Heads, ViewExport)>),
    Stage(StatePages, oneshot::Sender<Result<(), MachineError>>),
    Stop,
}

type Heads = Vec<(Tenant, Position)>;

/// The next lines of another node's log, why there are none, or that those were all.
type Lines = io::Result<Option<(Tenant, Vec<Bytes>)>>;

/// Lines that come in from another node, and the marker that goes with them.
struct SnapshotInstall {
    lines: Receiver<Lines>,
    applied: LogId,
    membership: StoredMembership,
}

/// A snapshot: the head of each tenant's log, and the node that serves the lines. That node is `None` for a local
/// snapshot.
#[derive(Clone, Debug, Default)]
pub(crate) struct SnapshotContent {
    pub from: Option<NodeId>,
    pub views: ViewExport,
    pub heads: Vec<(Tenant, Position)>,
}

/// Brings lines from other nodes: those of a tenant after a position.
#[async_trait]
pub(crate) trait LineSource: Send + Sync + 'static {
    /// Fetches blocks before the lines that refer to them. With `has_views`, repair may be left to fetch the data blocks.
    async fn prepare(&self, from: &NodeId, has_views: bool) -> io::Result<()>;

    /// A page of the views in the snapshot that `from` is offering.
    async fn views(&self, _from: &NodeId, _page: u64) -> io::Result<Bytes> {
        Err(io::ErrorKind::Unsupported.into())
    }

    async fn lines(&self, from: &NodeId, tenant: &Tenant, after: Position) -> io::Result<Vec<Bytes>>;
}

/// The applied and the durable state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    pub applied: Option<LogId>,
    /// Number of events in all logs at `applied`, including the purged ones.
    pub events: u64,
    pub membership: StoredMembership,
    pub durable: Option<(LogId, StoredMembership)>,
    /// The durable head of each tenant's log.
    pub heads: Vec<(Tenant, Position)>,
}

/// The lines received during a snapshot install, and their total. Both are zero until the blocks have arrived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct InstallProgress {
    pub lines: u64,
    pub of: u64,
}

/// A handle on the machine's thread; cheap to clone.
#[derive(Clone)]
pub(crate) struct MachineThread {
    jobs: Sender<Job>,
    pub progress: Arc<Mutex<Progress>>,
    /// Whether the state machine is retrying because the disk is full.
    pub stalled: Arc<AtomicBool>,
    /// Times applies and checkpoints. A snapshot install may take hours, so it is not timed.
    pub timer: IoTimer,
    stopping: Arc<AtomicBool>,
    ended: watch::Receiver<bool>,
    /// Index after the last applied entry.
    pub applied: watch::Receiver<u64>,
    /// The progress of the current snapshot install.
    pub install_progress: Arc<Mutex<Option<InstallProgress>>>,
    source: Arc<OnceLock<Arc<dyn LineSource>>>,
}

/// Decodes the last applied entry and the membership from a marker. `None` before the first entry.
pub(crate) fn read_marker(marker: &Marker) -> Result<Option<(LogId, StoredMembership)>, String> {
    if marker.driver.is_empty() {
        return Ok(None);
    }
    DriverState::decode(&marker.driver).map(Some)
}

fn marker(applied: &LogId, membership: &StoredMembership) -> Marker {
    // Raft counts from zero, a marker from one: zero is "before the first".
    Marker { index: applied.index + 1, driver: DriverState::new(applied, membership).encode().into() }
}

fn event_count(heads: &[(Tenant, Position)], purged: &AtomicU64) -> u64 {
    heads.iter().map(|(_, position)| position).sum::<u64>() + purged.load(Ordering::SeqCst)
}

fn gone() -> io::Error {
    io::Error::other("the state machine thread has stopped")
}

impl MachineThread {
    /// Starts the thread. `durable` is the decoded marker.
    pub fn start(
        machine: Box<dyn Machine>,
        purged_events: Arc<AtomicU64>,
        durable: Option<(LogId, StoredMembership)>,
        tasks: &Tasks,
    ) -> io::Result<Self> {
        let (jobs, inbox) = channel();
        let (ending, ended) = watch::channel(false);
        let (telling, applied) = watch::channel(durable.as_ref().map_or(0, |(id, _)| id.index + 1));
        let heads = machine.heads();
        let progress = Arc::new(Mutex::new(Progress {
            events: event_count(&heads, &purged_events),
            heads,
            applied: durable.as_ref().map(|(id, _)| *id),
            membership: durable.as_ref().map(|(_, membership)| membership.clone()).unwrap_or_default(),
            durable,
        }));
        let (stalled, stopping) = (Arc::<AtomicBool>::default(), Arc::<AtomicBool>::default());
        let timer = IoTimer::default();
        let mut worker = Worker {
            timer: timer.clone(),
            machine,
            purged_events,
            progress: progress.clone(),
            stalled: stalled.clone(),
            stopping: stopping.clone(),
            telling,
        };
        tasks.thread(TaskKind::Core, "machine", move || {
            worker.run(&inbox);
            drop(worker); // its files are closed before anybody hears that it ended
            ending.send_replace(true);
        })?;
        Ok(Self {
            jobs,
            progress,
            stalled,
            timer,
            stopping,
            ended,
            applied,
            install_progress: Arc::default(),
            source: Arc::default(),
        })
    }

    /// Sets the source of other nodes' log lines. Call it once.
    pub fn set_source(&self, source: Arc<dyn LineSource>) {
        let _ = self.source.set(source);
    }

    /// Returns when the entry is applied, or the machine has stopped.
    pub async fn wait_applied(&self, index: u64) {
        // An error means that the thread has exited. The next request reports it.
        let _ = self.applied.clone().wait_for(|next| *next > index).await;
    }

    /// Whether another node's log is taken over now.
    pub fn installing_snapshot(&self) -> bool {
        self.install_progress.lock().is_some()
    }

    /// Installs the snapshot that `content.from` serves.
    async fn adopt(
        &self,
        applied: LogId,
        membership: StoredMembership,
        content: &SnapshotContent,
    ) -> io::Result<()> {
        *self.install_progress.lock() = Some(InstallProgress::default());
        let taken = self.take_over(applied, membership, content).await;
        *self.install_progress.lock() = None;
        taken
    }

    async fn take_over(
        &self,
        applied: LogId,
        membership: StoredMembership,
        content: &SnapshotContent,
    ) -> io::Result<()> {
        let lost = || io::Error::other("the snapshot has no source node");
        let from = content.from.clone().ok_or_else(lost)?;
        let source = self.source.get().cloned().ok_or_else(lost)?;

        let own: BTreeMap<Tenant, Position> = {
            let (send, heads) = oneshot::channel();
            self.jobs.send(Job::Heads(send)).map_err(|_| gone())?;
            heads.await.map_err(|_| gone())?.into_iter().collect()
        };
        let mut has_views = false;
        if own.values().all(|position| *position == 0) {
            match self.stage_views(&*source, &from).await.inspect(|()| has_views = true) {
                Ok(()) => tracing::info!("received a snapshot of the views"),
                Err(error) => tracing::info!(%error, "no view snapshot is available; folding the log"),
            }
        }
        source.prepare(&from, has_views).await?;
        let (feed, lines) = sync_channel(2);
        let (done, taken) = oneshot::channel();
        let takeover = SnapshotInstall { lines, applied, membership };
        self.jobs.send(Job::Adopt(takeover, done)).map_err(|_| gone())?;
        let wanted: Vec<(Tenant, Position, Position)> = content
            .heads
            .iter()
            .map(|(tenant, to)| (tenant.clone(), own.get(tenant).copied().unwrap_or(0), *to))
            .collect();
        let fetched = fetch(source, from, wanted, feed, &self.install_progress).await;
        let taken = taken.await.unwrap_or_else(|_| Err(gone()));
        // The taker knows why, also where it took no more.
        taken.and(fetched)
    }

    async fn apply(&self, work: Work) -> io::Result<()> {
        let (done, applied) = oneshot::channel();
        self.jobs.send(Job::Apply(work, done)).map_err(|_| gone())?;
        applied.await.unwrap_or_else(|_| Err(gone()))
    }

    /// Makes everything applied so far durable.
    pub async fn checkpoint(&self) -> Result<Marker, MachineError> {
        let (done, made) = oneshot::channel();
        let lost = || MachineError::Io { what: "cannot write a checkpoint".into(), source: gone() };
        self.jobs.send(Job::Checkpoint(done)).map_err(|_| lost())?;
        made.await.unwrap_or_else(|_| Err(lost()))
    }

    /// Stops waiting for space on a full disk.
    pub fn stop_waiting_for_space(&self) {
        self.stopping.store(true, Ordering::SeqCst);
    }

    /// Ends the thread and drops the machine; returns when that is done.
    pub async fn stop(&self) {
        self.stop_waiting_for_space();
        // An error means that the thread is gone already.
        let _ = self.jobs.send(Job::Stop);
        let _ = self.ended.clone().wait_for(|ended| *ended).await;
    }
}

/// Fetches lines until every log has reached its target. An error is passed to the installer, which aborts the whole
/// install and reports it to the caller.
async fn fetch(
    source: Arc<dyn LineSource>,
    from: NodeId,
    mut wanted: Vec<(Tenant, Position, Position)>,
    feed: SyncSender<Lines>,
    install_progress: &Mutex<Option<InstallProgress>>,
) -> io::Result<()> {
    let of = wanted.iter().map(|(_, at, to)| to.saturating_sub(*at)).sum();
    *install_progress.lock() = Some(InstallProgress { lines: 0, of });
    // The system log comes first, because its last checkpoint says where the others start.
    let system = Tenant::system();
    wanted.sort_by_key(|(tenant, ..)| *tenant != system);
    let mut checkpoint: Option<Record> = None;
    for (tenant, mut at, to) in wanted {
        let archived = checkpoint.as_ref().map_or(0, |record| record.span(&tenant).archived.seq);
        if let Some(install_progress) = install_progress.lock().as_mut() {
            install_progress.of = install_progress.of.saturating_sub(archived.saturating_sub(at));
        }
        at = at.max(archived);
        while at < to {
            let lines = source.lines(&from, &tenant, at).await;
            let lines = lines.and_then(|mut lines| {
                lines.truncate(usize::try_from(to - at).unwrap_or(usize::MAX));
                if lines.is_empty() {
                    return Err(io::Error::other(format!("{from} has no line of {tenant} after {at}")));
                }
                Ok(lines)
            });
            if tenant == system
                && let Ok(lines) = &lines
            {
                checkpoint = lines.iter().rev().find_map(|line| Record::of_line(line)).or(checkpoint);
            }
            let taken = lines.as_ref().ok().map(|lines| lines.len() as u64);
            let item = lines.map(|lines| Some((tenant.clone(), lines)));
            let feed = feed.clone();
            // The taker folds slower than lines come: off the async threads.
            blocking(move || feed.send(item)).await.map_err(|_| gone())?;
            // Why there are none, the taker was told.
            let Some(taken) = taken else { return Ok(()) };
            at += taken;
            if let Some(install_progress) = install_progress.lock().as_mut() {
                install_progress.lines += taken;
            }
        }
    }
    // Said, because this may end before, with the process, and half a log must not count as all of it.
    blocking(move || feed.send(Ok(None))).await.map_err(|_| gone())
}

struct Worker {
    timer: IoTimer,
    telling: watch::Sender<u64>,
    machine: Box<dyn Machine>,
    purged_events: Arc<AtomicU64>,
    progress: Arc<Mutex<Progress>>,
    stalled: Arc<AtomicBool>,
    stopping: Arc<AtomicBool>,
}

impl Worker {
    fn run(&mut self, inbox: &Receiver<Job>) {
        while let Ok(job) = inbox.recv() {
            // Send errors are ignored, because the caller may have stopped waiting.
            match job {
                Job::Apply(work, done) => drop(done.send(self.apply(work))),
                Job::Checkpoint(done) => drop(done.send(self.checkpoint())),
                Job::Heads(done) => drop(done.send(self.machine.heads())),
                Job::Adopt(takeover, done) => drop(done.send(self.adopt(takeover))),
                Job::Export(done) => {
                    let (progress, views) =
                        (self.progress.lock().clone(), ViewExport::new(self.machine.export()));
                    drop(done.send((progress, self.machine.heads(), views)));
                }
                Job::Stage(pages, done) => drop(done.send(self.machine.stage(pages))),
                Job::Stop => return,
            }
        }
    }

    fn apply(&mut self, work: Work) -> io::Result<()> {
        let (entries, responders): (Vec<_>, Vec<_>) = work.into_iter().unzip();
        let mut told = false;
        loop {
            // Each attempt is timed separately, because a full disk still responds.
            let _operation = self.timer.start();
            let (committed, applied, membership) = self.committed(&entries)?;
            let result = self.machine.apply(committed);
            if matches!(result, Err(MachineError::Full)) && !self.stopping.load(Ordering::SeqCst) {
                if !told {
                    tracing::warn!("the disk is full; waiting for free space to apply entries");
                    told = true;
                }
                self.stalled.store(true, Ordering::SeqCst);
                std::thread::sleep(FULL_RETRY);
                continue;
            }
            self.stalled.store(false, Ordering::SeqCst);
            let outcomes = result.map_err(io::Error::other)?;
            if outcomes.len() != responders.len() {
                return Err(io::Error::other("the state machine did not return a result for every entry"));
            }
            let events = event_count(&self.machine.heads(), &self.purged_events);
            {
                let mut progress = self.progress.lock();
                progress.events = events;
                progress.applied = applied.or(progress.applied);
                progress.membership = membership;
            }
            if let Some(applied) = &applied {
                self.telling.send_replace(applied.index + 1);
            }
            for (outcomes, responder) in outcomes.into_iter().zip(responders) {
                if let Some(responder) = responder {
                    responder.send(outcomes);
                }
            }
            return Ok(());
        }
    }

    fn committed(&self, entries: &[Entry]) -> io::Result<(Vec<Committed>, Option<LogId>, StoredMembership)> {
        let mut membership = self.progress.lock().membership.clone();
        let mut committed = Vec::with_capacity(entries.len());
        for entry in entries {
            let appends = match &entry.payload {
                Payload::Blank => Vec::new(),
                Payload::Membership(changed) => {
                    membership = StoredMembership::new(Some(entry.log_id), changed.clone());
                    Vec::new()
                }
                Payload::Normal(batch) => batch.take().map_err(|why| {
                    io::Error::other(format!("cannot decode Raft entry {}: {why}", entry.log_id.index))
                })?,
            };
            committed.push(Committed {
                marker: marker(&entry.log_id, &membership),
                term: term(&entry.log_id),
                appends,
            });
        }
        Ok((committed, entries.last().map(|entry| entry.log_id), membership))
    }

    fn checkpoint(&mut self) -> Result<Marker, MachineError> {
        let _operation = self.timer.start();
        let made = self.machine.checkpoint()?;
        let durable = read_marker(&made).map_err(MachineError::Damaged)?;
        let heads = self.machine.heads();
        let mut progress = self.progress.lock();
        progress.durable = durable;
        progress.heads = heads;
        drop(progress);
        Ok(made)
    }

    fn adopt(&mut self, takeover: SnapshotInstall) -> io::Result<()> {
        let SnapshotInstall { lines, applied, membership } = takeover;
        let own = self.progress.lock().applied.map_or(0, |id| id.index + 1);
        if applied.index < own {
            return Err(io::Error::other("the snapshot is older than the applied state"));
        }
        let mut next = || {
            let ended = |_| Err(io::Error::other("the transfer ended early"));
            let lines = lines.recv().unwrap_or_else(ended);
            lines
                .map_err(|source| MachineError::Io { what: "cannot fetch another node's log".into(), source })
        };
        let marker = marker(&applied, &membership);
        self.machine.install_snapshot(&mut next, marker).map_err(io::Error::other)?;
        let heads = self.machine.heads();
        let index = applied.index + 1;
        {
            let mut progress = self.progress.lock();
            progress.applied = Some(applied);
            progress.events = event_count(&heads, &self.purged_events);
            progress.membership = membership.clone();
            progress.durable = Some((applied, membership));
            progress.heads = heads;
        }
        self.telling.send_replace(index);
        Ok(())
    }
}

impl RaftStateMachine<TypeConfig> for MachineThread {
    type SnapshotData = SnapshotContent;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let progress = self.progress.lock();
        Ok((progress.applied, progress.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let (mut chunk, mut bytes) = (Vec::new(), 0);
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            if let Payload::Normal(batch) = &entry.payload {
                bytes += batch.cbor().len();
            }
            chunk.push((entry, responder));
            if chunk.len() >= CHUNK_ENTRIES || bytes >= CHUNK_BYTES {
                bytes = 0;
                MachineThread::apply(self, std::mem::take(&mut chunk)).await?;
            }
        }
        if chunk.is_empty() { Ok(()) } else { MachineThread::apply(self, chunk).await }
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        Some(SnapshotBuilder { machine: self.clone(), checkpoint: force })
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder { machine: self.clone(), checkpoint: true }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<TypeConfig>,
        content: Self::SnapshotData,
    ) -> Result<(), io::Error> {
        let applied = meta.last_log_id.ok_or_else(|| io::Error::other("the snapshot is empty"))?;
        tracing::info!(entry = applied.index, "installing a snapshot");
        self.adopt(applied, meta.last_membership.clone(), &content).await
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<TypeConfig, SnapshotContent>>, io::Error> {
        // At startup, before there are peers, Raft asks how far it may purge. Later it asks only in order to send.
        match self.durable() {
            Some(_) if self.source.get().is_some() => self.export().await.map(Some),
            durable => Ok(durable),
        }
    }
}

impl MachineThread {
    /// The durable state as a snapshot; nothing before the first checkpoint.
    fn durable(&self) -> Option<SnapshotOf<TypeConfig, SnapshotContent>> {
        let progress = self.progress.lock();
        let (applied, membership) = progress.durable.clone()?;
        let meta = SnapshotMetaOf::<TypeConfig> { last_log_id: Some(applied), last_membership: membership };
        let heads = progress.heads.clone();
        let snapshot = SnapshotContent { heads, ..SnapshotContent::default() };
        Some(Snapshot { meta, snapshot })
    }
}

/// A snapshot is what the machine holds durably; its manifest is the machine's marker.
pub(crate) struct SnapshotBuilder {
    machine: MachineThread,
    /// Whether to make a checkpoint first; else the last one is taken.
    checkpoint: bool,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotContent;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf<TypeConfig, SnapshotContent>, io::Error> {
        if self.checkpoint {
            self.machine.checkpoint().await.map_err(io::Error::other)?;
        }
        Ok(self
            .machine
            .durable()
            .unwrap_or_else(|| Snapshot { meta: Default::default(), snapshot: SnapshotContent::default() }))
    }
}
