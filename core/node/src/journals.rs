//! Accounts for the journals of volumes and databases in fault tolerance and in the removal of members.

use crate::state::NodeState;
use std::time::Duration;
use stead_cluster::NodeStatus;
use stead_event::NodeId;
use stead_journal::{Active, inventory};
use stead_placement::survive::Loss;

const BARRIER_TIMEOUT: Duration = Duration::from_secs(2);

/// The journals that depend on a set of members.
pub(crate) struct InUse<'a> {
    journals: Vec<Active>,
    members: &'a [NodeStatus],
}

/// Waits until this node knows every journal, and returns whether it does.
pub(crate) async fn catch_up(node: &NodeState) -> bool {
    let Some(running) = &node.running else {
        return false;
    };
    matches!(tokio::time::timeout(BARRIER_TIMEOUT, running.write.log().caught_up()).await, Ok(Ok(_)))
}

impl<'a> InUse<'a> {
    /// Call [`catch_up`] first. Returns `None` if the views cannot be read, which their health check reports.
    pub fn read(node: &NodeState, members: &'a [NodeStatus]) -> Option<Self> {
        let mut journals = inventory(&node.registry, &node.read.views).ok()?;
        // After a restore, the log names journals of the original cluster.
        journals.retain(|journal| {
            members.iter().any(|member| journal.descriptor.replicas.contains(&member.node))
        });
        Some(Self { journals, members })
    }

    fn spare(&self, journal: &Active, is_available: impl Fn(&NodeStatus) -> bool) -> Option<usize> {
        journal
            .descriptor
            .spare_replicas(|id| self.members.iter().any(|member| member.node == *id && is_available(member)))
    }

    /// The journal that tolerates the fewest further node failures, and their number.
    pub fn weakest(&self) -> Option<(usize, &Active)> {
        let spare = |journal| self.spare(journal, |member| member.up == Some(true)).unwrap_or(0);
        self.journals.iter().map(|journal| (spare(journal), journal)).min_by_key(|(spare, _)| *spare)
    }

    /// Whether the nodes that stay online can recover every journal.
    pub fn survive(&self, loss: &Loss) -> bool {
        let stays = |member: &NodeStatus| {
            member.up == Some(true) && !loss.nodes.iter().any(|lost| lost.0 == member.node.0)
        };
        self.journals.iter().all(|journal| self.spare(journal, stays).is_some())
    }

    /// The journals with a replica on this member, which the other online members could not recover.
    pub fn needing(&self, node: &NodeId) -> Vec<&Active> {
        let stays = |member: &NodeStatus| member.up == Some(true) && member.node != *node;
        self.journals
            .iter()
            .filter(|journal| {
                journal.descriptor.replicas.contains(node) && self.spare(journal, stays).is_none()
            })
            .collect()
    }
}
