//! The public methods of the consensus component.

use super::RaftLog;
use crate::mesh::{AdapterSource, LinkStatus, Traffic};
use crate::options::Status;
use std::path::PathBuf;
use std::sync::Weak;
use std::time::Duration;
use stead_event::NodeId;
use stead_log::Leases;

impl RaftLog {
    /// Removes this node's WAL files, which hold copies of small objects, after a checkpoint. Returns false if a member
    /// still needs them; a later checkpoint then removes them.
    pub async fn erase_wal(&self) -> std::io::Result<bool> {
        self.consensus.erase_wal().await
    }

    /// The leader's node id, if known.
    pub fn leader_name(&self) -> Option<NodeId> {
        self.consensus.leader_name()
    }

    /// Whether peers report that this node was removed. The local log lacks a removal that happened while it was
    /// offline.
    pub fn is_removed(&self) -> bool {
        self.consensus.is_removed()
    }

    /// The mesh port, if the mesh is open.
    pub fn mesh_port(&self) -> Option<u16> {
        self.consensus.mesh_port()
    }

    /// Each peer's id, label and, if it is connected, traffic counters.
    pub fn traffic(&self) -> Vec<(NodeId, String, Option<Traffic>)> {
        self.consensus.traffic()
    }

    /// Spreads traffic to peers across these adapters once the mesh is open. Call it once, inside the runtime.
    pub fn use_adapters(&self, adapters: AdapterSource) {
        self.consensus.link.set_adapters(adapters);
    }

    /// The links to all peers that share at least two networks with this node.
    pub fn links(&self) -> Vec<LinkStatus> {
        self.consensus.link.get().map(|mesh| mesh.link_status()).unwrap_or_default()
    }

    /// The state of Raft and the WAL.
    pub fn status(&self) -> Status {
        self.consensus.status()
    }

    /// A write-ahead log file that was deleted, replaced or truncated while in use.
    pub fn lost_wal_file(&self) -> Option<PathBuf> {
        self.consensus.lost_wal_file()
    }

    /// Whether this node is the only voter.
    pub fn is_sole_voter(&self) -> bool {
        self.consensus.is_sole_voter()
    }

    /// The fatal error that stopped Raft, if any.
    pub fn failed(&self) -> Option<String> {
        self.consensus.failed()
    }

    /// Sets the lease table that serves renewals while this node is the leader.
    pub fn set_leases(&self, leases: Weak<dyn Leases>) {
        self.consensus.set_leases(leases)
    }

    /// Why this node has stopped serving, if it was rolled back, diverged or was superseded.
    pub fn quarantine(&self) -> Option<String> {
        self.consensus.quarantine()
    }

    /// The members that this node refuses, each with a sentence that names it and the reason.
    pub fn quarantined_peers(&self) -> Vec<(NodeId, String)> {
        self.consensus.quarantined_peers()
    }

    /// The members that this node refuses because their release is too old, each with the message for the operator.
    pub fn outdated_peers(&self) -> Vec<(NodeId, String)> {
        self.consensus.outdated_peers()
    }

    /// How long the node has been waiting for the disk of its data directory, if that is stalled.
    pub fn disk_stall(&self) -> Option<Duration> {
        self.consensus.disk_stall()
    }

    /// Sets the handler for a cluster-wide stop, a quarantine or a Raft failure. Calls it at once if a stop is
    /// pending.
    pub fn on_cluster_stop(&self, stop: Box<dyn Fn() + Send + Sync>) {
        self.consensus.on_cluster_stop(stop)
    }
}
