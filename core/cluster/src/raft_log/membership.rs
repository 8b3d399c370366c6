//! The public methods of the membership component.

use super::RaftLog;
use crate::error::ClusterError;
use crate::join::PendingJoin;
use crate::membership::{NodeStatus, PeerHandler, RequiredFeatures, StalledJoin, Survival};
use crate::reports::RepairProgress;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;
use stead_event::NodeId;
use stead_placement::survive::Loss;

impl RaftLog {
    /// Stops the followers, then the leader, then this node. Returns the unreachable members.
    pub async fn stop_all(&self) -> Vec<NodeId> {
        self.membership.stop_all().await
    }

    /// Call it once this node's modules have stopped. If the whole cluster is stopping, it waits for the modules of
    /// the other members, whose final checkpoints need a quorum.
    pub async fn wait_for_stopping_peers(&self) {
        self.consensus.wait_for_stopping_peers().await
    }

    /// Removes a member. `judged` is the membership entry under which the caller found the removal safe
    /// ([`NodeStatus::described_at`]). Returns false and removes nothing if the membership has changed since.
    ///
    /// # Errors
    /// [`ClusterError::Refused`] if the node is not a member, or is the last one.
    pub async fn remove(&self, node: &NodeId, judged: Option<(u64, u64)>) -> Result<bool, ClusterError> {
        self.membership.remove(node, judged).await
    }

    /// Publishes this node's label, addresses and facts if they changed.
    ///
    /// # Errors
    /// If the leader does not accept the update.
    pub async fn describe(&self) -> Result<(), ClusterError> {
        self.membership.describe().await
    }

    /// Starts or cancels a drain. Replicas move in the background; see [`Self::repair_progress`].
    ///
    /// # Errors
    /// [`ClusterError::Refused`] if the node is not a member, or is the only one that stores data.
    pub async fn drain(&self, node: &NodeId, drain: bool) -> Result<(), ClusterError> {
        self.membership.drain(node, drain).await
    }

    /// Disconnects other members for 1 to 600 seconds.
    ///
    /// # Errors
    /// [`ClusterError::Mesh`] if one is unreachable. The drill is then cancelled on all.
    pub async fn drill(&self, nodes: &[NodeId], seconds: u32) -> Result<(), ClusterError> {
        self.membership.drill(nodes, seconds).await
    }

    /// Ends all drills. Returns the unreachable members, whose drills end on their own timers.
    pub async fn end_drill(&self) -> Vec<NodeId> {
        self.membership.end_drill().await
    }

    /// Sets the handler for [`Self::broadcast`] and [`Self::query_peers`].
    pub fn on_peer_request(&self, peer_handler: PeerHandler) {
        self.membership.on_peer_request(peer_handler)
    }

    /// Sends a request to all members, including this node. Omits members that do not reply within `limit`.
    pub async fn broadcast(&self, payload: Bytes, limit: Duration) -> Vec<(NodeId, Result<Bytes, String>)> {
        self.membership.broadcast(payload, limit).await
    }

    /// The other members, and whether each is a witness. Performs no I/O.
    pub fn peer_ids(&self) -> Vec<(NodeId, bool)> {
        self.consensus.select_members(|_, member| {
            let node = NodeId(member.name.clone());
            (node != self.consensus.node).then_some((node, member.witness))
        })
    }

    /// The reachable members, including this node. Needs no leader.
    pub async fn online_members(&self) -> BTreeSet<NodeId> {
        self.membership.online_members().await
    }

    /// Sets this node's features. The other members learn them within seconds if there is a leader.
    pub fn report_features(&self, features: BTreeSet<String>) {
        self.membership.report_features(features)
    }

    /// Sets the source of the features that a joining node must support. Call it once, before the node admits members.
    pub fn require_features(&self, required: RequiredFeatures) {
        self.membership.require_features(required)
    }

    /// The id and label of every member that has not reported `feature`. Performs no I/O.
    pub fn members_lacking(&self, feature: &str) -> Vec<(NodeId, String)> {
        self.membership.members_lacking(feature)
    }

    /// A member's name for messages, or its short id if the name is unknown.
    pub fn display_name(&self, node: &NodeId) -> String {
        self.consensus.display_name(node)
    }

    /// Online and total voters of each voter set. Probes the voters directly if the leader is unreachable.
    pub async fn votes(&self) -> Vec<(usize, usize)> {
        self.membership.votes().await
    }

    /// The status of every member.
    pub async fn nodes(&self) -> Vec<NodeStatus> {
        self.membership.nodes().await
    }

