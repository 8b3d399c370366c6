//! Opens and accepts link connections, and passes their requests to the mesh's handler.
//!
//! Both members dial, which lets a link through stateful firewalls although its ports are not fixed.

use super::bond::Bond;
use super::pairing::LinkAddress;
use super::{Adapter, Link, Peer};
use crate::mesh::{CONNECT, Incarnation, Mesh, Reply, Request, find, frame, serve, transport_builder, whole};
use bytes::Bytes;
use iroh::endpoint::{Connection, Incoming};
use iroh::{Endpoint, EndpointAddr, TransportAddr};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use stead_event::NodeId;
use stead_runtime::{Opaque, TaskKind};
use tokio::sync::Semaphore;

pub(super) const ALPN: &[u8] = b"stead-link/1";
/// Concurrent handshakes on one adapter.
const HANDSHAKES: usize = 64;

/// The endpoint of one adapter.
pub(super) struct Listener {
    pub adapter: Adapter,
    /// Whether another adapter is in the same subnet. Routing would then pick one for both, so the socket is bound to
    /// its interface.
    pub shares_subnet: bool,
    pub address: LinkAddress,
    pub endpoint: Opaque<Endpoint>,
}

/// The first message on a link. The peer returns its own if it accepts the link.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Hello {
    pub process: Incarnation,
    pub epoch: u64,
}

/// Sends `own`, and returns the peer's reply.
pub(super) async fn exchange_hello(connection: &Connection, own: Hello) -> Option<Hello> {
    let (mut send, mut receive) = connection.open_bi().await.ok()?;
    frame::write(&mut send, &own).await.ok()?;
    frame::read(&mut receive, frame::STRANGERS_MAX).await.ok()
}

/// The identity of a link connection.
#[derive(Clone)]
struct Route {
    node: NodeId,
    process: Incarnation,
    bond: Arc<Bond>,
    link: Arc<Link>,
}

impl Mesh {
    pub(super) async fn listen_on(
        self: &Arc<Self>,
        adapter: &Adapter,
        shares_subnet: bool,
    ) -> Result<Arc<Listener>, String> {
        // Segments must complete in order, or their acknowledgements would all arrive at the end.
        let transport = transport_builder().send_fairness(false).build();
        let builder = find::endpoint_builder((adapter.address, 0).into(), transport)?
            .secret_key(self.endpoint.secret_key().clone())
            .alpns(vec![ALPN.to_vec()]);
        let interface = shares_subnet.then(|| adapter.name.clone());
        let endpoint = netwatch::with_interface(interface, builder.bind()).await;
        let endpoint = endpoint.map_err(|error| error.to_string())?;
        let address = LinkAddress {
            address: *endpoint.bound_sockets().first().ok_or("no socket was bound")?,
            prefix: adapter.prefix,
            interface: adapter.name.clone(),
        };
        let listener = Arc::new(Listener {
            adapter: adapter.clone(),
            shares_subnet,
            address,
            endpoint: Opaque::new(endpoint),
        });
        self.tasks.spawn(TaskKind::Core, "link-listener", self.clone().accept_links(listener.clone()));
        Ok(listener)
    }

    async fn accept_links(self: Arc<Self>, listener: Arc<Listener>) {
        let handshakes = Arc::new(Semaphore::new(HANDSHAKES));
        while let Some(incoming) = listener.endpoint.accept().await {
            let Ok(permit) = handshakes.clone().try_acquire_owned() else {
                incoming.refuse();
                continue;
            };
            let (mesh, local) = (self.clone(), listener.address.clone());
            self.tasks.spawn(TaskKind::Core, "link", async move {
                let accepted = tokio::time::timeout(CONNECT, mesh.accept_link(incoming, &local)).await;
                drop(permit);
                if let Ok(Some((route, connection))) = accepted {
                    mesh.serve_link(route, connection).await;
                }
            });
        }
    }

