//! Implements the modules' [`Cluster`] interface on the consensus crate.

use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;
use stead_cluster::{ClusterError, GuestHandler, NodeStatus, RaftLog, Relay, Ticket};
use stead_event::{Cid, NodeId};
use stead_log::Leases;
use stead_module::async_trait;
use stead_module::cluster::{Cluster, JoinRequest, MemberStatus, RequestError, WakeHandler};

/// The node's cluster, as `Host::cluster` returns it.
///
/// The node also provides it as a service, for the methods whose types would make every module depend on
/// `stead-cluster`.
pub struct ClusterHandle {
    raft: Arc<RaftLog>,
}

impl ClusterHandle {
    pub(crate) fn new(raft: Arc<RaftLog>) -> Arc<Self> {
        Arc::new(Self { raft })
    }

    /// Opens the mesh if necessary and accepts guests on it. Returns what a guest needs to connect.
    pub async fn serve_guests(&self, handler: GuestHandler) -> Result<(Ticket, Option<Relay>), ClusterError> {
        self.raft.serve_guests(handler).await
    }

    /// The mesh port, if the mesh is open.
    pub fn mesh_port(&self) -> Option<u16> {
        self.raft.mesh_port()
    }
}

#[async_trait]
impl Cluster for ClusterHandle {
    async fn nodes(&self) -> Vec<MemberStatus> {
        self.raft.nodes().await.into_iter().map(member_status).collect()
    }

    fn members(&self) -> Vec<MemberStatus> {
        self.raft.recorded_nodes().into_iter().map(member_status).collect()
    }

    fn peer_ids(&self) -> Vec<(NodeId, bool)> {
        self.raft.peer_ids()
    }

    async fn online_members(&self) -> BTreeSet<NodeId> {
        self.raft.online_members().await
    }

    fn display_name(&self, node: &NodeId) -> String {
        self.raft.display_name(node)
    }

    fn leader_name(&self) -> Option<NodeId> {
        self.raft.leader_name()
    }

    fn is_removed(&self) -> bool {
        self.raft.is_removed()
    }

    fn members_lacking(&self, feature: &str) -> Vec<(NodeId, String)> {
        self.raft.members_lacking(feature)
    }

    fn block_owners(&self, cid: &Cid) -> Vec<NodeId> {
        let placement = self.raft.block_placement();
        placement.map_or_else(Vec::new, |placement| placement.owners(cid))
    }

    async fn pending_joins(&self) -> Vec<JoinRequest> {
        let requests = self.raft.pending_joins().await.into_iter();
        requests.map(|request| JoinRequest { node: request.node, code: request.code }).collect()
    }

    async fn request_peer(
        &self,
        peer: &NodeId,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, RequestError> {
        self.raft.request_peer(peer, request, timeout).await.map_err(request_error)
    }

    async fn broadcast(&self, request: Bytes, timeout: Duration) -> Vec<(NodeId, Result<Bytes, String>)> {
        self.raft.broadcast(request, timeout).await
    }

    fn set_leases(&self, leases: Weak<dyn Leases>) {
        self.raft.set_leases(leases);
    }

    fn served(&self) -> u64 {
        self.raft.served()
    }

    async fn request_sleep(&self) -> Result<(), RequestError> {
        self.raft.request_sleep().await.map_err(request_error)
    }

    fn mark_awake(&self) {
        self.raft.mark_awake();
    }

    fn on_wake(&self, handler: WakeHandler) {
        self.raft.on_wake(handler);
    }
}

fn member_status(status: NodeStatus) -> MemberStatus {
    MemberStatus {
        number: status.number,
        node: status.node,
        label: status.label,
        addresses: status.addresses,
        voter: status.voter,
        leader: status.leader,
        witness: status.witness,
        facts: status.facts,
        draining: status.draining,
        out: status.out,
        asleep: status.asleep,
        up: status.up,
    }
}

fn request_error(error: ClusterError) -> RequestError {
    match error {
        ClusterError::Refused(message) => RequestError::Refused(message),
        error => RequestError::Unavailable(error.to_string()),
    }
}
