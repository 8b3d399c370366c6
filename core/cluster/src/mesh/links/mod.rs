//! Uses all network adapters between two members.
//!
//! A *link* is a QUIC connection between two adapters in one subnet, authenticated by the node keys. Members that
//! have at least two links send all their requests through a *bond* of those links. The main connection still finds
//! the peer, identifies its process, and carries requests whenever no link is connected.
//!
//! A node with fewer than two adapters opens no socket and sends no request.

mod bond;
mod connect;
mod monitor;
mod pairing;
mod path;
mod schedule;
mod segment;
#[cfg(test)]
mod tests;

use super::{Incarnation, Mesh, PROBE_TIMEOUT, Reply, Request, Traffic, close_endpoint};
use bond::Bond;
use connect::Listener;
use pairing::LinkAddress;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use stead_event::NodeId;
use tokio::time::Instant;

/// The most adapters that a node uses.
const MAX_ADAPTERS: usize = 8;
/// A link that has never connected is reported as down after this time.
const CONNECT_GRACE: Duration = Duration::from_secs(10);

/// A local network adapter that may carry links.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Adapter {
    name: String,
    index: u32,
    address: IpAddr,
    prefix: u8,
}

impl Adapter {
    /// Describes an interface by its name, its index, and one address with its prefix length.
    pub fn new(name: String, index: u32, address: IpAddr, prefix: u8) -> Self {
        Self { name, index, address, prefix }
    }
}

/// Lists the current adapters, once for each of their addresses. It is called every few seconds.
pub type AdapterSource = Arc<dyn Fn() -> Vec<Adapter> + Send + Sync>;

/// The state of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LinkState {
    /// The link is new, and has not connected yet.
    Connecting,
    /// The link can carry traffic.
    Up,
    /// The link is disconnected, or the peer does not acknowledge data on it.
    Down,
}

/// A link to a peer, as this node sees it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LinkStatus {
    /// The peer.
    pub peer: NodeId,
    /// The peer's display name.
    pub peer_name: String,
    /// Whether the peer is connected over any route.
    pub peer_connected: bool,
    /// The local interface.
    pub interface: String,
    /// The local address.
    pub address: SocketAddr,
    /// Whether another local adapter is in the same subnet.
    pub shares_subnet: bool,
    /// The peer's interface.
    pub peer_interface: String,
    /// The peer's address.
    pub peer_address: SocketAddr,
    /// The state.
    pub state: LinkState,
    /// The send rate during recent large messages.
    pub bytes_per_second: Option<u64>,
    /// The round-trip time.
    pub round_trip: Option<Duration>,
    /// Message bytes that the peer acknowledged.
    pub sent_bytes: u64,
    /// Message bytes received.
    pub received_bytes: u64,
}

/// A member's link addresses. The request and the reply have the same form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LinkOffer {
    /// Counts the bonds between the two processes. Both adopt the higher value.
    epoch: u64,
    addresses: Vec<LinkAddress>,
}

#[derive(Default)]
pub(super) struct Links {
    started: AtomicBool,
    /// The highest epoch with any peer. New state starts above it, so it cannot continue an old bond.
    last_epoch: AtomicU64,
    listeners: Mutex<Vec<Arc<Listener>>>,
    peers: Mutex<HashMap<NodeId, Peer>>,
}

/// A pair of adapters. It outlives its connections.
struct Link {
    local: LinkAddress,
    remote: LinkAddress,
    created: Instant,
    /// The state that was last logged.
    logged: Mutex<LinkState>,
    dialing: AtomicBool,
    sent_bytes: AtomicU64,
    received_bytes: AtomicU64,
}

/// The links to one process of a member.
struct Peer {
    process: Incarnation,
    epoch: u64,
    /// Whether offers were exchanged in this epoch.
    agreed: bool,
    bond: Arc<Bond>,
    links: Vec<Arc<Link>>,
    /// The last offer that the peer accepted.
    offered: Option<LinkOffer>,
    next_offer: Instant,
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.bond.close();
    }
}

impl Peer {
    fn new(process: Incarnation, epoch: u64) -> Self {
        Self {
            process,
            epoch,
            agreed: false,
            bond: Bond::new(),
            links: Vec::new(),
            offered: None,
            next_offer: Instant::now(),
        }
    }

