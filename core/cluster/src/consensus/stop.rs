//! Stop requests and shutdown. This crate never exits the process; it calls the stop handler.

use super::Consensus;
use crate::error::{ClusterError, raft_error};
use crate::lifecycle::Hook;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Timeout for the final checkpoint, and for the Raft shutdown.
const STOP_WAIT: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct StopState {
    pub(super) handler: Hook<Box<dyn Fn() + Send + Sync>>,
    /// A stop was requested before the handler was set.
    pub requested: AtomicBool,
    stopping: AtomicBool,
}

fn timed_out(_: tokio::time::error::Elapsed) -> ClusterError {
    ClusterError::Raft("the shutdown timed out".into())
}

impl Consensus {
    pub(crate) fn on_cluster_stop(&self, stop: Box<dyn Fn() + Send + Sync>) {
        self.stop.handler.set(stop);
        self.deliver_stop_request();
    }

    pub(crate) fn request_stop(&self) {
        self.stop.requested.store(true, Ordering::SeqCst);
        self.deliver_stop_request();
    }

    /// Calls the stop handler if a stop is pending. Until a handler is set, the start polls the flag.
    pub(crate) fn deliver_stop_request(&self) {
        if let Some(stop) = self.stop.handler.get()
            && self.stop.requested.swap(false, Ordering::SeqCst)
        {
            stop();
        }
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stop.stopping.load(Ordering::SeqCst)
    }

    /// Stops waiting for disk space.
    pub(crate) fn stop_waiting_for_space(&self) {
        self.machine.stop_waiting_for_space();
        self.wal.stop_waiting_for_space();
    }

    /// Rejects appends from now on. Returns false if the node was already stopping.
    pub(crate) fn begin_stop(&self) -> bool {
        !self.stop.stopping.swap(true, Ordering::SeqCst)
    }

    pub(crate) async fn final_checkpoint(&self) -> Result<(), ClusterError> {
        self.verify_before_stop().await;
        if self.is_stalled() {
            self.stop_waiting_for_space();
        }
        if !self.needs_checkpoint() {
            return Ok(());
        }
        let result = tokio::time::timeout(STOP_WAIT, self.make_checkpoint()).await.map_err(timed_out)?;
        result.map_err(|error| ClusterError::Raft(format!("the shutdown checkpoint failed: {error}")))
    }

    /// Stops Raft, the mesh, all tasks and both storage threads.
    pub(crate) async fn shut_down(&self) -> Result<(), ClusterError> {
        self.stop_waiting_for_space();
        let result = tokio::time::timeout(STOP_WAIT, self.raft.shutdown()).await;
        if let Some(mesh) = self.link.get() {
            mesh.close().await;
        }
        self.tasks.cancel().await;
        self.wal.stop().await;
        self.machine.stop().await;
        self.stop.handler.clear();
        result.map_err(timed_out)?.map_err(raft_error)
    }
}
