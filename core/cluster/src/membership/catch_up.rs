//! Waits at startup until this member has caught up with the leader.

use super::Membership;
use super::connections::CONNECT_STEP;
use crate::consensus::{REMOVED, TICK};
use crate::error::ClusterError;
use crate::machine::InstallProgress;
use crate::mesh::{Reply, Request};
use futures::future::join_all;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// Timeout of the request to leave the cluster.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(20);
/// A new member's start fails after this long without progress. The approving member gives up earlier, so the error
/// can say whether it has undone the join.
const JOIN_STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// A new member logs the cause after this long without progress.
const JOIN_STALL_NOTICE: Duration = Duration::from_secs(15);

impl Membership {
    /// Waits until a member that has never had the log has caught up, for as long as there is progress.
    ///
    /// # Errors
    /// [`ClusterError::JoinStalled`] if progress ends. Also if Raft fails or a stop is requested.
    pub(crate) async fn finish_join(&self) -> Result<(), ClusterError> {
        let mut progressed_at = Instant::now();
        let mut logged_at = Instant::now();
        let mut applied = self.consensus.status().applied;
        // The target is fixed, so that concurrent writes cannot delay startup forever.
        let mut target = None;

        loop {
            self.check_running()?;
            if target.is_none() && self.consensus.leader_name().is_some() {
                target = self.consensus.barrier_index().await.ok();
            }

            let previous = std::mem::replace(&mut applied, self.consensus.status().applied);
            if target.is_some() && applied >= target {
                return Ok(());
            }
            if applied != previous || self.consensus.machine.installing_snapshot() {
                progressed_at = Instant::now();
            }
            if progressed_at.elapsed() >= JOIN_STALL_TIMEOUT {
                return Err(self.join_stall());
            }

            if logged_at.elapsed() >= JOIN_STALL_NOTICE {
                logged_at = Instant::now();
                if !self.log_install_progress() && progressed_at.elapsed() >= JOIN_STALL_NOTICE {
                    tracing::warn!("{}; still waiting", self.join_stall());
                }
            }
            tokio::time::sleep(TICK).await;
        }
    }

    /// The error for a join that makes no progress.
    fn join_stall(&self) -> ClusterError {
        const RESUME: &str = "then start this node again. If `stead node list` on a member does not show it, empty its data directory first";

        let connections = self.connections();
        let refusers = self.consensus.link.get().map(|mesh| mesh.refusers()).unwrap_or_default();
        let unreachable = connections.unreachable.iter().map(|peer| self.consensus.display_name(peer));
        let unreachable = Vec::from_iter(unreachable).join(", ");

        let (cause, remedy) = if self.consensus.is_stalled() {
            ("the disk is full".to_owned(), "free some space")
        } else if connections.connected.is_empty() {
            let remedy = "check that the members run, and that this node can reach their mesh port (UDP 7305 by default)";
            ("no member is reachable".to_owned(), remedy)
        } else if connections.connected.is_subset(&refusers) {
            let remedy = "fix the cause that `stead approve` reported";
            ("the members no longer list this node".to_owned(), remedy)
        } else if !unreachable.is_empty() {
            (
                format!("no leader sends the log, and these members are unreachable: {unreachable}"),
                CONNECT_STEP,
            )
        } else {
            ("no leader sends the log".to_owned(), "run `stead doctor` on a member")
        };
        ClusterError::JoinStalled { cause, next: format!("{remedy}; {RESUME}") }
    }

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
            if !self.log_install_progress() && applied == before {
                self.warn_not_ready("catching up with the cluster");
                return Ok(());
            }
            before = applied;
        }
    }

    /// Undoes this node's join if a member runs an outdated release. Only a member can probe the others.
    ///
    /// # Errors
    /// [`ClusterError::Outdated`] if there is such a member.
    pub(crate) async fn leave_outdated_cluster(&self) -> Result<(), ClusterError> {
        let consensus = &self.consensus;
        let checks = consensus.others().into_iter().map(|peer| async move {
            if let Err(error) = consensus.verify(&peer, false).await {
                tracing::debug!(%peer, %error, "cannot verify a peer");
            }
        });
        join_all(checks).await;
        let Some((_, reason)) = consensus.outdated_peers().into_iter().next() else {
            return Ok(());
        };

        // The cluster would otherwise assign replicas to a member that never stores them. Only the leader complies.
        let request = Request::Remove(consensus.node.clone());
        let replies = consensus.request_all(&request, LEAVE_TIMEOUT).await;
        let has_left = replies.iter().any(|(_, reply)| matches!(reply, Ok(Reply::Done)));

        let outcome = match has_left {
            true => "This node has left the cluster again".to_owned(),
            false => format!("Run `stead node remove {}` on a member", consensus.node.short()),
        };
        Err(ClusterError::Outdated(format!(
            "{reason}. {outcome}; delete its data directory before it joins again"
        )))
    }

    /// Logs why the node starts without having caught up.
    fn warn_not_ready(&self, why: &str) {
        let outdated = self.consensus.outdated_peers();
        let why = match outdated.first() {
            _ if self.consensus.is_removed() => REMOVED,
            Some((_, reason)) => reason.as_str(),
            None => why,
        };
        tracing::warn!("{why}");
    }

    /// Fails if a stop was requested or Raft has failed.
    fn check_running(&self) -> Result<(), ClusterError> {
        if self.consensus.stop.requested.load(Ordering::SeqCst) {
            return Err(ClusterError::Stopped);
        }
        self.consensus.failed().map_or(Ok(()), |why| Err(ClusterError::Raft(why)))
    }

    /// Logs snapshot progress. Returns whether an install is running.
    fn log_install_progress(&self) -> bool {
        let Some(InstallProgress { lines, of }) = *self.consensus.machine.install_progress.lock() else {
            return false;
        };
        let had = self.replication.progress.now();
        let copies = format!("{} of {}", had.fetched, had.fetched + had.missing);
        let lines = format!("{lines} of {of}");
        tracing::info!(copies, lines, "snapshot transfer in progress");
        true
    }
}
