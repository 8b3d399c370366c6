//! Serves peer requests, with one task per connection and per request. Both are limited.
//!
//! It runs until the mesh is closed, because a stopping node needs its peers to drain its clients.

use super::handshake::Incarnation;
use super::wire::{Reply, Request};
use super::{Mesh, NO_MEMBER, frame};
use crate::lifecycle::TaskScope;
use async_trait::async_trait;
use iroh::Endpoint;
use iroh::endpoint::{Connection, Incoming, RecvStream, SendStream};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_runtime::TaskKind;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Connections that may be open at once; a member needs one or two.
const CONNECTIONS: usize = 512;
/// Connections of nodes that are no members.
const STRANGERS: usize = 16;
/// Timeout for a QUIC handshake, and for reading a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The handler of peer requests.
#[async_trait]
pub(crate) trait Service: Send + Sync + 'static {
    /// Whether a node is a member, and so may send any request.
    fn is_member(&self, node: &NodeId) -> bool;

    /// Called after a request of a non-member was refused.
    fn refused(&self);

    /// Called when a member reports that another process is active as this node.
    fn superseded(&self, by: &NodeId, why: &str);

    /// Start count and id of the last run of `node` that passed verification.
    fn last_verified_run(&self, _node: &NodeId) -> Option<(u64, u64)> {
        None
    }

    /// Handles a request. `from` is a member, unless the request is part of a join.
    async fn answer(&self, from: NodeId, request: Request) -> Reply;
}

pub(super) async fn accept(mesh: Arc<Mesh>, endpoint: Endpoint, tasks: TaskScope, service: Arc<dyn Service>) {
    let all = Arc::new(Semaphore::new(CONNECTIONS));
    let strangers = Arc::new(Semaphore::new(STRANGERS));
    while let Some(incoming) = endpoint.accept().await {
        let Ok(permit) = all.clone().try_acquire_owned() else {
            incoming.refuse();
            continue;
        };
        let (mesh, service, strangers) = (mesh.clone(), service.clone(), strangers.clone());
        tasks.spawn(TaskKind::Core, "mesh-connection", async move {
            connection(&mesh, incoming, service, strangers).await;
            drop(permit);
        });
    }
}

async fn connection(
    mesh: &Arc<Mesh>,
    incoming: Incoming,
    service: Arc<dyn Service>,
    strangers: Arc<Semaphore>,
) {
    let Ok(Ok(connection)) = tokio::time::timeout(REQUEST_TIMEOUT, incoming).await else {
        return;
    };
    if connection.alpn() == super::guest::ALPN {
        return mesh.serve_guest(connection).await;
    }
    let from = NodeId::from_public_key(connection.remote_id().as_bytes());
    let member = service.is_member(&from);
    let stranger = if member {
        None
    } else {
        let Ok(permit) = strangers.try_acquire_owned() else {
            connection.close(1_u32.into(), b"too many pending connections");
            return;
        };
        Some(permit)
    };
    serve_requests(connection, from, (mesh.clone(), service), Handshake::default(), stranger).await;
}

/// The peer's process on a connection, once the handshake is complete.
#[derive(Clone, Default)]
pub(super) struct Handshake(Arc<Mutex<Option<Incarnation>>>);

impl Handshake {
    /// The completed handshake of an outgoing connection.
    pub fn by(process: Incarnation) -> Self {
        Self(Arc::new(Mutex::new(Some(process))))
    }

    /// Whether the peer is the member's current process.
    fn is_current(&self, mesh: &Mesh, from: &NodeId) -> bool {
        let process = *self.0.lock();
        mesh.session(from).is_some_and(|session| Some(session.process) == process)
    }
}

/// Serves the requests on an incoming or outgoing connection. A non-member holds the permit `stranger` until it is
/// admitted, and then continues on the same connection.
pub(super) async fn serve_requests(
    connection: Connection,
    from: NodeId,
    (mesh, service): (Arc<Mesh>, Arc<dyn Service>),
    handshake: Handshake,
    mut stranger: Option<OwnedSemaphorePermit>,
) {
    let tasks = mesh.tasks.clone();
    while let Ok((send, receive)) = connection.accept_bi().await {
        stranger = stranger.filter(|_| !service.is_member(&from));
        let (mesh, service, handshake) = (mesh.clone(), service.clone(), handshake.clone());
        let (from, connection) = (from.clone(), connection.clone());
        tasks.spawn(TaskKind::Core, "mesh-question", async move {
            serve_request(&connection, (send, receive), (&mesh, service, handshake), from).await;
        });
    }
}

