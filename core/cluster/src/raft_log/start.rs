//! Starts the components and connects them to the mesh.

use super::RaftLog;
use crate::consensus::{self, START_WAIT};
use crate::error::ClusterError;
use crate::options::{ClusterOptions, SnapshotPoll};
use crate::rpc::RpcHandler;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use stead_log::Machine;
use stead_runtime::TaskKind;
use tokio::sync::oneshot;

type Started = Result<Arc<RaftLog>, ClusterError>;

/// The node's part in a start.
pub struct StartHooks {
    /// Also applies to a snapshot that is installed during startup.
    pub poll: SnapshotPoll,
    /// Runs after the WAL has been recovered, and before the node votes or accepts entries. It may block.
    pub opened: Box<dyn FnOnce() + Send + Sync>,
    /// The number of events in the logs that the machine no longer lists.
    pub purged_events: Arc<AtomicU64>,
}

/// Starts consensus on `options.dir`. The first start creates a cluster with one voter.
///
/// On return, a single node is the leader and has applied all acknowledged writes. A member of a larger cluster has
/// caught up, unless it found no leader or made no progress. If this future is dropped, a task in `options.tasks` stops
/// everything that was started, and drops `machine` only after the WAL has stopped.
///
/// # Errors
/// [`ClusterError::Full`] if the disk has no space to replay the WAL. [`ClusterError::Stopped`] if a stop was requested.
/// [`ClusterError::Refused`] if the node is quarantined. [`ClusterError::Outdated`] if it has just joined a cluster of
/// an outdated release. [`ClusterError::JoinStalled`] if it has never had the log and cannot catch up.
/// Other errors if the directory is inaccessible, damaged, or from a newer release.
pub async fn start(
    options: ClusterOptions,
    machine: Box<dyn Machine>,
    hooks: Option<StartHooks>,
) -> Result<Arc<RaftLog>, ClusterError> {
    let (accept, accepted) = oneshot::channel();
    let started = spawn(options, machine, hooks, accepted).await;
    let _ = accept.send(());
    started.map_err(|_| ClusterError::Raft("the startup task failed".into()))?
}

/// Runs the start in a task, which can still clean up after the caller is cancelled.
fn spawn(
    options: ClusterOptions,
    machine: Box<dyn Machine>,
    hooks: Option<StartHooks>,
    mut accepted: oneshot::Receiver<()>,
) -> oneshot::Receiver<Started> {
    let (result, receiver) = oneshot::channel();
    let tasks = options.tasks.clone();
    tasks.spawn(TaskKind::Core, "cluster-start", async move {
        let started = run(options, machine, hooks, &mut accepted).await;
        let log = started.as_ref().ok().cloned();
        drop(result.send(started));
        if let Some(log) = log
            && accepted.await.is_err()
        {
            log.abort_start(false).await;
        }
    });
    receiver
}

async fn run(
    options: ClusterOptions,
    machine: Box<dyn Machine>,
    hooks: Option<StartHooks>,
    cancelled: &mut oneshot::Receiver<()>,
) -> Started {
    let purged_events = hooks.as_ref().map(|hooks| hooks.purged_events.clone());
    let log = RaftLog::new(consensus::open(&options, machine, purged_events.unwrap_or_default()).await?);
    if let Some(hooks) = hooks {
        log.membership.snapshot_poll.set(hooks.poll);
        stead_runtime::blocking(hooks.opened).await;
    }
    let ready = tokio::select! {
        ready = log.wait_until_ready(&options) => ready,
        _ = cancelled => Err(ClusterError::Stopped),
    };
    if let Some(reason) = log.quarantine() {
        // The final checkpoint makes everything that was applied readable offline.
        log.abort_start(true).await;
        return Err(ClusterError::Refused(reason));
    }
    if ready.is_err() {
        log.abort_start(false).await;
    }
    ready.map(|()| log)
}

impl RaftLog {
    async fn abort_start(&self, checkpoint: bool) {
        if let Err(error) = self.shut_down(checkpoint).await {
            tracing::warn!(%error, "cannot stop cleanly after an incomplete start");
        }
    }

    async fn wait_until_ready(&self, options: &ClusterOptions) -> Result<(), ClusterError> {
        if let Some(peers) = options.peers.as_ref().filter(|peers| peers.member) {
            // Raft has not published its membership yet, and the log may arrive as soon as the mesh is open.
            let stored = self.consensus.status();
            let is_joining = stored.applied.is_none() && stored.last_log.is_none();
            self.open_mesh().await?;

            let has_just_joined = peers.endpoint.is_some();
            if has_just_joined {
                self.membership.leave_outdated_cluster().await?;
            }
            if is_joining {
                return self.membership.finish_join().await;
            }
            if !self.consensus.alone() {
                return self.membership.catch_up(START_WAIT).await;
            }
        }
        self.consensus.elect_self(options).await
    }

    /// Opens the mesh and starts serving peers, unless it is already open.
    pub(crate) fn open_mesh(&self) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(async move {
            let consensus = &self.consensus;
            if consensus.link.get().is_some() {
                return Ok(());
            }
            let _guard = self.membership.change_lock.lock().await;
            if consensus.link.get().is_some() {
                return Ok(());
            }
            let options = consensus
                .peer_options
                .as_ref()
                .ok_or_else(|| ClusterError::Refused("this node was started without peer options".into()))?;
            let mesh = consensus.bind_mesh(options).await?;
            if consensus.is_stopping() {
                mesh.close().await;
                return Err(ClusterError::Refused("this node is stopping".into()));
            }
            let handler = Arc::new(RpcHandler::new(Arc::downgrade(&self.membership)));
            consensus.machine.set_source(handler.clone());
            mesh.serve(handler);
            self.replication.start(options);
            self.membership.start(options);
            if options.announce {
                self.membership.introduce(mesh.listens_at()).await;
            }
            Ok(())
        })
    }
}
