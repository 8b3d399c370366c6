//! Chooses voters and transfers leadership. Runs on the leader.

use super::Membership;
use crate::consensus::is_up;
use crate::error::{ClusterError, raft_error};
use crate::mesh::{NodeHealth, Reply, Request};
use crate::options::RepairOptions;
use futures::future::BoxFuture;
use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::Duration;
use stead_event::NodeId;
use stead_placement::votes;
use stead_runtime::Adjustable;
use tokio::time::Instant;

#[cfg(test)]
mod tests;

/// Timeout of the leadership transfer before a stop.
const HAND_OVER: Duration = Duration::from_secs(3);
/// Poll interval.
const TICK: Duration = Duration::from_millis(500);
/// A voter that is offline this long is replaced if possible.
const LOST: Duration = Duration::from_secs(60);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// A candidate for leadership. The smallest value is the best.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Successor {
    installing_snapshot: bool,
    /// Draining or asleep.
    drains: bool,
    witness: bool,
    number: u64,
}

/// Maintains the voter set while this node is the leader.
pub(super) async fn maintain(membership: Weak<Membership>, options: Adjustable<RepairOptions>) {
    let mut leads_since: Option<Instant> = None;
    loop {
        tokio::time::sleep(TICK).await;
        let Some(membership) = membership.upgrade() else {
            return;
        };
        if membership.consensus.is_stopping() {
            return;
        }
        if !membership.consensus.is_leader() {
            if leads_since.take().is_some() {
                tracing::info!("this node is no longer the leader");
            }
            continue;
        }
        if leads_since.is_none() && !membership.consensus.alone() {
            tracing::info!("this node became the leader");
        }
        let led_for = leads_since.get_or_insert_with(Instant::now).elapsed();
        if membership.transfer_if_partitioned().await
            || membership.transfer_if_draining().await
            || membership.transfer_if_full().await
        {
            continue;
        }
        let out_after = options.get().out_after;
        membership.wake_if_needed(led_for, out_after).await;
        let _guard = membership.change_lock.lock().await;
        membership.update_out_flags(out_after, led_for).await;
        if let Some(voters) = membership.better_voters(led_for) {
            let consensus = &membership.consensus;
            let ids = voters.iter().filter_map(|number| consensus.name_of(*number));
            let names: Vec<_> = ids.map(|id| consensus.display_name(&id)).collect();
            tracing::info!(?voters, names = names.join(", "), "changing the voters");
            if let Err(error) = membership.change(ChangeMembers::ReplaceAllVoters(voters)).await {
                tracing::warn!(%error, "cannot change the voters");
            }
        }
    }
}

