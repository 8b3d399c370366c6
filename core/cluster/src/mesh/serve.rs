//! Answering other nodes: every connection a task, every question a task, both bounded.
//!
//! It goes on while a node that stops drains its clients, until the mesh is closed: their last requests take the other
//! nodes, and whoever leads asks this one.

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
/// How long a handshake, and a question after its stream was opened, may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// What answers.
#[async_trait]
pub(crate) trait Service: Send + Sync + 'static {
    /// Whether a node is a member, and so may ask for anything.
    fn is_member(&self, node: &NodeId) -> bool;

    /// Somebody was told that it is no member.
    fn refused(&self);

    /// Another process counts as this node; a member says why.
    fn superseded(&self, by: &NodeId, why: &str);

    /// Whether the log has entries that a release without feature reports would misapply.
    fn requires_feature_reports(&self) -> bool {
        false
    }

    /// Start count and id of the last run of `node` that passed verification.
    fn last_verified_run(&self, _node: &NodeId) -> Option<(u64, u64)> {
        None
    }

    /// The answer to a question of `from`, which is a member unless it asks to join.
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
    serve_requests(
        connection,
        from,
        (mesh.clone(), service),
        Handshake::default(),
        stranger,
    )
    .await;
}

/// Which process is at the other end of a connection, once it has said so.
#[derive(Clone, Default)]
pub(super) struct Handshake(Arc<Mutex<Option<Incarnation>>>);

impl Handshake {
    /// For a connection on which this node greeted: who is there was answered.
    pub fn by(process: Incarnation) -> Self {
        Self(Arc::new(Mutex::new(Some(process))))
    }

    /// Whether the peer is the member's current process and accepts requests on this connection. Releases without
    /// verification do not accept them on the connection that they joined through.
    fn serves_requests(&self, mesh: &Mesh, from: &NodeId) -> bool {
        let process = *self.0.lock();
        mesh.session(from)
            .is_some_and(|session| Some(session.process) == process && session.process.supports_verify())
    }
}

/// Answers what comes over a connection, whichever side made it. A stranger takes one of the places that there are for them
/// until it is let in: it goes on over the same connection then.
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
    let max = if service.is_member(&from) {
        frame::MAX
    } else {
        frame::STRANGERS_MAX
    };
    let request = match tokio::time::timeout(REQUEST_TIMEOUT, frame::read::<Request>(&mut receive, max)).await
    {
        Ok(Ok(request)) => request,
        Ok(Err(error)) => {
            tracing::debug!(%from, %error, "cannot decode a request");
            let refused = Reply::Refused(error.to_string());
            // Who asked may have gone; then nobody needs the answer.
            let _ = frame::write(&mut send, &refused).await;
            return;
        }
        Err(_) => return,
    };
    if mesh.drill.blocks(&request) {
        return;
    }
    let member = service.is_member(&from);
    if member && handshake.serves_requests(mesh, &from) && mesh.open(&from).is_none() {
        // After an address change, the peer's connection may work while dialling it fails.
        mesh.adopt(&from, connection);
    }
    let reply = match request {
        Request::Handshake(process) if member => match mesh.meet(&from, process, connection).await {
            Ok(()) => {
                *handshake.0.lock() = Some(process);
                // Whoever reached this node is reached the same way: it may be behind something that lets nobody in.
                mesh.adopt(&from, connection);
                Reply::Handshake(mesh.incarnation)
            }
            Err(why) => {
                tracing::error!(%from, why, "refused a peer's handshake");
                Reply::Superseded(why)
            }
        },
        Request::Handshake(process) => {
            // It may be a member soon, and go on over this connection.
            *handshake.0.lock() = Some(process);
            Reply::Handshake(mesh.incarnation)
        }
        request => {
            let process = *handshake.0.lock();
            tokio::select! {
                reply = respond(mesh, &*service, from, process, request) => reply,
                _ = connection.closed() => return,
            }
        }
    };
    let _ = frame::write(&mut send, &reply).await;
    let _ = send.finish();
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
        if matches!(request, Request::Meet(_) | Request::Knock(_) | Request::Join(_)) {
            return service.answer(from, request).await;
        }
        service.refused();
        return Reply::Refused(NO_MEMBER.into());
    }
    let Some(process) = process.filter(|process| mesh.is_current(&from, *process)) else {
        tracing::debug!(%from, ?request, "rejected a request from a duplicate process");
        return Reply::Superseded("another process is active as this node".into());
    };
    match request {
        Request::Links(offer) => Reply::Links(mesh.accept_offer(&from, process, offer)),
        request => service.answer(from, request).await,
    }
}