    fn begin_epoch(&mut self, epoch: u64) {
        self.bond.close();
        (self.epoch, self.agreed, self.bond) = (epoch, false, Bond::new());
        self.next_offer = Instant::now();
    }

    fn status(&self, link: &Arc<Link>) -> (LinkState, Option<u64>, Option<Duration>) {
        let is_new =
            || *link.logged.lock() == LinkState::Connecting && link.created.elapsed() < CONNECT_GRACE;
        self.bond.status(link).unwrap_or_else(|| match is_new() {
            true => (LinkState::Connecting, None, None),
            false => (LinkState::Down, None, None),
        })
    }
}

impl Links {
    fn addresses(&self) -> Vec<LinkAddress> {
        self.listeners.lock().iter().map(|listener| listener.address.clone()).collect()
    }

    /// Runs `action` on the state for `process`, after replacing that of another process or a closed bond.
    fn with_peer<T>(&self, node: &NodeId, process: Incarnation, action: impl FnOnce(&mut Peer) -> T) -> T {
        let mut peers = self.peers.lock();
        let new = || Peer::new(process, self.last_epoch.load(Ordering::Relaxed).saturating_add(1));
        let peer = peers.entry(node.clone()).or_insert_with(new);
        if peer.process != process {
            *peer = new();
        } else if peer.bond.is_closed() {
            peer.begin_epoch(peer.epoch.saturating_add(1));
        }
        let result = action(peer);
        self.last_epoch.fetch_max(peer.epoch, Ordering::Relaxed);
        result
    }

    fn bond(&self, node: &NodeId) -> Option<Arc<Bond>> {
        let bond = self.peers.lock().get(node)?.bond.clone();
        bond.is_connected().then_some(bond)
    }

    pub fn is_connected(&self, node: &NodeId) -> bool {
        self.bond(node).is_some()
    }

    /// Returns a future for the reply, or `None` if no link is connected.
    pub fn request<'a>(
        &self,
        node: &NodeId,
        request: &'a Request,
    ) -> Option<impl Future<Output = Result<Reply, String>> + use<'a>> {
        let bond = self.bond(node)?;
        Some(async move { bond.request(request).await })
    }

    /// Whether the peer's known process responds over a link.
    pub async fn responds(&self, node: &NodeId, own: Incarnation) -> bool {
        let handshake = Request::Handshake(own);
        let Some(reply) = self.request(node, &handshake) else {
            return false;
        };
        matches!(tokio::time::timeout(PROBE_TIMEOUT, reply).await, Ok(Ok(Reply::Handshake(_))))
    }

    pub fn traffic(&self, node: &NodeId) -> Option<Traffic> {
        Some(self.bond(node)?.traffic())
    }

    /// Closes the links to a peer. They reconnect after a new offer on the main connection.
    pub fn disconnect(&self, node: &NodeId) {
        if let Some(bond) = self.bond(node) {
            bond.close();
        }
    }

    pub async fn close(&self) {
        self.peers.lock().clear();
        let listeners = std::mem::take(&mut *self.listeners.lock());
        let closing = listeners.iter().map(|listener| close_endpoint(&listener.endpoint));
        futures::future::join_all(closing).await;
    }
}

impl Mesh {
    /// All links, ordered by peer and interface.
    pub fn link_status(&self) -> Vec<LinkStatus> {
        let listeners = self.links.listeners.lock().clone();
        let mut all = Vec::new();
        for (node, peer) in self.links.peers.lock().iter() {
            for link in &peer.links {
                let (state, bytes_per_second, round_trip) = peer.status(link);
                let mut local = listeners.iter().filter(|listener| listener.address == link.local);
                all.push(LinkStatus {
                    peer: node.clone(),
                    peer_name: self.name(node),
                    peer_connected: peer.bond.is_connected() || self.open(node).is_some(),
                    interface: link.local.interface.clone(),
                    address: link.local.address,
                    shares_subnet: local.any(|listener| listener.shares_subnet),
                    peer_interface: link.remote.interface.clone(),
                    peer_address: link.remote.address,
                    state,
                    bytes_per_second,
                    round_trip,
                    sent_bytes: link.sent_bytes.load(Ordering::Relaxed),
                    received_bytes: link.received_bytes.load(Ordering::Relaxed),
                });
            }
        }
        all.sort_by_cached_key(|link| (link.peer_name.clone(), link.peer.clone(), link.interface.clone()));
        all
    }
}
