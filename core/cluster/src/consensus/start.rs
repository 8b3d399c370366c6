//! Opens the WAL and starts Raft.

use super::status::is_stalled;
use super::{Consensus, checkpoint, forwarder, stall};
use crate::awake::Awake;
use crate::coalesce::Coalesced;
use crate::error::{ClusterError, raft_error};
use crate::integrity::Quarantine;
use crate::lifecycle::TaskScope;
use crate::machine::{MachineThread, read_marker};
use crate::network::Link;
use crate::options::ClusterOptions;
use crate::proposer::{Proposer, QUEUE};
use crate::recover;
use crate::sealing::SEALING_FEATURE;
use crate::store::LogStore;
use crate::types::{FOUNDER, TypeConfig};
use crate::wal::{Wal, WalOptions};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Config, Raft, SnapshotPolicy};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use stead_log::Machine;
use stead_placement::votes;
use stead_placement::votes::ELECTION_MS;
use stead_runtime::{Opaque, TaskKind, blocking, free_bytes};
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Size of the cache of recent entries.
const RECENT_BYTES: usize = 4 * 1024 * 1024;
/// Minimum and maximum segment size. Small disks get small segments.
const SEGMENT_BYTES: (u64, u64) = (1024 * 1024, 16 * 1024 * 1024);
/// Timeout for the election and for WAL replay.
pub(crate) const START_WAIT: Duration = Duration::from_secs(30);
/// Poll interval for a full disk, and the number of consecutive polls that fails the start.
const START_TICK: Duration = Duration::from_millis(200);
const START_FULL_TICKS: u32 = 15;

fn config() -> Result<Arc<Config>, ClusterError> {
    let config = Config {
        cluster_name: "stead".into(),
        // The election timeout bounds failover time, but must exceed a slow disk's fsync.
        heartbeat_interval: votes::HEARTBEAT_MS,
        election_timeout_min: ELECTION_MS.0,
        election_timeout_max: ELECTION_MS.1,
        // Checkpoints decide when there is a snapshot, and the log is purged right behind it.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 0,
        purge_batch_size: 1,
        // A restarted leader may have lost unsynced entries of its term, so it begins a new one.
        enable_leader_restore: Some(false),
        ..Config::default()
    };
    config.validate().map(Arc::new).map_err(raft_error)
}

/// Opens the WAL, and starts the state machine and Raft.
pub(crate) async fn open(
    options: &ClusterOptions,
    machine: Box<dyn Machine>,
    purged_events: Arc<AtomicU64>,
) -> Result<Arc<Consensus>, ClusterError> {
    if let Some(quarantine) = Quarantine::read(&options.dir) {
        return Err(ClusterError::Refused(quarantine.to_string()));
    }
    let marker = machine.applied();
    let durable = read_marker(&marker)
        .map_err(|why| ClusterError::Diverged(format!("the applied marker is not readable: {why}")))?;
    let wal = open_wal(options, durable.as_ref().map(|(id, _)| *id)).await?;
    let (purged, _) = wal.bounds();
    if purged.is_some_and(|purged| durable.as_ref().is_none_or(|(id, _)| id.index < purged.index)) {
        wal.stop().await;
        return Err(ClusterError::Diverged(format!(
            "the write-ahead log starts after entry {}, but the state machine has only {}: log/ or state/ \
             is older than raft/. Restore a matching set of these directories",
            purged.map_or(0, |id| id.index),
            durable.map_or_else(|| "nothing".into(), |(id, _)| format!("entries up to {}", id.index)),
        )));
    }
    if let Err(error) = recover::recover(options, &wal).await {
        wal.stop().await;
        return Err(error);
    }
    let machine = MachineThread::start(machine, purged_events, durable, &options.tasks)
        .map_err(ClusterError::io("cannot start the state machine thread"))?;
    let started = begin(options, &wal, &machine).await;
    if started.is_err() {
        wal.stop().await;
        machine.stop().await;
    }
    started
}

/// Starts Raft and its background tasks.
pub(crate) async fn begin(
    options: &ClusterOptions,
    wal: &Wal,
    machine: &MachineThread,
) -> Result<Arc<Consensus>, ClusterError> {
    let link = Link::default();
    // This replays the committed entries.
    let begun = Raft::new(options.number, config()?, link.clone(), LogStore(wal.clone()), machine.clone());
    let raft = unless_full(wal, machine, begun).await?.map_err(raft_error)?;
    enable_sealing(&link, &raft, options);

    let member = options.peers.as_ref().is_some_and(|peer_options| peer_options.member);
    let tasks = TaskScope::new(options.tasks.clone());
    let no_vote_until = member.then(|| delay_elections(&raft, &tasks));
    let (queue, proposals) = mpsc::channel(QUEUE);
    let stalled = {
        let (wal, machine) = (wal.metrics.clone(), machine.stalled.clone());
        move || wal.stalled.load(Ordering::SeqCst) || machine.load(Ordering::SeqCst)
    };
    let proposer = Proposer { raft: raft.clone(), queue: proposals, stalled: Box::new(stalled) };
    tasks.spawn(TaskKind::Core, "proposer", proposer.run());
    let (forward_queue, to_forward) = mpsc::channel(forwarder::QUEUE);
    let consensus = Arc::new(Consensus {
        raft: Opaque::new(raft),
        machine: machine.clone(),
        wal: wal.clone(),
        space: options.space.clone(),
        queue,
        forward_queue,
        barriers: Coalesced::default(),
        dir: options.dir.clone(),
        mirror: options.mirror.clone(),
        run_id: options.rng.below(u64::MAX),
        rng: options.rng.clone(),

        node: options.node.clone(),
        number: options.number,
        tasks: tasks.clone(),
        link,
        peer_options: options.peers.clone(),
        gossip: Default::default(),
        leases: OnceLock::new(),
        checkpoints: Default::default(),
        stop: Default::default(),
        no_vote_until,
        awake: Awake::new(options.clock.clone()),
    });
    let forwarding = forwarder::run(Arc::downgrade(&consensus), to_forward);
    tasks.spawn(TaskKind::Core, "carrier", forwarding);
    tasks.spawn(
        TaskKind::Core,
        "checkpoints",
        checkpoint::policy(Arc::downgrade(&consensus), options.clone()),
    );
    let monitor = stall::monitor(Arc::downgrade(&consensus));
    tasks.spawn(TaskKind::Core, "disk-stalls", monitor);
    Ok(consensus)
}

