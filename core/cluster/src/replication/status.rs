//! Queries the replication state of members.

use super::Replication;
use crate::mesh::{Reply, Request};
use crate::reports::RepairProgress;
use futures::future::BoxFuture;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use stead_event::{Cid, NodeId};
use stead_placement::rules;

/// Timeout of a batch of index lookups on a peer.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(20);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

impl Replication {
    pub(crate) fn repair_progress(&self) -> BoxFuture<'_, BTreeMap<NodeId, RepairProgress>> {
        Box::pin(async move {
            if self.consensus.alone() {
                return BTreeMap::new();
            }
            let asked = self.consensus.request_all(&Request::Copies, PROBE_TIMEOUT).await;
            let mut copies: BTreeMap<NodeId, RepairProgress> = asked
                .into_iter()
                .filter_map(|(node, reply)| match reply {
                    Ok(Reply::Copies(copies)) => Some((node, copies)),
                    _ => None,
                })
                .collect();
            copies.insert(self.consensus.node.clone(), self.local_progress());
            // A node does not know about hints that are pending for it.
            let hints: BTreeSet<NodeId> =
                copies.values().flat_map(|copies| copies.hints_for.clone()).collect();
            for (_, lacking) in copies.iter_mut().filter(|(node, _)| hints.contains(*node)) {
                lacking.in_sync_at = None;
            }
            copies
        })
    }

    pub(crate) fn in_sync<'a>(&'a self, peers: &'a [NodeId]) -> BoxFuture<'a, BTreeSet<NodeId>> {
        Box::pin(async move {
            let mut progress = vec![(self.consensus.node.clone(), self.local_progress())];
            for (peer, reply) in self.consensus.request_each(peers, &Request::Copies).await {
                if let Reply::Copies(copies) = reply {
                    progress.push((peer, copies));
                }
            }
            let membership = self.epoch().membership;
            let awaits_handoff =
                |node: &NodeId| progress.iter().any(|(_, copies)| copies.hints_for.contains(node));
            let synced = progress.iter().filter(|(node, copies)| {
                copies.missing == 0
                    && rules::is_in_sync_at(copies.in_sync_at, membership)
                    && !awaits_handoff(node)
            });
            synced.map(|(node, _)| node.clone()).collect()
        })
    }

    pub(crate) fn peer_has<'a>(
        &'a self,
        peer: &'a NodeId,
        cids: &'a [Cid],
    ) -> BoxFuture<'a, Option<Vec<bool>>> {
        Box::pin(async move {
            let mesh = self.consensus.link.get()?;
            let request = Request::Has(cids.to_vec());
            match mesh.request(peer, &request, LOOKUP_TIMEOUT).await.ok()? {
                Reply::Has(found) if found.len() == cids.len() => Some(found),
                _ => None,
            }
        })
    }

    pub(crate) fn request_repair(&self) {
        self.progress.request_repair();
    }
}
