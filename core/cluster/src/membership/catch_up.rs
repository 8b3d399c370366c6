//! Waits at startup until this member has caught up with the leader.

use super::Membership;
use crate::consensus::{REMOVED, TICK};
use crate::error::ClusterError;
use crate::machine::InstallProgress;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

impl Membership {
    /// Waits up to `limit` for a leader, then catches up for as long as there is progress. A missing leader is not an
    /// error: a member must start even if its peers are offline.
    ///
    /// # Errors
    /// If Raft fails or a stop is requested.
    pub(crate) async fn catch_up(&self, limit: Duration) -> Result<(), ClusterError> {
        let until = Instant::now() + limit;
        while self.consensus.leader().is_none() {
            self.check_running()?;
            if Instant::now() >= until {
                self.warn_not_ready(
                    "no other member is reachable; writes are unavailable until a leader is elected",
                );
                return Ok(());
            }
            tokio::time::sleep(TICK).await;
        }
        let mut before = self.consensus.status().applied;
        // The target is fixed, so that concurrent writes cannot delay startup forever.
        let mut target = None;
        loop {
            if target.is_none() {
                target = self.consensus.barrier_index().await.ok();
            }
            if let Some(index) = target
                && self.consensus.wait_applied(index).await.is_ok()
            {
                return Ok(());
            }
            self.check_running()?;
            let applied = self.consensus.status().applied;
            // A new member may not have received the membership yet.
            let begins = self.consensus.members().is_empty() && Instant::now() < until;
            if !self.log_install_progress() && applied == before && !begins {
                self.warn_not_ready("catching up with the cluster");
                return Ok(());
            }
            before = applied;
        }
    }

    /// Logs why the node starts without having caught up.
    fn warn_not_ready(&self, why: &str) {
        let why = if self.consensus.is_removed() { REMOVED } else { why };
        tracing::warn!("{why}");
    }

    /// Fails if a stop was requested or Raft has failed.
    fn check_running(&self) -> Result<(), ClusterError> {
        if self.consensus.stop.requested.load(Ordering::SeqCst) {
            return Err(ClusterError::Stopped);
        }
        self.consensus
            .failed()
            .map_or(Ok(()), |why| Err(ClusterError::Raft(why)))
    }

    /// Logs snapshot progress. Returns whether an install is running.
    fn log_install_progress(&self) -> bool {
        let Some(InstallProgress { lines, of }) = *self.consensus.machine.taking.lock() else {
            return false;
        };
        let had = self.replication.progress.now();
        let copies = format!("{} of {}", had.fetched, had.fetched + had.missing);
        let lines = format!("{lines} of {of}");
        tracing::info!(copies, lines, "snapshot transfer in progress");
        true
    }
}