impl Membership {
    pub(crate) fn step_down(&self) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(async move {
            if !self.consensus.is_leader() {
                return Ok(());
            }
            let next = self.successor().map(|successor| successor.number);
            let next = next
                .ok_or_else(|| ClusterError::Refused("no other voter is online to become leader".into()))?;
            self.consensus.raft.trigger().transfer_leader(next).await.map_err(raft_error)?;
            for _ in 0..100 {
                if self.consensus.leader().is_some_and(|leader| leader != self.consensus.number) {
                    return Ok(());
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            Err(ClusterError::NoLeader("the leadership transfer did not complete".into()))
        })
    }

    /// The best online voter to transfer leadership to.
    fn successor(&self) -> Option<Successor> {
        let (voters, draining) = (self.consensus.voters(), self.consensus.draining());
        let is_up =
            |h: &NodeHealth| h.number != self.consensus.number && voters.contains(&h.number) && is_up(h);
        let up = self.consensus.health().into_iter().filter(is_up);
        let successors = up.map(|h| Successor {
            installing_snapshot: self
                .consensus
                .name_of(h.number)
                .is_some_and(|node| self.consensus.link.is_snapshot_receiver(&node)),
            drains: draining.contains(&h.number),
            witness: self.consensus.is_witness(h.number),
            number: h.number,
        });
        successors.min()
    }

    /// Transfers leadership if this member is draining and the successor is not. Otherwise leadership would circulate
    /// among draining voters. A witness also transfers it, because the leader's workers need keys that a witness lacks.
    async fn transfer_if_draining(&self) -> bool {
        let drains = self.consensus.drains();
        let witness = self.consensus.is_witness(self.consensus.number);
        (drains || witness)
            && self
                .successor()
                .is_some_and(|next| !next.drains && (drains || !(next.witness || next.installing_snapshot)))
            && self.step_down().await.is_ok()
    }

    /// Learners that are eligible for promotion.
    pub(super) fn spare(&self, voters: &BTreeSet<u64>) -> Vec<u64> {
        let draining = self.consensus.draining();
        let last = self.consensus.raft.metrics().borrow_watched().last_log_index.unwrap_or(0);
        let fit = |h: &&NodeHealth| {
            !voters.contains(&h.number)
                && votes::is_eligible(is_up(h), draining.contains(&h.number), h.matched, last)
        };
        self.consensus.health().iter().filter(fit).map(|h| h.number).collect()
    }

    /// The peers that respond to this node.
    pub(crate) async fn reachable_peers(&self) -> Vec<NodeId> {
        let own = self.consensus.mesh().map(|mesh| mesh.addresses()).unwrap_or_default();
        let asked = self.consensus.request_all(&Request::Hello(own), PROBE_TIMEOUT).await;
        asked.into_iter().filter(|(_, reply)| reply.is_ok()).map(|(node, _)| node).collect()
    }

    /// Transfers leadership to a voter that reaches more voters during a partial partition. Returns whether it tried.
    async fn transfer_if_partitioned(&self) -> bool {
        let voters = self.consensus.voters();
        let health = self.consensus.health();
        let silent = |h: &NodeHealth| voters.contains(&h.number) && !is_up(h);
        if !health.iter().any(silent) {
            return false;
        }
        let names: BTreeMap<NodeId, u64> = self
            .consensus
            .members()
            .into_iter()
            .filter(|(number, _)| voters.contains(number))
            .map(|(number, member)| (NodeId(member.name), number))
            .collect();
        let voting = |seen: &[NodeId]| 1 + seen.iter().filter(|other| names.contains_key(*other)).count();
        // Probe as the peers do: a member that installs a snapshot replies to probes but not to Raft.
        let request = Request::Sees;
        let (own, asked) =
            tokio::join!(self.reachable_peers(), self.consensus.request_all(&request, PROBE_TIMEOUT * 2));
        let own = voting(&own);
        for (node, reply) in asked {
            let (Ok(Reply::Sees(seen)), Some(number)) = (reply, names.get(&node)) else {
                continue;
            };
            let sees = voting(&seen);
            if sees > own {
                let name = self.consensus.display_name(&node);
                tracing::info!(%node, name, sees, own, "transferring leadership to a member that reaches more voters");
                if let Err(error) = self.consensus.raft.trigger().transfer_leader(*number).await {
                    tracing::warn!(%error, "cannot transfer leadership");
                }
                return true;
            }
        }
        false
    }

    /// Whether the last membership change is committed.
    fn is_settled(&self) -> bool {
        let metrics = self.consensus.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.log_id() == metrics.committed_membership_config.log_id()
    }

    /// The desired voter set, if it differs from the current one.
    fn better_voters(&self, led_for: Duration) -> Option<BTreeSet<u64>> {
        // Finish an interrupted joint consensus change.
        if let [_, .., wanted] = &self.consensus.voter_sets()[..] {
            return self.is_settled().then(|| wanted.clone());
        }
        let voters = self.consensus.voters();
        let health = self.consensus.health();
        let draining = self.consensus.draining();
        let lost = |number: &u64| {
            let own = health.iter().find(|h| h.number == *number);
            // If it never replied, count from the start of this leadership.
            let silent = own.and_then(NodeHealth::silent).unwrap_or(led_for);
            votes::is_lost(draining.contains(number), silent > stead_runtime::scaled(LOST))
        };
        votes::rebalance(&voters, lost, &self.spare(&voters))
    }

    pub(crate) fn transfer_leadership(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if self.consensus.alone() || self.consensus.quarantine().is_some() {
                return;
            }
            // Every successor is stopping too, and an election would only delay the final checkpoints.
            if self.consensus.is_cluster_stopping() {
                return;
            }

            let handed = tokio::time::timeout(HAND_OVER, self.step_down()).await;
            if !matches!(handed, Ok(Ok(()))) {
                tracing::debug!("the leadership transfer did not complete before shutdown");
            }
        })
    }
}
