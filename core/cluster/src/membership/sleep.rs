//! Decides which members may sleep, and when to wake them. Callers suspend and wake the machines.
//!
//! The leader approves one request at a time with [`rules::may_sleep`]. A sleeping member's replicas are neither
//! counted nor reassigned. All sleeping members are woken if a member is offline or draining, or if the rule no
//! longer holds.

use super::{Membership, NodeStatus};
use crate::consensus::is_up;
use crate::error::ClusterError;
use crate::mesh::Request;
use crate::reports::RepairProgress;
use crate::types::Member;
use futures::future::BoxFuture;
use openraft::ChangeMembers;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use stead_event::NodeId;
use stead_placement::survive::ClusterState;
use stead_placement::{rules, votes};
use tokio::time::Instant;

/// Request timeout.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for a new leader to hear from all members.
const LEADER_WARMUP: Duration = Duration::from_secs(10);
/// Interval between wake attempts.
const AGAIN: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct SleepState {
    /// This node requested sleep and has not woken since.
    sleeping: AtomicBool,

    /// Times of the first and the latest wake attempt.
    called: Mutex<Option<(Instant, Instant)>>,
    /// Time and result of the last safety check.
    safe: Mutex<Option<(Instant, bool)>>,
}

impl Membership {
    pub(crate) fn served(&self) -> u64 {
        self.request_count.load(Ordering::Relaxed)
    }

