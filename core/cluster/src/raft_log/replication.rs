//! The public methods of the replication component.

use super::RaftLog;
use crate::inspect::BlockPlacement;
use crate::replication::WakeHandler;
use crate::reports::RepairProgress;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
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

    /// Reads a member's replicas and checks their hashes. Returns whether each is intact, in the order of `cids`.
    ///
    /// # Errors
    /// If the member is unreachable, or cannot use its block store.
    pub async fn read_back(&self, node: &NodeId, cids: &[Cid]) -> io::Result<Vec<bool>> {
        self.replication.read_back(node, cids).await
    }

    /// Tells a member that [`Self::read_back`] has covered all referenced blocks in the last `duration`, so that it
    /// skips them for some hours. With `None`, the member reads every block again.
    ///
    /// # Errors
    /// If the member is unreachable.
    pub async fn report_read_back(&self, node: &NodeId, duration: Option<Duration>) -> io::Result<()> {
        self.replication.report_pass(node, duration).await
    }

    /// Stores blocks durably on a member, from any intact replica or from parity. Skips blocks without a source.
    ///
    /// # Errors
    /// If the member is unreachable, or cannot store them.
    pub async fn restore_replicas(&self, node: &NodeId, cids: &[Cid]) -> io::Result<()> {
        self.replication.restore_replicas(node, cids).await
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