async fn serve_request(
    connection: &Connection,
    (mut send, mut receive): (SendStream, RecvStream),
    (mesh, service, handshake): (&Arc<Mesh>, Arc<dyn Service>, Handshake),
    from: NodeId,
) {
    let max = if service.is_member(&from) { frame::MAX } else { frame::STRANGERS_MAX };
    let request = match tokio::time::timeout(REQUEST_TIMEOUT, frame::read::<Request>(&mut receive, max)).await
    {
        Ok(Ok(request)) => request,
        Ok(Err(error)) => {
            tracing::debug!(%from, %error, "cannot decode a request");
            let refused = Reply::Refused(error.to_string());
            // The peer may have disconnected.
            let _ = frame::write(&mut send, &refused).await;
            return;
        }
        Err(_) => return,
    };
    if mesh.drill.blocks(&request) {
        return;
    }
    let member = service.is_member(&from);
    if member && handshake.is_current(mesh, &from) && mesh.open(&from).is_none() {
        // After an address change, the peer's connection may work while dialling it fails.
        mesh.adopt(&from, connection);
    }
    let reply = match request {
        Request::Handshake(process) if member => {
            accept_member(mesh, &from, process, connection, &handshake).await
        }
        Request::Handshake(process) => {
            // It may be a member soon, and go on over this connection.
            *handshake.0.lock() = Some(process);
            Reply::Handshake(mesh.incarnation)
        }
        request => {
            let process = *handshake.0.lock();

            // The handshake preceded the peer's admission. Complete it now, because a peer behind NAT cannot be dialled
            // for another one. A process that still waits for its grant may never become the member.
            if member
                && !request.is_join()
                && mesh.session(&from).is_none()
                && let Some(process) = process
            {
                // `respond` refuses the request if the process is not accepted.
                accept_member(mesh, &from, process, connection, &handshake).await;
            }

            tokio::select! {
                reply = respond(mesh, &*service, from, process, request) => reply,
                _ = connection.closed() => return,
            }
        }
    };
    let _ = frame::write(&mut send, &reply).await;
    let _ = send.finish();
}

/// Responds to a member's handshake.
async fn accept_member(
    mesh: &Mesh,
    from: &NodeId,
    process: Incarnation,
    connection: &Connection,
    handshake: &Handshake,
) -> Reply {
    // `Superseded` would stop the peer, and one upgraded node must not stop a cluster of an older release.
    if let Err(why) = mesh.check_version(from, process) {
        return Reply::Refused(why);
    }
    if let Err(why) = mesh.accept_process(from, process, connection).await {
        tracing::error!(%from, why, "refused a peer's handshake");
        return Reply::Superseded(why);
    }

    *handshake.0.lock() = Some(process);
    // The peer may be behind NAT or a firewall. If it has dialled again, its earlier connection is probably dead.
    mesh.adopt(from, connection);
    Reply::Handshake(mesh.incarnation)
}

/// Authorizes and handles a request from the main connection or a link. `process` is the sender's, from its handshake.
pub(super) async fn respond(
    mesh: &Mesh,
    service: &dyn Service,
    from: NodeId,
    process: Option<Incarnation>,
    request: Request,
) -> Reply {
    if !service.is_member(&from) {
        if request.is_join() {
            return service.answer(from, request).await;
        }
        service.refused();
        return Reply::Refused(NO_MEMBER.into());
    }
    let Some(process) = process.filter(|process| mesh.is_current(&from, *process)) else {
        tracing::debug!(%from, ?request, "rejected a request from a duplicate process");
        return Reply::Superseded("another process is active as this node".into());
    };
    // An outdated peer must verify this node before it accepts the request to leave; see `Mesh::exchange`.
    if !matches!(request, Request::Verify(_))
        && let Some(why) = mesh.outdated(&from)
    {
        return Reply::Refused(why);
    }

    match request {
        Request::Links(offer) => Reply::Links(mesh.accept_offer(&from, process, offer)),
        request => service.answer(from, request).await,
    }
}
