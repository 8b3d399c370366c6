//! The mesh: QUIC connections between nodes, which are identified by their Ed25519 keys.
//!
//! This module owns the UDP port, the connections, the framing and the authorization of requests. Connections are
//! authenticated and encrypted. A non-member can only ask to join. Every request has a timeout. The mesh uses no
//! external service, except the configured relay and the DNS lookup of its name.

mod book;
mod close;
mod congestion;
mod drill;
mod find;
mod frame;
mod guest;
mod handshake;
mod links;
mod relay;
mod serve;
#[cfg(test)]
mod tests;
mod traffic;
mod version;
mod whole;
mod wire;

pub use guest::{Guest, GuestHandler, GuestStream};
pub(crate) use handshake::{Incarnation, Session};
pub use links::{Adapter, AdapterSource, LinkState, LinkStatus};
pub use relay::{Relay, RelayError};
pub(crate) use serve::Service;
pub use traffic::Traffic;
pub use version::UPGRADE_STEP;
pub(crate) use version::{is_outdated_report, outdated_message};
pub(crate) use wire::{
    AppendEntries, AppendReply, Connections, Description, Grant, JoinRequest, NodeHealth, Proposed, Reply,
    Request, SnapshotOffer, VoteReply, WireEntry, WireId, WireVote, WireVoteRequest,
};

use crate::error::ClusterError;
use crate::lifecycle::TaskScope;
use close::close_endpoint;
use frame::FrameError;
use futures::future::BoxFuture;
use iroh::endpoint::{Connection, IdleTimeout, QuicTransportConfig, QuicTransportConfigBuilder};
use iroh::{Endpoint, EndpointAddr, SecretKey};
use parking_lot::Mutex;
use serve::Handshake;
use std::collections::{BTreeSet, HashMap};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use stead_event::NodeId;
use stead_runtime::{Opaque, TaskKind, Tasks};
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The name and version of the framing. Requests evolve within it (see `version`). A release that changes the framing
/// must also offer the previous name.
const ALPN: &[u8] = b"stead/2";
/// Maximum concurrent requests per connection.
const STREAMS: u32 = 256;
/// Connection timeout.
const CONNECT: Duration = Duration::from_secs(3);
/// Timeout for probing the previous process of a peer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for ending address probes. The QUIC library waits up to 3 s for a silent peer.
const CLOSE: Duration = Duration::from_secs(4);
/// Idle timeout of a connection.
const IDLE: Duration = Duration::from_secs(6);
/// Redundancy-alive interval.
const KEEP_ALIVE: Duration = Duration::from_millis(1500);
/// The reply to a non-member's request. Peers match on this text, so it must not change.
const NO_MEMBER: &str = "you are not a member of this cluster";

/// The failure of a peer request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MeshError {
    /// The request was not sent completely, so it had no effect.
    #[error("node {node} is unreachable: {why}")]
    Unreachable {
        /// The peer's display name.
        node: String,
        /// The library's words.
        why: String,
    },
    /// The request was sent but got no reply. It may have taken effect.
    #[error("node {node} did not respond: {why}")]
    Lost {
        /// The peer's display name.
        node: String,
        /// The cause.
        why: String,
    },
    /// The peer refused the request.
    #[error("node {node} refused: {why}")]
    Refused {
        /// The peer's display name.
        node: String,
        /// The peer's message.
        why: String,
    },
}

/// The options of a mesh.
pub(crate) struct MeshOptions {
    /// The node's secret key.
    pub secret: [u8; 32],
    /// The UDP address. Port zero picks a free port.
    pub listen: SocketAddr,
    /// The relay server for peers without a direct path.
    pub relay: Option<Relay>,
    /// The task registry.
    pub tasks: Tasks,
    /// Which process this is.
    pub incarnation: Incarnation,
}

