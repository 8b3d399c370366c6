//! Stop requests and shutdown. This crate never exits the process; it calls the stop handler.

use super::Consensus;
use crate::error::{ClusterError, raft_error};
use crate::lifecycle::Hook;
use crate::mesh::{Reply, Request};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Timeout for the final checkpoint, and for the Raft shutdown.
const STOP_WAIT: Duration = Duration::from_secs(60);
/// How long a node keeps serving the peers that are still stopping their modules.
const PEER_STOP_WAIT: Duration = Duration::from_secs(20);
const PEER_STOP_POLL: Duration = Duration::from_millis(50);

#[derive(Default)]
pub(crate) struct StopState {
    pub(super) handler: Hook<Box<dyn Fn() + Send + Sync>>,
    /// A stop was requested before the handler was set.
    pub requested: AtomicBool,
    stopping: AtomicBool,
    /// The other members are stopping too.
    is_cluster_wide: AtomicBool,
    modules_stopped: AtomicBool,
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

    pub(crate) fn request_cluster_stop(&self) {
        self.stop.is_cluster_wide.store(true, Ordering::SeqCst);
        self.request_stop();
    }

    pub(crate) fn is_cluster_stopping(&self) -> bool {
        self.stop.is_cluster_wide.load(Ordering::SeqCst)
    }

    pub(crate) fn has_stopped_modules(&self) -> bool {
        self.stop.modules_stopped.load(Ordering::SeqCst)
    }

    pub(crate) async fn wait_for_stopping_peers(&self) {
        self.stop.modules_stopped.store(true, Ordering::SeqCst);
        if !self.is_cluster_stopping() {
            return;
        }

        let wait = async {
            let mut busy = self.others();
            while !busy.is_empty() {
                // Nobody waits for a peer that is offline, or whose release lacks the request.
                let replies = self.request_each(&busy, &Request::ModulesStopped).await;
                let running =
                    replies.into_iter().filter(|(_, reply)| matches!(reply, Reply::ModulesStopped(false)));
                busy = running.map(|(node, _)| node).collect();
                tokio::time::sleep(PEER_STOP_POLL).await;
            }
        };
        if tokio::time::timeout(PEER_STOP_WAIT, wait).await.is_err() {
            tracing::warn!("stopping although other members have not stopped their modules yet");
        }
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
