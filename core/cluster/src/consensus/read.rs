//! Linearizable reads and lease renewals.

use super::Consensus;
use super::forward::{LEADER_WAIT, TICK};
use crate::mesh::{Reply, Request};
use openraft::ReadPolicy;
use std::sync::Weak;
use std::time::Duration;
use stead_log::{Leases, LogError, Renewal};
use tokio::time::Instant;

/// Timeout for a quorum to confirm leadership.
const QUORUM: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

impl Consensus {
    /// Waits until all acknowledged writes are applied locally.
    pub(crate) async fn read_barrier(&self) -> Result<(), LogError> {
        if self.alone() {
            return Ok(());
        }
        let index = self.barrier_index().await?;
        self.wait_applied(index).await
    }

    /// Gets the read index from the leader.
    pub(crate) async fn barrier_index(&self) -> Result<u64, LogError> {
        let until = Instant::now() + LEADER_WAIT;
        loop {
            self.leader_by(until).await?;
            // The leader may change while an earlier request is in flight.
            let request = || async {
                match self.leader()? {
                    own if own == self.number => self.read_index().await,
                    leader => self.request_read_index(leader).await,
                }
            };
            let index = self.barriers.get(request).await;
            if let Some(index) = index {
                return Ok(index);
            }
            if Instant::now() >= until {
                return Err(self.no_leader_error());
            }
            tokio::time::sleep(TICK).await;
        }
    }

    /// The index that a read must wait for; `None` unless this node is the leader.
    pub(crate) async fn read_index(&self) -> Option<u64> {
        // Ask a quorum only if the lease expired, or may have expired during a system suspend.
        let leased = self.raft.get_read_log_id(ReadPolicy::LeaseRead).await;
        let read = match leased {
            Ok(read) if self.awake.since_confirmed() => read,
            _ => {
                let slept = self.awake.slept();
                let asked = self.raft.get_read_log_id(ReadPolicy::ReadIndex);
                let read = tokio::time::timeout(QUORUM, asked).await.ok()?.ok()?;
                self.awake.confirm(slept);
                read
            }
        };
        Some(read.0.index())
    }

    async fn request_read_index(&self, leader: u64) -> Option<u64> {
        let (mesh, name) = (self.link.get()?, self.name_of(leader)?);
        tokio::select! {
            asked = mesh.request(&name, &Request::ReadIndex, REQUEST_TIMEOUT) => match asked {
                Ok(Reply::ReadIndex(index)) => index,
                _ => None,
            },
            () = self.deposed(leader) => None,
        }
    }

    pub(crate) fn set_leases(&self, leases: Weak<dyn Leases>) {
        let _ = self.leases.set(leases);
    }

    /// Renews a lock lease. Renewal is idempotent, so it is retried after a leader change.
    pub(crate) async fn renew_at_leader(&self, renewal: Renewal) -> Result<bool, LogError> {
        let until = Instant::now() + LEADER_WAIT;
        loop {
            let leader = self.leader_by(until).await?;
            let renewed = if leader == self.number {
                self.handle_renew(&renewal).await.ok()
            } else {
                self.request_renewal(leader, &renewal).await
            };
            if let Some(held) = renewed {
                return Ok(held);
            }
            if Instant::now() >= until {
                return Err(self.no_leader_error());
            }
            tokio::time::sleep(TICK).await;
        }
    }

    /// Renews a lock lease on the leader.
    pub(crate) async fn handle_renew(&self, renewal: &Renewal) -> Result<bool, LogError> {
        let leases = self.leases.get().and_then(Weak::upgrade);
        let leases =
            leases.ok_or_else(|| LogError::Unavailable("this node is not tracking leases yet".into()))?;
        leases.renew(renewal).await
    }

    async fn request_renewal(&self, leader: u64, renewal: &Renewal) -> Option<bool> {
        let (mesh, name) = (self.link.get()?, self.name_of(leader)?);
        let request = Request::Renew(renewal.clone());
        tokio::select! {
            asked = mesh.request(&name, &request, REQUEST_TIMEOUT) => match asked {
                Ok(Reply::Renewed(held)) => Some(held),
                _ => None,
            },
            () = self.deposed(leader) => None,
        }
    }
}
