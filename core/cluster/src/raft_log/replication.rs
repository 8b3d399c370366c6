//! The public methods of the replication component.

use super::RaftLog;
use crate::inspect::BlockPlacement;
use crate::replication::WakeHandler;
use crate::reports::RepairProgress;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use stead_event::{Cid, NodeId};
use stead_log::LogError;

impl RaftLog {
    /// The age of the oldest upload in progress on a peer. On return, all earlier uploads are applied locally.
    ///
    /// # Errors
    /// If this node cannot catch up. Garbage collection is then unsafe.
    pub async fn uploading(&self) -> Result<Duration, LogError> {
        self.replication.uploading().await
    }

    /// The current placement; `None` if this node is the only member.
    pub fn block_placement(&self) -> Option<BlockPlacement> {
        self.replication.block_placement()
    }

    /// The repair progress of each reachable member. Empty on a single node.
    pub async fn repair_progress(&self) -> BTreeMap<NodeId, RepairProgress> {
        self.replication.repair_progress().await
    }

    /// The members among this node and `peers` that have verified that they store all their replicas.
    pub async fn in_sync(&self, peers: &[NodeId]) -> BTreeSet<NodeId> {
        self.replication.in_sync(peers).await
    }

    /// Whether a peer stores each block, in the order of `cids`. `None` if the peer gave no valid reply.
    pub async fn peer_has(&self, peer: &NodeId, cids: &[Cid]) -> Option<Vec<bool>> {
        self.replication.peer_has(peer, cids).await
    }

    /// Marks this node's replicas as unverified and starts a repair round.
    pub fn request_repair(&self) {
        self.replication.request_repair()
    }

    /// Sets the handler that wakes sleeping members.
    pub fn on_wake(&self, call: WakeHandler) {
        self.replication.on_wake(call)
    }
}
