//! Keeps leadership away from a node whose disk has stalled.
//!
//! A leadership transfer runs in openraft's main task, which may itself be waiting for the disk: to save a vote, to
//! purge the WAL, or for room in the state machine's queue. A stalled leader therefore stops sending Raft requests
//! instead, and the other voters elect a leader as they would after a crash.

use super::Consensus;
use crate::mesh::{MeshError, Reply, Request};
use std::sync::Weak;
use std::time::Duration;
use stead_placement::votes::quorum;

/// The disk is stalled while an operation has been running for this long.
const STALLED_AFTER: Duration = Duration::from_secs(10);
/// Lower than [`STALLED_AFTER`], so that an entry that is slow to apply on every node causes no election.
const SLOW_AFTER: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(500);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Watches the disk until the node stops. It must never wait for the disk or for Raft.
pub(super) async fn monitor(consensus: Weak<Consensus>) {
    let mut was_stalled = false;
    loop {
        tokio::time::sleep(POLL).await;
        let Some(consensus) = consensus.upgrade() else {
            return;
        };
        let stalled = consensus.disk_stall().is_some();
        if stalled != was_stalled {
            was_stalled = stalled;
            consensus.raft.runtime_config().elect(!stalled);
            let data = consensus.dir.parent().unwrap_or(&consensus.dir);
            if stalled {
                tracing::warn!(path = %data.display(), "the disk is stalled");
            } else {
                consensus.link.set_muted(false);
                tracing::info!(path = %data.display(), "the disk responds again");
            }
        }
        if stalled && consensus.is_leader() && consensus.can_be_replaced().await {
            tracing::warn!("giving up leadership because of the stalled disk");
            consensus.link.set_muted(true);
        }
    }
}

impl Consensus {
    /// The age of the oldest running WAL write, apply or checkpoint.
    fn disk_wait(&self) -> Duration {
        let wal = self.wal.metrics.timer.longest();
        wal.max(self.machine.timer.longest())
    }

    /// How long this node has been waiting for its disk, if that is stalled.
    pub(crate) fn disk_stall(&self) -> Option<Duration> {
        let wait = self.disk_wait();
        (wait >= STALLED_AFTER).then_some(wait)
    }

    /// Whether the disk is too slow for this node to offer itself as the next leader.
    pub(crate) fn is_disk_slow(&self) -> bool {
        self.disk_wait() >= SLOW_AFTER
    }

    /// Whether the other voters form a quorum, and one of them is fit to lead. Never true for a sole voter.
    async fn can_be_replaced(&self) -> bool {
        let replies = self.request_all(&Request::HasRoom, PROBE_TIMEOUT).await;
        self.voter_sets().iter().all(|numbers| {
            let voters: Vec<_> = numbers.iter().filter_map(|number| self.name_of(*number)).collect();
            let mut fit: usize = 0;
            let mut unfit: usize = 0;
            for (_, reply) in replies.iter().filter(|(node, _)| voters.contains(node)) {
                match reply {
                    Ok(Reply::Done) => fit += 1,
                    Err(MeshError::Refused { .. }) => unfit += 1,
                    _ => {}
                }
            }
            fit > 0 && fit + unfit >= quorum(numbers.len())
        })
    }
}
