//! The Raft transport, on top of the mesh.

use crate::convert::{append_out, appended_in, vote_in, vote_out, vote_request_out, voted_in};
use crate::integrity::Integrity;
use crate::machine::{SnapshotContent, ViewExport};
use crate::members::DriverState;
use crate::mesh::{AdapterSource, Mesh, MeshError, Reply, Request, SnapshotOffer};
use crate::sealing::SealingKey;
use crate::types::{Member, TypeConfig, Vote, id_out};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::SnapshotOf;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use stead_event::NodeId;

/// Timeout of a heartbeat or a vote.
const SHORT: Duration = Duration::from_secs(2);
/// Timeout of a request with entries, which the peer syncs before it replies.
const ENTRIES: Duration = Duration::from_secs(10);
/// Timeout of a snapshot, which may transfer the whole log.
const SNAPSHOT: Duration = Duration::from_secs(24 * 3600);

/// Returns the key if every member can open sealed blocks.
type SealingSource = Box<dyn Fn() -> Option<SealingKey> + Send + Sync>;

/// The mesh, once there is one: a node that is alone has none.
#[derive(Clone, Default)]
pub(crate) struct Link {
    mesh: Arc<OnceLock<Arc<Mesh>>>,
    adapters: Arc<Mutex<Option<AdapterSource>>>,
    pub integrity: Arc<Integrity>,
    /// The members that are installing a snapshot from this node.
    receivers: Arc<Mutex<BTreeMap<NodeId, ViewExport>>>,
    /// The members that last reported installing a snapshot, from any source.
    heard: Arc<Mutex<BTreeSet<NodeId>>>,
    /// No Raft requests are sent, because this node gave up leadership and its disk is still stalled.
    muted: Arc<AtomicBool>,
    sealing: Arc<OnceLock<SealingSource>>,
}

impl Link {
    pub fn set(&self, mesh: Arc<Mesh>) {
        // Set once, during node startup.
        let _ = self.mesh.set(mesh);
        self.start_links();
    }

    pub fn set_adapters(&self, adapters: AdapterSource) {
        *self.adapters.lock() = Some(adapters);
        self.start_links();
    }

    /// The mesh and the adapters are set in either order.
    fn start_links(&self) {
        let adapters = self.adapters.lock().clone();
        if let (Some(mesh), Some(adapters)) = (self.get(), adapters) {
            mesh.start_links(adapters);
        }
    }

    pub fn get(&self) -> Option<&Arc<Mesh>> {
        self.mesh.get()
    }

    /// Call it once, before the mesh is set.
    pub fn set_sealing(&self, source: SealingSource) {
        self.sealing.get_or_init(|| source);
    }

    /// The key for blocks that go to a witness. `None` on a witness, and until an upgrade is complete.
    pub fn sealing_key(&self) -> Option<SealingKey> {
        self.sealing.get().and_then(|source| source())
    }

    pub fn set_muted(&self, muted: bool) {
        self.muted.store(muted, Ordering::SeqCst);
    }

    pub fn is_muted(&self) -> bool {
        self.muted.load(Ordering::SeqCst)
    }

    /// Whether any member is installing a snapshot.
    pub fn has_snapshot_receivers(&self) -> bool {
        let offered = !self.receivers.lock().is_empty();
        offered || !self.heard.lock().is_empty()
    }

    /// Whether a node is installing a snapshot. It handles no other Raft request meanwhile.
    pub fn is_snapshot_receiver(&self, node: &NodeId) -> bool {
        self.is_sending_snapshot(node) || self.heard.lock().contains(node)
    }

    /// Whether this node is sending a snapshot to a node.
    pub fn is_sending_snapshot(&self, node: &NodeId) -> bool {
        self.receivers.lock().contains_key(node)
    }

    /// The views of the snapshot that a node is being offered.
    pub fn offered_views(&self, node: &NodeId) -> ViewExport {
        self.receivers.lock().get(node).cloned().unwrap_or_default()
    }

    /// Records the members that report installing a snapshot.
    pub fn set_snapshot_receivers(&self, receivers: BTreeSet<NodeId>) {
        *self.heard.lock() = receivers;
    }

    /// A member's name, its addresses known to the mesh.
    pub fn reachable(&self, member: &Member) -> NodeId {
        let node = NodeId(member.name.clone());
        if let Some(mesh) = self.get() {
            mesh.set_name(&node, &member.label);
            mesh.learn(&node, member.addresses.iter().copied());
        }
        node
    }
}

impl RaftNetworkFactory<TypeConfig> for Link {
    type Network = Peer;