    /// Like [`Self::nodes`], but performs no I/O, and so does not know which members are online.
    pub fn recorded_nodes(&self) -> Vec<NodeStatus> {
        self.membership.statuses(None)
    }

    /// Connects to a member at new addresses.
    ///
    /// # Errors
    /// [`ClusterError::Refused`] if no node with its key responds there.
    pub async fn locate_member(&self, node: &NodeId, addresses: &[SocketAddr]) -> Result<(), ClusterError> {
        self.membership.locate_member(node, addresses).await
    }

    /// The number of block and append requests served to peers since startup.
    pub fn served(&self) -> u64 {
        self.membership.served()
    }

    /// Gives up leadership and asks for permission to sleep. Call [`Self::mark_awake`] afterwards.
    ///
    /// # Errors
    /// [`ClusterError::Refused`] if the cluster needs this node.
    pub async fn request_sleep(&self) -> Result<(), ClusterError> {
        self.membership.request_sleep().await
    }

    /// Records that this node woke up or did not suspend. Notifies the leader in the background.
    pub fn mark_awake(&self) {
        self.membership.mark_awake()
    }

    /// Computes fault tolerance from member status and repair progress.
    pub async fn survival(
        &self,
        nodes: &[NodeStatus],
        copies: &BTreeMap<NodeId, RepairProgress>,
    ) -> Survival {
        self.membership.survival(nodes, copies).await
    }

    /// The failures that lose no data if every member that is syncing, asleep or in an unknown state has its replicas.
    /// [`Self::survival`] counts verified replicas only, so a loss there is unverified if it is listed here.
    pub async fn survivable_once_verified(&self, nodes: &[NodeStatus]) -> Vec<Loss> {
        self.membership.survivable_once_verified(nodes).await
    }

    /// Transfers leadership to an online voter.
    pub async fn step_down(&self) -> Result<(), ClusterError> {
        self.membership.step_down().await
    }

    /// Sets the source of the secrets that new members receive. Its argument is whether the new member is a witness.
    /// No node is admitted before this call.
    pub fn set_join_secrets(&self, secrets: Box<dyn Fn(bool) -> Result<Bytes, String> + Send + Sync>) {
        self.membership.set_join_secrets(secrets)
    }

    /// The pending join requests on all reachable members.
    pub async fn pending_joins(&self) -> Vec<PendingJoin> {
        self.membership.pending_joins().await
    }

    /// Approves the join request with this code, on any member.
    ///
    /// # Errors
    /// [`ClusterError::Refused`] if there is no such request; [`ClusterError::Mesh`] if a member did not reply.
    pub async fn approve(&self, code: &str) -> Result<NodeId, ClusterError> {
        self.membership.approve(code).await
    }

    /// Waits until a member has caught up with the leader, for as long as it makes progress. `on_progress` receives the
    /// finished and the total work.
    ///
    /// # Errors
    /// The cause, once progress has ended.
    pub async fn wait_for_member(
        &self,
        node: &NodeId,
        on_progress: &(dyn Fn(u64, u64) + Send + Sync),
    ) -> Result<(), StalledJoin> {
        self.membership.wait_for_member(node, on_progress).await
    }

    /// Waits a few seconds for a new member to connect to all running members. Returns those that remain.
    pub async fn members_not_connected_to(&self, node: &NodeId) -> Vec<NodeId> {
        self.membership.members_not_connected_to(node).await
    }

    /// The pairs of running members that have been unable to connect to each other for some time. Needs no leader.
    pub async fn disconnected_pairs(&self) -> BTreeSet<(NodeId, NodeId)> {
        self.membership.disconnected_pairs().await
    }

    /// A best-effort [`Self::step_down`] with a short timeout. Call it before stopping, to avoid an election timeout.
    pub async fn transfer_leadership(&self) {
        self.membership.transfer_leadership().await
    }

    /// Sends an opaque request to the [`crate::PeerHandler`] of another member. `timeout` starts once it is connected.
    ///
    /// # Errors
    /// If the peer is not a member, is unreachable or refuses the request.
    pub async fn request_peer(
        &self,
        peer: &NodeId,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, ClusterError> {
        self.membership.request_peer(peer, request, timeout).await
    }

    /// Sends an opaque request to the [`crate::PeerHandler`] handler of each peer, and returns the successful replies.
    pub async fn query_peers(&self, peers: &[NodeId], request: Bytes) -> Vec<(NodeId, Bytes)> {
        self.membership.query_peers(peers, request).await
    }
}
