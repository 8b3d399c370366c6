//! Counts the votes that a leader could collect while some members cannot connect to each other.

use std::collections::BTreeSet;
use stead_cluster::{NodeStatus, Survival};
use stead_event::NodeId;
use stead_placement::survive::Loss;
use stead_placement::votes::quorum;

/// The online voters and the missing connections.
///
/// During a change of voters, both sets count as one. The results are therefore upper limits for those of [`Survival`].
pub(super) struct ReachableVotes<'a> {
    voters: Vec<&'a NodeId>,
    quorum: usize,
    disconnected: &'a BTreeSet<(NodeId, NodeId)>,
}

impl<'a> ReachableVotes<'a> {
    pub fn new(
        nodes: &'a [NodeStatus],
        survival: &Survival,
        disconnected: &'a BTreeSet<(NodeId, NodeId)>,
    ) -> Self {
        let online = nodes.iter().filter(|node| node.voter && node.up == Some(true));
        let largest_set = survival.votes.iter().map(|(_, all)| *all).max().unwrap_or_default();

        Self { voters: online.map(|node| &node.node).collect(), quorum: quorum(largest_set), disconnected }
    }

    /// Reduces the votes that remain after a failure to those that one voter can reach.
    pub fn limit(&self, loss: &mut Loss) {
        let mut remaining = self.voters.clone();
        remaining.retain(|voter| !loss.nodes.iter().any(|lost| lost.0 == voter.0));

        loss.votes.0 = loss.votes.0.min(self.most_votes(&remaining));
        loss.service_goes_on &= loss.votes.0 >= loss.votes.1;
    }

    /// The number of voters that may fail, in the worst case, while a remaining one still reaches a quorum.
    pub fn spare(&self) -> u64 {
        self.failures_until_no_quorum(&self.voters).saturating_sub(1)
    }

    fn failures_until_no_quorum(&self, voters: &[&NodeId]) -> u64 {
        if self.most_votes(voters) < self.quorum {
            return 0;
        }

        let after_each_failure = (0..voters.len()).map(|failed| {
            let mut remaining = voters.to_vec();
            remaining.remove(failed);
            self.failures_until_no_quorum(&remaining)
        });
        1 + after_each_failure.min().unwrap_or_default()
    }

    /// The votes of the best-connected candidate, including its own.
    fn most_votes(&self, voters: &[&NodeId]) -> usize {
        let votes = voters
            .iter()
            .map(|candidate| voters.iter().filter(|voter| self.is_connected(candidate, voter)).count());
        votes.max().unwrap_or_default()
    }

    fn is_connected(&self, one: &NodeId, other: &NodeId) -> bool {
        !self.disconnected.iter().any(|(a, b)| (a, b) == (one, other) || (a, b) == (other, one))
    }
}