    async fn new_client(&mut self, _target: u64, member: &Member) -> Peer {
        Peer { link: self.clone(), node: self.reachable(member), is_witness: member.witness }
    }
}

/// Registers a member as a snapshot receiver until it is dropped.
struct SnapshotReceiver {
    link: Link,
    node: NodeId,
}

impl SnapshotReceiver {
    fn new(link: &Link, node: &NodeId, views: ViewExport) -> Self {
        link.receivers.lock().insert(node.clone(), views);
        Self { link: link.clone(), node: node.clone() }
    }
}

impl Drop for SnapshotReceiver {
    fn drop(&mut self) {
        self.link.receivers.lock().remove(&self.node);
    }
}

/// The Raft client for one member.
pub(crate) struct Peer {
    link: Link,
    node: NodeId,
    is_witness: bool,
}

fn unreachable(error: &(impl std::error::Error + 'static)) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::new(error))
}

fn network(error: &(impl std::error::Error + 'static)) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::new(error))
}

impl Peer {
    async fn request(&self, request: &Request, limit: Duration) -> Result<Reply, RPCError<TypeConfig>> {
        let Some(mesh) = self.link.get() else {
            return Err(unreachable(&io::Error::other("the cluster network has not started yet")));
        };
        if self.link.is_muted() {
            return Err(unreachable(&io::Error::other("this node's disk is stalled")));
        }
        if let Some(reason) = self.link.integrity.refusal(&self.node) {
            return Err(unreachable(&io::Error::other(reason)));
        }
        mesh.request(&self.node, request, limit).await.map_err(|error| match error {
            MeshError::Unreachable { .. } => unreachable(&error),
            MeshError::Lost { .. } | MeshError::Refused { .. } => network(&error),
        })
    }

    /// Offers this node's log as a snapshot, and returns once the peer has installed it.
    async fn offer(&self, offer: SnapshotOffer, views: ViewExport) -> Result<Reply, RPCError<TypeConfig>> {
        // Check the connection first: an offline node cannot accept the transfer.
        if let Some(mesh) = self.link.get() {
            let reached = mesh.reach(&self.node).await;
            reached.map_err(|error| unreachable(&error))?;
        }
        let _taker = SnapshotReceiver::new(&self.link, &self.node, views);
        self.request(&Request::Snapshot(offer), SNAPSHOT).await
    }

    async fn ask_for_vote(
        &self,
        request: &VoteRequest<TypeConfig>,
        pre: bool,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        match self.request(&Request::Vote(vote_request_out(request, pre)), SHORT).await? {
            Reply::Vote(answer) => Ok(voted_in(answer)),
            other => Err(network(&other.unexpected())),
        }
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotContent;

    async fn append_entries(
        &mut self,
        mut rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        if self.is_witness
            && let Some(key) = self.link.sealing_key()
        {
            rpc.entries = key.seal_entries(rpc.entries).await.map_err(|error| network(&error))?;
        }

        let limit = if rpc.entries.is_empty() { SHORT } else { ENTRIES };
        let request = append_out(&rpc).map_err(|e| network(&e))?;
        match self.request(&Request::Append(request), limit).await? {
            Reply::Append(answer) => Ok(appended_in(answer)),
            other => Err(network(&other.unexpected())),
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask_for_vote(&rpc, false).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask_for_vote(&rpc, true).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, SnapshotContent>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let Some(applied) = &snapshot.meta.last_log_id else {
            let empty = io::Error::other("no snapshot is available yet");
            return Err(StreamingError::Network(NetworkError::new(&empty)));
        };
        let marker = DriverState::new(applied, &snapshot.meta.last_membership).encode();
        let offer = SnapshotOffer {
            vote: vote_out(&vote),
            marker: (id_out(applied).1 + 1, marker.into()),
            heads: snapshot.snapshot.heads.clone(),
        };
        let answer = tokio::select! {
            answer = self.offer(offer, snapshot.snapshot.views.clone()) => answer?,
            never = snapshot.snapshot.views.expire() => match never {},
            closed = cancel => return Err(StreamingError::Closed(closed)),
        };
        match answer {
            Reply::Snapshot(vote) => Ok(SnapshotResponse::new(vote_in(vote))),
            other => Err(network(&other.unexpected()).into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = Request::Transfer(
            vote_out(request.from_leader()),
            *request.to_node_id(),
            request.last_log_id().map(id_out),
        );
        match self.request(&request, SHORT).await? {
            Reply::Done => Ok(Ok(())),
            other => Err(network(&other.unexpected())),
        }
    }
}
