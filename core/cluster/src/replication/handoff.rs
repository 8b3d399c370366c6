//! Hinted handoff: delivers replicas to nodes that were offline during a write.

use super::{Replication, send};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use stead_block::BlockStore;
use stead_event::{Cid, NodeId};

/// Repair finds the replicas beyond this limit.
const MAX_HINTS: usize = 100_000;

/// Undelivered replicas by node.
#[derive(Default)]
pub(crate) struct HintedHandoff(Mutex<State>);

#[derive(Default)]
struct State {
    to: BTreeMap<NodeId, BTreeSet<Cid>>,
    /// Nodes with a delivery in progress.
    settling: BTreeSet<NodeId>,
    /// Nodes whose failure was logged as a warning since the last delivery of their hints.
    reported: BTreeSet<NodeId>,
}

impl HintedHandoff {
    pub fn note(&self, node: &NodeId, names: &[Cid]) {
        let mut state = self.0.lock();
        let hints = &mut state.to;
        let total: usize = hints.values().map(BTreeSet::len).sum();
        let room = MAX_HINTS.saturating_sub(total);
        hints.entry(node.clone()).or_default().extend(names.iter().take(room));
    }

    /// Whether all hints are delivered, except those for `but`.
    pub fn is_settled(&self, but: &BTreeSet<NodeId>) -> bool {
        let state = self.0.lock();
        state.settling.is_empty() && state.to.keys().all(|node| but.contains(node))
    }

    /// The nodes with undelivered hints.
    pub fn targets(&self) -> BTreeSet<NodeId> {
        let state = self.0.lock();
        state.to.keys().chain(&state.settling).cloned().collect()
    }

    fn take(&self) -> BTreeMap<NodeId, BTreeSet<Cid>> {
        let mut state = self.0.lock();
        state.settling = state.to.keys().cloned().collect();
        std::mem::take(&mut state.to)
    }

    fn settled(&self) {
        self.0.lock().settling.clear();
    }
}

/// Records a failed transfer as a hint. Warns once until the peer's hints are delivered.
pub(super) fn defer(replication: &Replication, node: &NodeId, names: &[Cid], error: impl Display) {
    replication.hints.note(node, names);
    // The mesh already warns about offline peers.
    let mesh = replication.consensus.link.get();
    let is_online = mesh.is_some_and(|mesh| !mesh.is_offline(node));
    if is_online && replication.hints.0.lock().reported.insert(node.clone()) {
        let name = replication.consensus.display_name(node);
        tracing::warn!(%node, name, %error, "replication to a peer failed; will retry");
    } else {
        tracing::debug!(%node, %error, "replication to a peer failed; will retry");
    }
}

/// Delivers hints to reachable nodes.
pub(super) async fn settle(replication: &Replication, store: &BlockStore) {
    let asleep = replication.consensus.sleeping();
    for (node, names) in replication.hints.take() {
        if !super::others(replication).contains(&node) {
            continue; // the node was removed
        }
        let names: Vec<Cid> = names.into_iter().collect();
        if asleep.contains(&node) {
            replication.hints.note(&node, &names);
            continue;
        }
        match send(replication, store, &node, &names).await {
            // Blocks that were collected or damaged since are skipped.
            Ok(lost) => {
                replication.hints.0.lock().reported.remove(&node);
                let name = replication.consensus.display_name(&node);
                tracing::info!(%node, name, copies = names.len() - lost, "hinted handoff delivered replicas")
            }
            Err(error) => defer(replication, &node, &names, error),
        }
    }
    replication.hints.settled();
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_event::cids;

    #[test]
    fn who_is_owed_something_is_so_until_it_has_it() {
        let hints = HintedHandoff::default();
        let node = NodeId("away".into());
        hints.note(&node, &[cids::raw(b"a block")]);
        let taken = hints.take();
        assert_eq!(taken.len(), 1);
        assert_eq!(hints.targets(), BTreeSet::from([node.clone()]), "its copies are on their way");
        assert!(!hints.is_settled(&BTreeSet::from([node])));
        hints.settled();
        assert!(hints.targets().is_empty());
    }
}
