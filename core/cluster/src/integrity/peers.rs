//! The result of the last verification of each peer. No I/O.

use crate::mesh::Session;
use crate::reports::{Observation, QuarantineKind};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_event::NodeId;
use stead_placement::votes::quorum;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Peer {
    /// The newest state that passed verification.
    observation: Option<Observation>,
    /// The run that failed verification. Only another run can clear the fault.
    fault: Option<(u64, QuarantineKind)>,
    #[serde(skip)]
    session: Option<Session>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Peers(BTreeMap<NodeId, Peer>);

impl Peers {
    pub fn observation(&self, node: &NodeId) -> Option<Observation> {
        self.0.get(node)?.observation
    }

    pub fn fault(&self, node: &NodeId) -> Option<QuarantineKind> {
        self.0.get(node)?.fault.map(|(_, kind)| kind)
    }

    /// The last session in which the peer was checked, with either result.
    pub fn session(&self, node: &NodeId) -> Option<Session> {
        self.0.get(node)?.session
    }

    pub fn set_session(&mut self, node: &NodeId, session: Session) {
        self.0.entry(node.clone()).or_default().session = Some(session);
    }

    /// Records a state that passed verification.
    pub fn accept(&mut self, node: &NodeId, mut state: Observation) {
        let peer = self.0.entry(node.clone()).or_default();
        if peer.fault.is_some_and(|(run, _)| run == state.run) {
            return;
        }
        if let Some(previous) = peer.observation.filter(|previous| previous.member == state.member) {
            state.index = state.index.max(previous.index);
            state.acknowledged = previous.acknowledged;
        }
        (peer.observation, peer.fault) = (Some(state), None);
    }

    /// Records a run that failed verification. Returns whether the fault is new.
    pub fn reject(&mut self, node: &NodeId, run: u64, kind: QuarantineKind) -> bool {
        let fault = &mut self.0.entry(node.clone()).or_default().fault;
        fault.replace((run, kind)) != Some((run, kind))
    }

    /// Forgets a run that another member exposed as a copy. The current directory lacks that run and may still return.
    pub fn forget_run(&mut self, node: &NodeId, run: u64) {
        if let Some(peer) = self.0.get_mut(node) {
            peer.observation.take_if(|seen| seen.run == run);
        }
    }

    /// Records a committed index that a follower acknowledged.
    pub fn acknowledge(&mut self, node: &NodeId, member: u64, index: u64) {
        let seen = self.0.get_mut(node).and_then(|peer| peer.observation.as_mut());
        if let Some(seen) = seen.filter(|seen| seen.member == member) {
            seen.acknowledged = seen.acknowledged.max(index);
        }
    }

    pub fn retain(&mut self, is_member: impl Fn(&NodeId) -> bool) {
        self.0.retain(|node, _| is_member(node));
    }

    /// Whether a voter disagrees with the local log and too few remain to form a quorum for it. Offline voters count
    /// in favour of the local log, so one bad peer cannot quarantine a healthy node.
    pub fn outvoted(&self, voters: &[NodeId]) -> bool {
        let faults: Vec<_> = voters.iter().filter_map(|voter| self.fault(voter)).collect();
        faults.contains(&QuarantineKind::Diverged) && voters.len() - faults.len() < quorum(voters.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use QuarantineKind::{Diverged, RolledBack};

    #[test]
    fn a_node_is_outvoted_only_if_no_quorum_can_share_its_log() {
        for (count, faults, outvoted) in [
            (1, &[Diverged][..], true),
            (3, &[Diverged], false),
            (3, &[Diverged, Diverged], true),
            (3, &[Diverged, RolledBack], true),
            (3, &[RolledBack, RolledBack], false),
            (5, &[Diverged, Diverged], false),
        ] {
            let voters: Vec<_> = (0..count).map(|number| NodeId(number.to_string())).collect();
            let mut peers = Peers::default();
            for (voter, kind) in voters.iter().zip(faults) {
                peers.reject(voter, 1, *kind);
            }
            assert_eq!(peers.outvoted(&voters), outvoted, "{count} {faults:?}");
        }
    }

    #[test]
    fn only_another_run_clears_a_fault() {
        let (mut peers, node) = (Peers::default(), NodeId("a".into()));
        let state = |run| Observation { run, ..Observation::default() };
        peers.reject(&node, 1, RolledBack);
        peers.accept(&node, state(1));
        assert_eq!((peers.fault(&node), peers.observation(&node)), (Some(RolledBack), None));
        peers.accept(&node, state(2));
        assert_eq!((peers.fault(&node), peers.observation(&node)), (None, Some(state(2))));
    }
}
