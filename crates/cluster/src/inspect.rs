//! Queries for health checks: which members store a block, which should, and which have verified their replicas.
//!
//! Requests go only to the members that the caller names, so an offline member does not delay the result.

use crate::mesh::{Ask, MeshError, Reply};
use crate::placement::{Belief, Classes, Placement};
use crate::{ClusterError, RaftLog};
use bytes::Bytes;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use stead_event::{Cid, NodeId};
use stead_log::Marker;
use stead_placement::rules;

/// Timeout of a batch of index lookups on a peer.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout of a request for state that a peer has in memory.
const STATE_TIMEOUT: Duration = Duration::from_secs(2);

/// A snapshot of the assignment of blocks to members.
pub struct BlockPlacement(Arc<Belief>);

impl BlockPlacement {
    /// The members that should store a block.
    pub fn owners(&self, cid: &Cid) -> Vec<NodeId> {
        self.0.owners(cid)
    }
}

/// The block-related state in the Raft directory of a stopped node.
#[non_exhaustive]
pub struct StoppedNode {
    /// Placement under the last known membership; `None` if the node is the only member.
    pub placement: Option<BlockPlacement>,
    /// Blocks in the write-ahead log, which the next start writes to packs.
    pub wal_blocks: HashSet<Cid>,
}

impl StoppedNode {
    /// Reads the Raft directory without changing it. Blocking.
    ///
    /// # Errors
    /// If the write-ahead log is unreadable or damaged.
    pub fn read(
        dir: &Path,
        own: &NodeId,
        applied: &Marker,
        classes: impl FnOnce() -> Classes,
    ) -> Result<Self, ClusterError> {
        let (known, members) = crate::last_known::with_members(dir, own, applied, &BTreeMap::new())?;
        let placement = (members.len() > 1).then(|| {
            BlockPlacement(Arc::new(Belief {
                number: 0,
                membership: (0, 0),
                placement: Placement::new(&members),
                classes: Arc::new(classes()),
            }))
        });
        Ok(Self {
            placement,
            wal_blocks: known.ahead.blocks,
        })
    }
}

impl RaftLog {
    /// The current placement; `None` if this node is the only member.
    pub fn block_placement(&self) -> Option<BlockPlacement> {
        (!self.alone()).then(|| BlockPlacement(self.belief()))
    }

    /// Whether a peer stores each block, in the order of `cids`. `None` if the peer gave no valid reply.
    pub async fn peer_has(&self, peer: &NodeId, cids: &[Cid]) -> Option<Vec<bool>> {
        let mesh = self.link.get()?;
        let reply = match mesh.ask(peer, &Ask::Has(cids.to_vec()), LOOKUP_TIMEOUT).await {
            // An older release can only list its index entries, which include blocks that it knows to be damaged.
            Err(MeshError::Refused { .. }) => mesh.ask(peer, &Ask::Ages(cids.to_vec()), LOOKUP_TIMEOUT).await,
            reply => reply,
        };
        match reply.ok()? {
            Reply::Has(found) if found.len() == cids.len() => Some(found),
            Reply::Ages(ages) => {
                let found: HashSet<Cid> = ages.into_iter().map(|(cid, _)| cid).collect();
                Some(cids.iter().map(|cid| found.contains(cid)).collect())
            }
            _ => None,
        }
    }

    /// The members among this node and `peers` that have verified that they store all their replicas.
    pub async fn in_sync(&self, peers: &[NodeId]) -> BTreeSet<NodeId> {
        let mut progress = vec![(self.node.clone(), self.own_copies())];
        for (peer, reply) in self.request_each(peers, &Ask::Copies).await {
            if let Reply::Copies(copies) = reply {
                progress.push((peer, copies));
            }
        }
        let membership = self.belief().membership;
        let awaits_handoff = |node: &NodeId| progress.iter().any(|(_, copies)| copies.owes.contains(node));
        let synced = progress.iter().filter(|(node, copies)| {
            copies.missing == 0 && rules::is_level_at(copies.level_at, membership) && !awaits_handoff(node)
        });
        synced.map(|(node, _)| node.clone()).collect()
    }

    /// Sends an opaque request to the [`crate::Errands`] handler of each peer, and returns the successful replies.
    pub async fn query_peers(&self, peers: &[NodeId], request: Bytes) -> Vec<(NodeId, Bytes)> {
        let replies = self.request_each(peers, &Ask::Errand(request)).await;
        let payload = |(peer, reply)| match reply {
            Reply::Errand(bytes) => Some((peer, bytes)),
            _ => None,
        };
        replies.into_iter().filter_map(payload).collect()
    }

    /// Marks this node's replicas as unverified and starts a repair round.
    pub fn request_repair(&self) {
        self.progress.request_repair();
    }

    async fn request_each(&self, peers: &[NodeId], request: &Ask) -> Vec<(NodeId, Reply)> {
        let requests = peers.iter().map(|peer| async move {
            // The outer timeout also covers connecting.
            let reply = self.link.get()?.ask(peer, request, STATE_TIMEOUT);
            let reply = tokio::time::timeout(STATE_TIMEOUT, reply).await.ok()?.ok()?;
            Some((peer.clone(), reply))
        });
        join_all(requests).await.into_iter().flatten().collect()
    }
}