    pub(crate) fn request_sleep(&self) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(async move {
            if self.consensus.alone() {
                return Err(ClusterError::Refused("there is no other node".into()));
            }
            self.replication.ensure_handoff_done()?;
            if self.consensus.is_leader() {
                // Check first, to avoid useless leadership transfers.
                self.voters_without(&self.consensus.node).await?;
                self.step_down().await?;
            }
            self.sleep.sleeping.store(true, Ordering::SeqCst);
            let request = || {
                self.consensus.request_leader(&Request::Sleep(true), "put a node to sleep", COMMIT_TIMEOUT)
            };
            let asked = self.consensus.retry_during_election(request).await;
            let allowed = asked.and_then(|_| self.replication.ensure_handoff_done());
            allowed.inspect_err(|_| self.mark_awake())
        })
    }

    pub(crate) fn mark_awake(&self) {
        self.sleep.sleeping.store(false, Ordering::SeqCst);
    }

    /// Clears this node's sleep flag in the membership after it wakes.
    pub(super) async fn report_awake(&self) -> Result<(), ClusterError> {
        if self.sleep.sleeping.load(Ordering::SeqCst)
            || !self.consensus.sleepers().contains_key(&self.consensus.node)
        {
            return Ok(());
        }
        if self.consensus.is_leader() {
            return self.handle_wake(&self.consensus.node).await;
        }
        self.consensus
            .request_leader(&Request::Sleep(false), "mark a node as awake", COMMIT_TIMEOUT)
            .await
            .map(drop)
    }

    pub(crate) async fn handle_wake(&self, node: &NodeId) -> Result<(), ClusterError> {
        let _guard = self.change_lock.lock().await;
        self.set_member(node, |member| member.asleep, |member| member.asleep = false).await
    }

    /// Handles a sleep request on the leader.
    pub(crate) async fn handle_sleep(&self, node: &NodeId) -> Result<(), ClusterError> {
        let _guard = self.change_lock.lock().await;
        let voters = self.voters_without(node).await?;
        if voters != self.consensus.voters() {
            self.change(ChangeMembers::ReplaceAllVoters(voters)).await?;
        }
        self.set_member(node, |member| !member.asleep, |member| member.asleep = true).await
    }

    /// The voters to use while `node` sleeps. Fails if it may not sleep.
    async fn voters_without(&self, node: &NodeId) -> Result<BTreeSet<u64>, ClusterError> {
        let (nodes, copies) = tokio::join!(self.nodes(), self.replication.repair_progress());
        let refused = |why: &str| ClusterError::Refused(why.to_owned());
        let own = nodes.iter().find(|other| other.node == *node);
        let own = own.ok_or_else(|| refused("it is not a member"))?;
        if own.facts.start.cards.is_empty() {
            return Err(refused("it has no known MAC address, so it could not be woken"));
        }
        let own = own.number;
        let voters = self.consensus.voters();
        let others = match voters.contains(&own) {
            false => voters.clone(),
            true => votes::rebalance(&voters, |voter| *voter == own, &self.spare(&voters))
                .filter(|wanted| !wanted.contains(&own))
                .ok_or_else(|| refused("it is a voter and no other member can replace it"))?,
        };
        self.check_sleep(node, &others, (&nodes, &copies)).await.map_err(refused)?;
        Ok(others)
    }

    /// Checks that `node` may sleep with these voters.
    async fn check_sleep(
        &self,
        node: &NodeId,
        voters: &BTreeSet<u64>,
        (nodes, copies): (&[NodeStatus], &BTreeMap<NodeId, RepairProgress>),
    ) -> Result<(), &'static str> {
        let is_away = |node: &NodeStatus| !node.asleep && !node.out && node.up != Some(true);
        if nodes.iter().any(|node| is_away(node) || node.draining) {
            return Err("another member is offline or draining");
        }
        let is_in_sync = |node: &NodeStatus| {
            let own = copies.get(&node.node);
            own.is_some_and(|own| own.missing == 0 && rules::is_in_sync_at(own.in_sync_at, node.described_at))
        };
        let holds = |node: &NodeStatus| !node.witness && !node.out && !node.asleep;
        if nodes.iter().any(|node| holds(node) && !is_in_sync(node)) {
            return Err("replication is still in progress");
        }
        let sleeps = |member: &Member| member.asleep || member.name == node.0;
        match self.is_enough_without(&self.consensus.members(), voters, sleeps).await {
            true => Ok(()),
            false => Err("fault tolerance would be reduced"),
        }
    }

    /// Repeats the safety check, because members or replication policies may have changed.
    async fn may_stay_asleep(&self, members: &[(u64, Member)]) -> bool {
        let last = *self.sleep.safe.lock();
        if let Some((at, safe)) = last
            && at.elapsed() < LEADER_WARMUP
        {
            return safe;
        }
        let sleeps = |member: &Member| member.asleep;
        let safe = self.is_enough_without(members, &self.consensus.voters(), sleeps).await;
        *self.sleep.safe.lock() = Some((Instant::now(), safe));
        safe
    }

    /// Whether fault tolerance is preserved while these members sleep, assuming the others are in sync.
    async fn is_enough_without(
        &self,
        members: &[(u64, Member)],
        voters: &BTreeSet<u64>,
        sleeps: impl Fn(&Member) -> bool,
    ) -> bool {
        let sets = self.copy_sets().await;
        let epoch = self.replication.epoch();
        let named = |keep: &dyn Fn(&(u64, Member)) -> bool| -> BTreeSet<stead_placement::NodeId> {
            let kept = members.iter().filter(|member| keep(member));
            kept.map(|(_, member)| member.name.as_str().into()).collect()
        };
        let now = ClusterState {
            map: epoch.placement.map(),
            sets: &sets,
            voters: &[named(&|(number, _)| voters.contains(number))],
            up: &named(&|(_, member)| !member.out),
            in_sync: &named(&|(_, member)| !member.out && !member.witness),
        };
        rules::may_sleep(&now, &named(&|(_, member)| sleeps(member)))
    }

    /// Wakes sleeping members if they are needed. A member that does not wake within `timeout` counts as offline.
    pub(super) async fn wake_if_needed(&self, led_for: Duration, timeout: Duration) {
        let sleepers = self.consensus.sleepers();
        let health: BTreeMap<u64, bool> =
            self.consensus.health().iter().map(|h| (h.number, is_up(h))).collect();
        let is_up = |number: &u64| health.get(number).copied().unwrap_or(false);
        let is_needed = |(number, member): &(u64, Member)| {
            member.draining || !member.asleep && !member.out && !is_up(number)
        };
        let members = self.consensus.members();
        if sleepers.is_empty()
            || led_for < LEADER_WARMUP
            || !members.iter().any(is_needed) && self.may_stay_asleep(&members).await
        {
            *self.sleep.called.lock() = None;
            return;
        }
        let now = Instant::now();
        let (since, last) = self.sleep.called.lock().unwrap_or((now, now - AGAIN));
        if now.duration_since(last) < AGAIN {
            return;
        }
        *self.sleep.called.lock() = Some((since, now));
        tracing::info!(nodes = sleepers.len(), "waking sleeping nodes that are needed");
        self.replication.call(sleepers.into_values().flatten().collect()).await;
        if now.duration_since(since) < timeout {
            return;
        }
        for (number, member) in members.into_iter().filter(|(number, member)| member.asleep && !is_up(number))
        {
            tracing::warn!(number, node = member.label, "the node did not wake up; marking it offline");
            if let Err(error) = self.handle_wake(&NodeId(member.name)).await {
                tracing::warn!(%error, "cannot mark the node offline");
            }
        }
    }
}