/// This node's end of the mesh.
pub(crate) struct Mesh {
    endpoint: Opaque<Endpoint>,
    own: NodeId,
    listen: SocketAddr,
    relay: Option<Relay>,
    tasks: TaskScope,
    /// The address probes, each with its own endpoint. They end with the mesh.
    finding: Tasks,
    incarnation: Incarnation,
    sessions: handshake::Sessions,
    releases: version::Releases,
    book: book::AddressBook,
    links: links::Links,
    connections: Mutex<HashMap<NodeId, Connection>>,
    /// Locked during a connection attempt, so that each peer has one at a time.
    making: Mutex<HashMap<NodeId, Arc<tokio::sync::Mutex<Option<FailedAttempt>>>>>,
    /// The request handler, once it is set.
    service: OnceLock<Arc<dyn Service>>,
    guests: OnceLock<guest::Guests>,
    drill: drill::Isolation,
    /// Nodes whose last connection attempt failed, and since when. Only the caller that retries waits for them.
    away: Mutex<HashMap<NodeId, Instant>>,
    /// The peers whose last reply was that this node is not a member.
    refusers: Mutex<BTreeSet<NodeId>>,
}

/// The last connection attempt to a peer, if it failed.
struct FailedAttempt {
    started: Instant,
    reason: String,
}

