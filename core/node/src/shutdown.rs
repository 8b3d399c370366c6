//! Stops a node's components in order. The data directory stays locked until the last write.

use crate::directory::binding::Binding;
use crate::directory::{self, Directory};
use crate::modules::Supervisor;
use crate::{Ambient, CORE, CORE_DRAIN, quarantine};
use std::sync::Arc;
use std::time::Duration;
use stead_block::BlockStore;
use stead_cluster::RaftLog;
use stead_module::{Failure, Registry, codes};
use stead_runtime::{TaskKind, blocking};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

/// The upper limit on a workload's grace period when its node stops.
pub(crate) const WORKLOAD_GRACE: Duration = Duration::from_secs(300);

/// The components that need an orderly stop.
pub(crate) struct Resources {
    pub ambient: Ambient,
    pub modules: Arc<Supervisor>,
    pub registry: Registry,
    pub raft: Arc<RaftLog>,
    pub store: BlockStore,
    pub drain: Duration,
    pub binding: Binding,
    // Last, so that the lock is released after everything else.
    pub directory: Arc<Directory>,
}

/// Stops the resources even if the owner is dropped or a start is cancelled.
pub(crate) struct Guard(Option<Resources>, Handle);

impl Guard {
    pub fn new(resources: Resources) -> Self {
        Self(Some(resources), Handle::current())
    }

    pub async fn stop(mut self) -> Result<(), Failure> {
        let Some(task) = self.begin() else { return Ok(()) };
        task.await.map_err(|error| Failure::new(codes::START, format!("the shutdown failed: {error}")))?
    }

    fn begin(&mut self) -> Option<JoinHandle<Result<(), Failure>>> {
        let resources = self.0.take()?;
        let _runtime = self.1.enter();
        let tasks = resources.ambient.tasks.clone();
        Some(tasks.spawn(TaskKind::Core, "shutdown", resources.stop()))
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.begin();
    }
}

impl Resources {
    async fn stop(mut self) -> Result<(), Failure> {
        let tasks = &self.ambient.tasks;
        self.raft.transfer_leadership().await;
        tasks.shutdown();
        tasks.drain(TaskKind::Listener, self.drain + CORE_DRAIN).await;
        let connections = tasks.drain(TaskKind::Connection, CORE_DRAIN).await;
        if connections > 0 {
            tracing::warn!(connections, "the drain timed out; closing the remaining connections");
        }
        if let Some(tenants) = self.registry.service::<crate::tenants::Tenants>() {
            tenants.stop_all().await;
        }
        self.modules.stop().await;
        tasks.drain(TaskKind::Background, CORE_DRAIN).await;
        self.ambient.cluster_clock.save().await;
        self.raft.wait_for_stopping_peers().await;
        // Leadership may have returned during the drain.
        self.raft.transfer_leadership().await;
        let failed = self.raft.failed();
        let stopped = self.raft.stop().await;
        self.registry.remove(CORE);
        let store = self.store.clone();
        let closed = blocking(move || store.close()).await;
        // A command that found a stale socket would wait for a response.
        let _ = std::fs::remove_file(directory::socket(self.directory.path()));
        let advanced = self.binding.advance(self.directory.mirror(), false);
        let disks = self.ambient.disks.clone();
        blocking(move || disks.stop()).await;
        advanced?;
        if let Some(why) = failed {
            return Err(Failure::new(
                codes::START,
                format!("consensus failed, so writes are unavailable: {why}"),
            ));
        }
        if let Some(reason) = self.raft.quarantine() {
            return Err(quarantine::failure(self.directory.path(), reason));
        }
        stopped.map_err(|e| Failure::new(codes::START, format!("the node did not stop cleanly: {e}")))?;
        closed.map_err(|e| Failure::new(codes::START, format!("the block store did not close cleanly: {e}")))
    }
}