    /// Accepts only the member process that the main connection has identified.
    async fn accept_link(&self, incoming: Incoming, local: &LinkAddress) -> Option<(Route, Connection)> {
        let connection = incoming.await.ok()?;
        let node = NodeId::from_public_key(connection.remote_id().as_bytes());
        if !self.service.get()?.is_member(&node) {
            return None;
        }
        let (mut send, mut receive) = connection.accept_bi().await.ok()?;
        let Hello { process, epoch } = frame::read(&mut receive, frame::STRANGERS_MAX).await.ok()?;
        let (bond, link) = {
            let peers = self.links.peers.lock();
            let peer = peers.get(&node)?;
            if peer.process != process || peer.epoch != epoch || peer.bond.is_closed() {
                return None;
            }
            (peer.bond.clone(), peer.links.iter().find(|link| link.local == *local)?.clone())
        };
        let own = Hello { process: self.incarnation, epoch };
        frame::write(&mut send, &own).await.ok()?;
        Some((Route { node, process, bond, link }, connection))
    }

    /// Connects a link in the background, unless an attempt is running.
    pub(super) fn dial(self: &Arc<Self>, node: &NodeId, peer: &Peer, link: Arc<Link>) {
        if link.dialing.swap(true, Ordering::AcqRel) {
            return;
        }
        let route = Route { node: node.clone(), process: peer.process, bond: peer.bond.clone(), link };
        let (mesh, epoch) = (self.clone(), peer.epoch);
        self.tasks.spawn(TaskKind::Core, "link", async move {
            let connection = mesh.connect_link(&route, epoch).await;
            route.link.dialing.store(false, Ordering::Release);
            if let Some(connection) = connection {
                mesh.serve_link(route, connection).await;
            }
        });
    }

    async fn connect_link(&self, route: &Route, epoch: u64) -> Option<Connection> {
        let listeners = self.links.listeners.lock().clone();
        let listener = listeners.iter().find(|listener| listener.address == route.link.local)?;
        let key = find::public_key(&route.node).ok()?;
        let address = EndpointAddr::from_parts(key, [TransportAddr::Ip(route.link.remote.address)]);
        let connecting = tokio::time::timeout(CONNECT, listener.endpoint.connect(address, ALPN));
        let connection = connecting.await.ok()?.ok()?;
        // Only the idle timeout applies, because the peer may already be sending on this connection.
        let remote = exchange_hello(&connection, Hello { process: self.incarnation, epoch }).await?;
        (remote == Hello { process: route.process, epoch }).then_some(connection)
    }

    async fn serve_link(self: Arc<Self>, route: Route, connection: Connection) {
        self.renew_session(&route.node);
        if route.bond.attach(&route.link, &connection) {
            self.tasks.spawn(TaskKind::Core, "link-sender", route.bond.clone().send_all());
            self.note_here(&route.node);
        }
        let handle = |id, pieces| {
            let (mesh, route) = (self.clone(), route.clone());
            self.tasks.spawn(TaskKind::Core, "link-request", async move {
                tokio::select! {
                    reply = mesh.handle_link_request(&route, pieces) => route.bond.reply(id, reply.as_ref()),
                    () = route.bond.closed() => {}
                }
            });
        };
        route.bond.receive_all(&route.link, &connection, handle).await;
    }

    async fn handle_link_request(&self, route: &Route, pieces: Vec<Bytes>) -> Option<Reply> {
        let request = whole::decode::<Request>(&pieces.concat().into());
        drop(pieces);
        match request {
            Err(error) => Some(Reply::Refused(frame::FrameError::Decode(error).to_string())),
            Ok(request) if self.drill.blocks(&request) => None,
            Ok(Request::Handshake(_)) => Some(Reply::Handshake(self.incarnation)),
            Ok(request) => {
                let service = self.service.get()?.as_ref();
                Some(serve::respond(self, service, route.node.clone(), Some(route.process), request).await)
            }
        }
    }
}