/// The QUIC library closes sockets in the background, so a node that restarts in one process may find its port in use.
async fn wait_for_port(address: SocketAddr) {
    for _ in 0..25 {
        if !std::net::UdpSocket::bind(address).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// ACK frequency must stay off. noq 1.6 writes that frame without checking for space, and aborts the process when it
/// follows a short packet in a segmentation batch, as after a delayed handshake.
fn transport_builder() -> QuicTransportConfigBuilder {
    let idle = IdleTimeout::try_from(IDLE).ok();
    QuicTransportConfig::builder()
        .max_concurrent_bidi_streams(STREAMS.into())
        .max_concurrent_uni_streams(0_u32.into())
        .congestion_controller_factory(Arc::new(congestion::Factory))
        .max_idle_timeout(idle)
        .keep_alive_interval(KEEP_ALIVE)
}

fn transport() -> QuicTransportConfig {
    transport_builder().build()
}

impl Mesh {
    /// Binds the port. No request is handled before [`Self::serve`].
    pub async fn start(options: MeshOptions) -> Result<Arc<Self>, ClusterError> {
        wait_for_port(options.listen).await;
        let secret = SecretKey::from_bytes(&options.secret);
        let own = NodeId::from_public_key(secret.public().as_bytes());
        let failed = |why: String| ClusterError::Mesh(format!("cannot listen on {}: {why}", options.listen));
        let builder = find::endpoint_builder(options.listen, transport())
            .map_err(failed)?
            .secret_key(secret)
            .alpns(vec![ALPN.to_vec(), guest::ALPN.to_vec()]);
        let builder = match &options.relay {
            Some(relay) => relay.with(builder),
            None => builder,
        };
        let endpoint = builder.bind().await.map_err(|error| failed(error.to_string()))?;
        if !netwatch::is_in_use() {
            tracing::warn!(
                "this program lacks the netwatch patch: a network change can disconnect the node, and adapters in \
                 one subnet share one link; add the [patch.crates-io] entries of docs/reference/library.md"
            );
        }
        let bound = endpoint.bound_sockets().first().copied().unwrap_or(options.listen);
        Ok(Arc::new(Self {
            endpoint: Opaque::new(endpoint),
            own,
            listen: bound,
            relay: options.relay,
            tasks: TaskScope::new(options.tasks),
            finding: Tasks::new(),
            incarnation: options.incarnation,
            sessions: handshake::Sessions::default(),
            releases: version::Releases::default(),
            book: book::AddressBook::default(),
            links: links::Links::default(),
            connections: Mutex::default(),
            making: Mutex::default(),
            away: Mutex::default(),
            refusers: Mutex::default(),
            drill: drill::Isolation::default(),
            service: OnceLock::new(),
            guests: OnceLock::new(),
        }))
    }

    /// Starts handling peer requests.
    pub fn serve(self: &Arc<Self>, service: Arc<dyn Service>) {
        // Called once, during node startup.
        let _ = self.service.set(service.clone());
        // A joining node connects before it can serve, and the member may reuse that connection.
        let earlier = self.connections.lock().clone();
        for (node, connection) in &earlier {
            if let Some(process) = self.process(node) {
                self.serve_outgoing(node, connection, process);
            }
        }
        let serving =
            serve::accept(self.clone(), Endpoint::clone(&self.endpoint), self.tasks.clone(), service);
        self.tasks.spawn(TaskKind::Core, "mesh", serving);
    }

    /// This node's advertised addresses.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        if !self.listen.ip().is_unspecified() {
            return vec![self.listen];
        }
        let own = self.endpoint.addr();
        let told = own.ip_addrs().filter(|address| self.is_advertised(address.ip()));
        told.copied().take(book::ADDRESSES).collect()
    }

    /// The port that is listened on.
    pub fn port(&self) -> u16 {
        self.listen.port()
    }

    /// The bound address, which may be unspecified.
    pub fn listens_at(&self) -> SocketAddr {
        self.listen
    }

    /// Records a node's name for errors and logs.
    pub fn set_name(&self, node: &NodeId, name: &str) {
        self.book.set_name(node, name);
    }

    /// A node's display name, or its short id if the name is unknown.
    pub fn name(&self, node: &NodeId) -> String {
        self.book.name(node)
    }

    /// Adds a node's advertised addresses.
    pub fn learn(&self, node: &NodeId, addresses: impl IntoIterator<Item = SocketAddr>) {
        self.book.learn(node, addresses);
    }

    /// Replaces a node's advertised addresses and hints.
    pub fn relearn(&self, node: &NodeId, addresses: impl IntoIterator<Item = SocketAddr>) {
        self.book.relearn(node, addresses);
    }

    /// Adds a third party's hints about a node's addresses. They are used only if the node proves its key there.
    pub fn hear(&self, node: &NodeId, addresses: impl IntoIterator<Item = SocketAddr>) {
        if self.book.hear(node, addresses) {
            self.away.lock().remove(node);
        }
    }

    /// Connects to a node, unless it is connected.
    pub async fn reach(self: &Arc<Self>, node: &NodeId) -> Result<(), MeshError> {
        if self.links.is_connected(node) {
            return Ok(());
        }
        self.connection(node).await.map(drop)
    }

    /// Like [`Self::request`], but `limit` includes connecting. Only for optional queries: connecting through a relay takes
    /// over a second, so a short limit can miss a healthy peer.
    pub async fn try_request(
        self: &Arc<Self>,
        node: &NodeId,
        request: &Request,
        limit: Duration,
    ) -> Option<Reply> {
        tokio::time::timeout(limit, self.request(node, request, limit)).await.ok()?.ok()
    }

    /// Sends a request. `limit` starts once the peer is connected; connecting has its own timeout.
    pub fn request<'a>(
        self: &'a Arc<Self>,
        node: &'a NodeId,
        request: &'a Request,
        limit: Duration,
    ) -> BoxFuture<'a, Result<Reply, MeshError>> {
        Box::pin(self.exchange(node, request, limit))
    }

    async fn exchange(
        self: &Arc<Self>,
        node: &NodeId,
        request: &Request,
        limit: Duration,
    ) -> Result<Reply, MeshError> {
        if self.drill.is_on() {
            return Err(MeshError::Unreachable {
                node: self.name(node),
                why: "this node is isolated for a drill".into(),
            });
        }

        // An outdated member gets no requests, except that of a new node to leave the cluster again.
        let is_leaving = matches!(request, Request::Remove(removed) if *removed == self.own);
        if !is_leaving && self.outdated(node).is_some() {
            // A new handshake shows whether it was upgraded.
            self.reach(node).await?;
            if let Some(why) = self.outdated(node) {
                return Err(MeshError::Unreachable { node: self.name(node), why });
            }
        }

        let lost = |why: String| MeshError::Lost { node: self.name(node), why };
        let timed_out = |_| lost(format!("timed out after {limit:?}"));
        let (reply, connection) = match self.links.request(node, request) {
            Some(reply) => {
                let reply = tokio::time::timeout(limit, reply).await.map_err(timed_out)?;
                (reply.map_err(lost)?, None)
            }
            None => {
                let connection = self.connection(node).await?;
                let reply = tokio::time::timeout(limit, self.exchange_on(&connection, node, request)).await;
                (reply.map_err(timed_out)??, Some(connection))
            }
        };
        match reply {
            Reply::Refused(why) => {
                if why == NO_MEMBER {
                    self.refusers.lock().insert(node.clone());
                }
                Err(MeshError::Refused { node: self.name(node), why })
            }
            Reply::Superseded(why) => {
                // A new handshake determines which process is the member.
                self.links.disconnect(node);
                if let Some(connection) = connection {
                    self.drop_connection(node, &connection);
                }
                Err(MeshError::Unreachable { node: self.name(node), why })
            }
            reply => {
                self.refusers.lock().remove(node);
                Ok(reply)
            }
        }
    }

    /// Sends a request over the main connection.
    async fn exchange_on(
        &self,
        connection: &Connection,
        node: &NodeId,
        request: &Request,
    ) -> Result<Reply, MeshError> {
        let lost = |error: FrameError| MeshError::Lost { node: self.name(node), why: error.to_string() };
        let (mut send, mut receive) = connection.open_bi().await.map_err(|error| {
            self.drop_connection(node, connection);
            MeshError::Unreachable { node: self.name(node), why: error.to_string() }
        })?;
        frame::write(&mut send, request).await.map_err(lost)?;
        // This fails if the peer has already read the request and closed the stream.
        let _ = send.finish();
        frame::read(&mut receive, frame::MAX).await.map_err(|error| {
            if matches!(error, FrameError::Stream(_)) {
                self.drop_connection(node, connection);
            }
            lost(error)
        })
    }

    /// The peers whose last reply was that this node is not a member.
    pub fn refusers(&self) -> BTreeSet<NodeId> {
        self.refusers.lock().clone()
    }

    /// Whether the last attempt to connect to a peer failed.
    pub fn is_offline(&self, node: &NodeId) -> bool {
        self.away.lock().contains_key(node)
    }

    /// For how long every attempt to connect to a peer has failed; `None` if the last one did not.
    pub fn offline_for(&self, node: &NodeId) -> Option<Duration> {
        self.away.lock().get(node).map(Instant::elapsed)
    }

    fn note_away(&self, node: &NodeId, why: &str) {
        if self.links.is_connected(node) || self.is_offline(node) {
            return;
        }
        self.away.lock().insert(node.clone(), Instant::now());

        // A stopping node cancels its attempts, which says nothing about the peer.
        if !self.finding.shutdown_signal().is_set() {
            tracing::warn!(%node, name = self.name(node), why, "peer is not responding");
        }
    }

    fn note_here(&self, node: &NodeId) {
        if self.away.lock().remove(node).is_some() {
            tracing::info!(%node, name = self.name(node), "peer is responding again");
        }
    }

    /// Uses a member's incoming connection for requests to it.
    fn adopt(&self, node: &NodeId, connection: &Connection) {
        self.note_here(node);
        self.connections.lock().insert(node.clone(), connection.clone());
    }

    fn drop_connection(&self, node: &NodeId, connection: &Connection) {
        let mut connections = self.connections.lock();
        if connections.get(node).is_some_and(|known| known.stable_id() == connection.stable_id()) {
            connections.remove(node);
        }
    }

    fn open(&self, node: &NodeId) -> Option<Connection> {
        let connections = self.connections.lock();
        let known = connections.get(node)?;
        known.close_reason().is_none().then(|| known.clone())
    }

    async fn connection(self: &Arc<Self>, node: &NodeId) -> Result<Connection, MeshError> {
        if let Some(open) = self.open(node) {
            return Ok(open);
        }
        let making = self.making.lock().entry(node.clone()).or_default().clone();
        let unreachable = |why: String| MeshError::Unreachable { node: self.name(node), why };
        let requested = Instant::now();
        let was_away = self.is_offline(node);
        let mut last = match making.clone().try_lock_owned() {
            Ok(last) => last,
            Err(_) if was_away => return Err(unreachable("a recent connection attempt failed".into())),
            Err(_) => making.lock_owned().await,
        };
        if let Some(open) = self.open(node) {
            return Ok(open);
        }
        // Waiting requests share one attempt. An earlier one does not count, as it may have lacked the peer's new address.
        if let Some(failed) = last.as_ref().filter(|failed| failed.started > requested) {
            return Err(unreachable(failed.reason.clone()));
        }
        // The attempt outlives the caller, because Raft's timeout can be shorter than a slow connection setup.
        let (mesh, to) = (self.clone(), node.clone());
        let (done, made) = oneshot::channel();
        self.tasks.spawn(TaskKind::Core, "mesh-connect", async move {
            let started = Instant::now();
            let made = mesh.make(&to).await;
            *last = made.clone().err().map(|reason| FailedAttempt { started, reason });
            drop(last);
            let _ = done.send(made);
        });
        made.await.unwrap_or_else(|_| Err("this node is stopping".into())).map_err(unreachable)
    }

    /// Connects to a node, and serves its requests on that connection.
    async fn make(self: &Arc<Self>, node: &NodeId) -> Result<Connection, String> {
        let (connection, process) = match (self.connect(node).await, self.open(node)) {
            (Ok(made), _) => made,
            // It came back meanwhile, and has made one itself.
            (Err(_), Some(open)) => return Ok(open),
            (Err(why), None) => {
                self.note_away(node, &why);
                return Err(why);
            }
        };
        self.note_here(node);
        self.connections.lock().insert(node.clone(), connection.clone());
        self.serve_outgoing(node, &connection, process);
        Ok(connection)
    }

    /// Serves the peer's requests on a connection that this node opened.
    fn serve_outgoing(self: &Arc<Self>, node: &NodeId, connection: &Connection, process: Incarnation) {
        if let Some(service) = self.service.get() {
            let answering = serve::serve_requests(
                connection.clone(),
                node.clone(),
                (self.clone(), service.clone()),
                Handshake::by(process),
                None,
            );
            self.tasks.spawn(TaskKind::Core, "mesh-connection", answering);
        }
    }

    async fn connect(&self, node: &NodeId) -> Result<(Connection, Incarnation), String> {
        let key = find::public_key(node)?;
        let connecting = async {
            let address = EndpointAddr::from_parts(key, [self.route_to(node, key).await?]);
            let connected = self.endpoint.connect(address, ALPN).await;
            let connection = connected.map_err(|error| error.to_string())?;
            let process = self.handshake(node, &connection).await?;
            Ok((connection, process))
        };
        match tokio::time::timeout(CONNECT, connecting).await {
            Ok(connected) => connected,
            Err(_) => Err(format!("connection timed out after {CONNECT:?}")),
        }
    }

    /// Ends all connections and gives the port back.
    pub async fn close(&self) {
        self.connections.lock().clear();
        self.finding.shutdown();
        let found = self.finding.drain(TaskKind::Background, CLOSE);
        tokio::join!(close_endpoint(&self.endpoint), self.links.close(), found);
        self.tasks.cancel().await;
    }

    /// Closes the mesh from a destructor, unless it is already closed.
    pub fn close_in_background(self: &Arc<Self>) {
        if !self.endpoint.is_closed() && tokio::runtime::Handle::try_current().is_ok() {
            let mesh = self.clone();
            self.tasks.parent().spawn(TaskKind::Core, "mesh-close", async move { mesh.close().await });
        }
    }

    /// This node.
    pub fn own(&self) -> &NodeId {
        &self.own
    }
}
