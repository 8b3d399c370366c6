//! [`RaftLog`], the public facade over consensus, replication and membership.
//!
//! The components return boxed futures, so that calling crates do not compile them again.

mod consensus;
#[cfg(test)]
mod lifecycle_tests;
mod membership;
#[cfg(test)]
mod promise_tests;
#[cfg(test)]
mod release_tests;
mod replication;
mod start;

pub use start::{StartHooks, start};

use crate::consensus::Consensus;
use crate::error::ClusterError;
use crate::membership::Membership;
use crate::mesh::{GuestHandler, Relay};
use crate::replication::Replication;
use crate::ticket::Ticket;
use async_trait::async_trait;
use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use std::sync::Arc;
use stead_log::{Append, Appended, Log, LogError, MachineError, Renewal};

/// A log that is replicated with Raft. Call [`RaftLog::stop`] before dropping it.
pub struct RaftLog {
    pub(crate) consensus: Arc<Consensus>,
    pub(crate) replication: Arc<Replication>,
    pub(crate) membership: Arc<Membership>,
}

impl RaftLog {
    fn new(consensus: Arc<Consensus>) -> Arc<Self> {
        let replication = Replication::new(consensus.clone());
        let membership = Membership::new(consensus.clone(), replication.clone());
        Arc::new(Self { consensus, replication, membership })
    }

    /// Opens the mesh if necessary, and returns a join ticket with this node's key and addresses.
    pub async fn ticket(self: &Arc<Self>) -> Result<Ticket, ClusterError> {
        self.open_mesh().await?;
        Ok(Ticket { node: self.consensus.node.clone(), addresses: self.consensus.mesh()?.addresses() })
    }

    /// Opens the mesh if necessary and accepts guests on it. Returns what a guest needs to connect.
    pub async fn serve_guests(
        self: &Arc<Self>,
        handler: GuestHandler,
    ) -> Result<(Ticket, Option<Relay>), ClusterError> {
        let (ticket, mesh) = (self.ticket().await?, self.consensus.mesh()?);
        mesh.serve_guests(handler);
        Ok((ticket, mesh.relay()))
    }

    /// Opens the mesh if necessary, which makes this node discoverable on the local network.
    ///
    /// # Errors
    /// If the mesh cannot be opened.
    pub async fn announce(self: &Arc<Self>) -> Result<(), ClusterError> {
        self.open_mesh().await
    }

    /// Writes a checkpoint, stops all tasks and threads, and drops all callbacks. Later appends fail with `Unavailable`.
    /// The UDP port and the WAL files are closed when the last handle is dropped.
    ///
    /// # Errors
    /// If the checkpoint or the shutdown fails. Acknowledged writes are durable in either case.
    pub async fn stop(&self) -> Result<(), ClusterError> {
        self.shut_down(true).await
    }

    fn shut_down(&self, checkpoint: bool) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(async move {
            if !self.consensus.begin_stop() {
                return Ok(());
            }
            self.membership.withdraw();
            let saved = if checkpoint { self.consensus.final_checkpoint().await } else { Ok(()) };
            let stopped = self.consensus.shut_down().await;
            self.membership.release();
            self.replication.release();
            saved.and(stopped)
        })
    }
}

#[async_trait]
impl Log for RaftLog {
    async fn append(&self, append: Append) -> Result<Appended, LogError> {
        self.consensus.append(append).await
    }

    async fn checkpoint(&self) -> Result<(), LogError> {
        self.consensus.make_checkpoint().await.map_err(|error| match error {
            MachineError::Full => LogError::Full,
            other => LogError::Unavailable(other.to_string()),
        })
    }

    fn is_leader(&self) -> bool {
        self.consensus.is_leader()
    }

    fn term(&self) -> Option<u64> {
        if self.consensus.link.is_muted() {
            return None;
        }
        let metrics = self.consensus.raft.metrics();
        let metrics = metrics.borrow_watched();
        (metrics.current_leader == Some(self.consensus.number)).then_some(metrics.current_term)
    }

    async fn renew(&self, renewal: Renewal) -> Result<bool, LogError> {
        self.consensus.renew_at_leader(renewal).await
    }

    async fn caught_up(&self) -> Result<(), LogError> {
        self.consensus.read_barrier().await
    }
}
