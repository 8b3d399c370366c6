//! Method names of earlier releases.

use super::RaftLog;
use crate::error::ClusterError;
use crate::join::Waiting;
use crate::membership::PeerHandler;
use crate::replication::WakeHandler;
use crate::reports::RepairProgress;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Weak;
use std::time::Duration;
use stead_event::NodeId;
use stead_log::Leases;

impl RaftLog {
    /// Alias of [`Self::on_peer_request`].
    pub fn on_errand(&self, peer_handler: PeerHandler) {
        self.on_peer_request(peer_handler)
    }

    /// Alias of [`Self::broadcast`].
    pub async fn errand(&self, payload: Bytes, limit: Duration) -> Vec<(NodeId, Result<Bytes, String>)> {
        self.broadcast(payload, limit).await
    }

    /// Alias of [`Self::online_members`].
    pub async fn answering(&self) -> BTreeSet<NodeId> {
        self.online_members().await
    }

    /// Alias of [`Self::locate_member`].
    pub async fn look_for(&self, node: &NodeId, addresses: &[SocketAddr]) -> Result<(), ClusterError> {
        self.locate_member(node, addresses).await
    }

    /// Alias of [`Self::request_sleep`].
    pub async fn lie_down(&self) -> Result<(), ClusterError> {
        self.request_sleep().await
    }

    /// Alias of [`Self::mark_awake`].
    pub fn is_awake(&self) {
        self.mark_awake()
    }

    /// Alias of [`Self::set_leases`].
    pub fn keep_leases(&self, leases: Weak<dyn Leases>) {
        self.set_leases(leases)
    }

    /// Alias of [`Self::set_join_secrets`].
    pub fn share(&self, shared: Bytes) {
        self.set_join_secrets(shared)
    }

    /// Alias of [`Self::pending_joins`].
    pub async fn waiting(&self) -> Vec<Waiting> {
        self.pending_joins().await
    }

    /// Alias of [`Self::transfer_leadership`].
    pub async fn hand_over(&self) {
        self.transfer_leadership().await
    }

    /// Alias of [`Self::repair_progress`].
    pub async fn copies(&self) -> BTreeMap<NodeId, RepairProgress> {
        self.repair_progress().await
    }

    /// Alias of [`Self::on_wake`].
    pub fn on_call(&self, call: WakeHandler) {
        self.on_wake(call)
    }
}
