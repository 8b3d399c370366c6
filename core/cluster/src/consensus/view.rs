//! Read-only queries of the membership that Raft has stored.

use super::Consensus;
use crate::convert::membership_entry;
use crate::types::{Member, StoredMembership};
use openraft::async_runtime::watch::WatchReceiver;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use stead_event::NodeId;
use stead_placement::votes::quorum;

impl Consensus {
    /// The latest membership entry. It is empty until a new member receives the log.
    pub(crate) fn stored_membership(&self) -> Arc<StoredMembership> {
        self.raft.metrics().borrow_watched().membership_config.clone()
    }

    /// Whether this node has just joined, and has not yet received a membership entry.
    pub(crate) fn awaits_log(&self) -> bool {
        self.stored_membership().membership().nodes().next().is_none()
    }

    /// The leader's Raft id, if known.
    pub(crate) fn leader(&self) -> Option<u64> {
        let leader = self.raft.metrics().borrow_watched().current_leader;
        // Raft reports a stalled leader's successor only after it has saved the new vote.
        leader.filter(|leader| *leader != self.number || !self.link.is_muted())
    }

    pub(crate) fn leader_name(&self) -> Option<NodeId> {
        self.name_of(self.leader()?)
    }

    /// The name of a member.
    pub(crate) fn name_of(&self, number: u64) -> Option<NodeId> {
        let config = self.stored_membership();
        let member = config.membership().get_node(&number)?;
        Some(self.link.reachable(member))
    }

    /// A member's display name, or its short id if the name is unknown.
    pub(crate) fn display_name(&self, node: &NodeId) -> String {
        match self.members().into_iter().find(|(_, member)| member.name == node.0) {
            Some((_, member)) if !member.label.is_empty() => member.label.escape_debug().to_string(),
            _ => node.short().to_owned(),
        }
    }

    /// Whether this node is the only member.
    pub(crate) fn alone(&self) -> bool {
        self.link.get().is_none() || {
            let config = self.stored_membership();
            let mut members = config.membership().nodes();
            // An empty membership means that this node has just joined a cluster.
            members.next().is_some_and(|(number, _)| *number == self.number) && members.next().is_none()
        }
    }

    /// A copy of every member, by number.
    pub(crate) fn members(&self) -> Vec<(u64, Member)> {
        self.select_members(|number, member| Some((number, member.clone())))
    }

    /// Collects a value from some members without copying them. No lock is held while `select` runs.
    pub(crate) fn select_members<T, C: FromIterator<T>>(
        &self,
        mut select: impl FnMut(u64, &Member) -> Option<T>,
    ) -> C {
        let config = self.stored_membership();
        let members = config.membership().nodes();
        members.filter_map(|(number, member)| select(*number, member)).collect()
    }

    pub(crate) fn is_witness(&self, number: u64) -> bool {
        self.stored_membership().membership().get_node(&number).is_some_and(|member| member.witness)
    }

    /// Whether a node is known to be a member that stores data.
    pub(crate) fn is_storage_member(&self, node: &NodeId) -> bool {
        let config = self.stored_membership();
        config.membership().nodes().any(|(_, member)| member.name == node.0 && !member.witness)
    }

    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        self.stored_membership().membership().voter_ids().collect()
    }

    /// The voters. There are two sets during joint consensus, and each needs a quorum.
    pub(crate) fn voter_sets(&self) -> Vec<BTreeSet<u64>> {
        self.stored_membership().membership().get_joint_config().clone()
    }

    /// Whether a node is a member according to the local log or newer gossip.
    pub(crate) fn has_member(&self, node: &NodeId) -> bool {
        let config = self.stored_membership();
        let mut members = config.membership().nodes().peekable();
        // The join grant applies only until the log arrives, because it does not reflect removals.
        let is_named = if members.peek().is_none() {
            self.is_known(node)
        } else {
            members.any(|(_, member)| member.name == node.0)
        };
        is_named || self.gossip.has(node, membership_entry(config.log_id().as_ref()))
    }

    /// Whether the join grant lists the node.
    pub(crate) fn is_known(&self, node: &NodeId) -> bool {
        let peer_options = self.peer_options.as_ref();
        peer_options.is_some_and(|peer_options| peer_options.known.iter().any(|(known, _)| known == node))
    }

    pub(crate) fn is_removed(&self) -> bool {
        let refusers = self.link.get().map(|mesh| mesh.refusers()).unwrap_or_default();
        if refusers.is_empty() {
            return false;
        }
        let members = self.members();
        let refuse = members.iter().filter(|(_, member)| refusers.contains(&NodeId(member.name.clone())));
        let refuse: BTreeSet<u64> = refuse.map(|(number, _)| *number).collect();
        // One refusal may come from a lagging member, so require a quorum unless this node is the sole voter.
        let is_sure = |voters: &BTreeSet<u64>| {
            *voters == BTreeSet::from([self.number])
                || voters.intersection(&refuse).count() >= quorum(voters.len())
        };
        !members.is_empty() && self.voter_sets().iter().all(is_sure)
    }

    /// Offline members whose replicas were reassigned.
    pub(crate) fn out(&self) -> BTreeSet<NodeId> {
        self.select_members(|_, member| member.out.then(|| NodeId(member.name.clone())))
    }

    /// Sleeping members and their MAC addresses.
    pub(crate) fn sleepers(&self) -> BTreeMap<NodeId, Vec<String>> {
        self.select_members(|_, member| {
            let cards = &member.facts.start.cards;
            member.asleep.then(|| (NodeId(member.name.clone()), cards.clone()))
        })
    }

    /// Sleeping members that are not draining.
    pub(crate) fn sleeping(&self) -> BTreeSet<NodeId> {
        self.select_members(|_, member| {
            (member.asleep && !member.draining).then(|| NodeId(member.name.clone()))
        })
    }

    /// Whether this member is draining or asleep.
    pub(crate) fn drains(&self) -> bool {
        self.draining().contains(&self.number)
    }

    /// Draining and sleeping members, which should not vote.
    pub(crate) fn draining(&self) -> BTreeSet<u64> {
        self.select_members(|number, member| (member.draining || member.asleep).then_some(number))
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.leader() == Some(self.number)
    }

    /// Term and index of the current membership entry.
    pub(crate) fn membership_id(&self) -> (u64, u64) {
        membership_entry(self.stored_membership().log_id().as_ref())
    }
}