/// Seals blocks for witnesses whenever all members report that they can open them.
fn enable_sealing(link: &Link, raft: &Raft<TypeConfig, MachineThread>, options: &ClusterOptions) {
    let key = options.peers.as_ref().and_then(|peer_options| peer_options.sealing_key);
    let metrics = raft.metrics();

    link.set_sealing(Box::new(move || {
        let config = metrics.borrow_watched().membership_config.clone();
        let is_supported =
            config.membership().nodes().all(|(_, member)| member.features.contains(SEALING_FEATURE));
        key.filter(|_| is_supported)
    }));
}

/// A restarted voter has forgotten the leader lease that it granted. Reads rely on that lease, so the voter takes no
/// part in elections until it has expired.
fn delay_elections(raft: &Raft<TypeConfig, MachineThread>, tasks: &TaskScope) -> Instant {
    raft.runtime_config().elect(false);
    let until = Instant::now() + Duration::from_millis(ELECTION_MS.1);
    let raft = raft.clone();
    tasks.spawn(TaskKind::Core, "promise", async move {
        tokio::time::sleep_until(until).await;
        raft.runtime_config().elect(true);
    });
    until
}

pub(crate) async fn open_wal(
    options: &ClusterOptions,
    durable: Option<crate::types::LogId>,
) -> Result<Wal, ClusterError> {
    let (smallest, largest) = SEGMENT_BYTES;
    let room = options.dir.parent().and_then(|parent| free_bytes(parent).ok()).unwrap_or(u64::MAX);
    let wal = WalOptions {
        dir: options.dir.clone(),
        mirror: options.mirror.clone(),
        segment_bytes: (room / 64).next_multiple_of(4096).clamp(smallest, largest),
        recent_bytes: RECENT_BYTES,
        durable,
        member: options.peers.as_ref().is_some_and(|peer_options| peer_options.member),
        tasks: options.tasks.clone(),
        clock: options.clock.clone(),
    };
    blocking(move || {
        let wal = Wal::open(wal)?;
        // A restart forgets a purge that removed no file, but new members must still start from a snapshot.
        if durable.is_some() && matches!(wal.bounds(), (None, Some(_))) {
            let purged = wal.purge(crate::types::log_id(0, 0));
            purged.map_err(ClusterError::io("cannot purge the write-ahead log"))?;
        }
        Ok(wal)
    })
    .await
}

/// Runs a startup step, but fails if the disk stays full.
async fn unless_full<T>(
    wal: &Wal,
    machine: &MachineThread,
    step: impl Future<Output = T>,
) -> Result<T, ClusterError> {
    tokio::pin!(step);
    let mut full = 0;
    loop {
        tokio::select! {
            done = &mut step => return Ok(done),
            () = tokio::time::sleep(START_TICK) => {}
        }
        let stalled = is_stalled(wal, machine);
        full = if stalled { full + 1 } else { 0 };
        if full > START_FULL_TICKS {
            return Err(ClusterError::Full);
        }
    }
}

/// Elects this node and waits until committed entries are applied.
async fn elect(raft: &Raft<TypeConfig, MachineThread>, options: &ClusterOptions) -> Result<(), ClusterError> {
    if raft.is_initialized().await.map_err(raft_error)? {
        raft.trigger().elect(false).await.map_err(raft_error)?;
    } else {
        raft.initialize(BTreeMap::from([(FOUNDER, options.member())])).await.map_err(raft_error)?;
    }
    let wait = raft.wait(Some(START_WAIT));
    wait.metrics(|m| m.current_leader == Some(options.number), "this node is the leader")
        .await
        .map_err(raft_error)?;
    if let Err(late) = raft.wait_for_recovery(Some(START_WAIT)).await {
        let broken = raft.metrics().borrow_watched().running_state.clone();
        broken.map_err(raft_error)?;
        tracing::warn!(%late, "earlier writes are still being applied");
    }
    Ok(())
}

impl Consensus {
    /// Elects this node, which is the only member.
    pub(crate) async fn elect_self(&self, options: &ClusterOptions) -> Result<(), ClusterError> {
        unless_full(&self.wal, &self.machine, elect(&self.raft, options)).await?
    }
}
