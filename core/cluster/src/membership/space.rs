//! Moves leadership off a full disk, because a full leader rejects all writes.

use super::Membership;
use crate::consensus::PEER_TIMEOUT;
use crate::mesh::{Reply, Request};
use stead_event::NodeId;

impl Membership {
    /// Transfers leadership to a voter with free space. Returns whether it tried.
    pub(super) async fn transfer_if_full(&self) -> bool {
        if self.consensus.has_space() {
            return false;
        }
        let voters = self.consensus.voters();
        let number_of = |node: &NodeId| {
            let members = self.consensus.members().into_iter();
            let mut voting = members.filter(|(number, _)| voters.contains(number));
            voting.find(|(_, member)| member.name == node.0).map(|(number, _)| number)
        };
        let answers = self.consensus.request_all(&Request::HasRoom, PEER_TIMEOUT).await.into_iter();
        let roomy = answers.filter(|(_, reply)| matches!(reply, Ok(Reply::Done)));
        let Some(next) = roomy.filter_map(|(node, _)| number_of(&node)).next() else {
            return false;
        };
        tracing::warn!(next, "this node's disk is full; transferring leadership");
        if let Err(error) = self.consensus.raft.trigger().transfer_leader(next).await {
            tracing::warn!(%error, "cannot transfer leadership");
        }
        true
    }
}
