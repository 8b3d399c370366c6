//! The join protocol. A new node shows a code and waits until an operator approves that code on a member.
//!
//! Both sides compute the code (see [`crate::code`]), so an approval admits only the node that shows it. If two
//! pending requests have the same code, both are rejected.

use crate::code::{Nonce, code, commitment, plain};
use crate::endpoint::Endpoint;
use crate::error::ClusterError;
use crate::mesh::{Grant, Incarnation, JoinRequest, Mesh, MeshError, MeshOptions, Relay, Reply, Request};
use crate::ticket::Ticket;
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_placement::Facts;
use stead_runtime::{Rng, Tasks};
use tokio::sync::watch;
use tokio::time::Instant;

#[cfg(test)]
mod tests;

/// Requests that may wait at one member.
const WAITING: usize = 16;
/// How long a member holds a long poll before it replies that the request is still pending.
const HOLD: Duration = Duration::from_secs(20);
/// The joiner's timeout for that reply.
const ANSWER: Duration = Duration::from_secs(60);
/// A request and its grant expire if the joiner has not polled for this long.
const FORGET: Duration = Duration::from_secs(90);
/// Between two tries to reach a member.
const RETRY: Duration = Duration::from_secs(1);

/// Requests that wait here.
#[derive(Default)]
pub(crate) struct Joins {
    requests: Mutex<Vec<JoinEntry>>,
    /// The joiners' commitments, and the nonces that they received.
    met: Mutex<Vec<NonceExchange>>,
}

struct NonceExchange {
    node: NodeId,
    commitment: [u8; 32],
    answered: Nonce,
    at: Instant,
}

struct JoinEntry {
    node: NodeId,
    message: JoinRequest,
    /// The approval code.
    code: String,
    asked: Instant,
    /// The decision, until the joiner has fetched it.
    decided: watch::Sender<Option<Reply>>,
}

impl JoinEntry {
    fn is_open(&self) -> bool {
        self.decided.borrow().is_none()
    }
}

/// A join request that waits for approval.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingJoin {
    /// The node's id.
    pub node: NodeId,
    /// Display name.
    pub label: String,
    /// The approval code.
    pub code: String,
}

/// The options of a joining node.
#[derive(Clone, Debug)]
pub struct JoinOptions {
    /// The node's secret key.
    pub secret: [u8; 32],
    /// The UDP address of the mesh.
    pub listen: SocketAddr,
    /// The relay server where it meets members that it does not reach, where one is set.
    pub relay: Option<Relay>,
    /// Display name.
    pub label: String,
    /// The node's release.
    pub release: String,
    /// Whether it is a witness, which votes but stores no data.
    pub witness: bool,
    /// Failure domains, capacity and power data.
    pub facts: Facts,
    /// Random id of this process, which distinguishes it from others with the same key.
    pub run_id: u64,
    /// The features that this program supports.
    pub features: BTreeSet<String>,
}

/// The result of a successful join.
#[derive(Clone)]
pub struct Joined {
    /// The node's Raft id.
    pub number: u64,
    /// The endpoint that the members now know.
    pub endpoint: Endpoint,
    /// The cluster's secrets.
    pub secrets: Bytes,
    /// The members and their addresses. Used until the log has a membership.
    pub members: Vec<(NodeId, Vec<SocketAddr>)>,
}

/// Asks the member in `ticket` for admission, and waits for approval. `on_code` receives the approval code once the
/// member has registered the request, and again if the code changes.
///
/// The future is boxed, so that calling crates do not compile it again.
///
/// # Errors
/// If the port cannot be bound, the member refuses the request, or its protocol version is outdated.
pub fn join<'a>(
    ticket: &'a Ticket,
    options: JoinOptions,
    on_code: &'a (dyn Fn(&str) + Send + Sync),
    (rng, tasks): (&'a Rng, &'a Tasks),
) -> BoxFuture<'a, Result<Joined, ClusterError>> {
    Box::pin(async move {
        let mesh = Mesh::start(MeshOptions {
            secret: options.secret,
            listen: options.listen,
            relay: options.relay,
            tasks: tasks.clone(),
            incarnation: Incarnation::new(options.run_id),
        })
        .await?;
        let endpoint = Endpoint::new(mesh.clone());
        if *mesh.own() == ticket.node {
            mesh.close().await;
            return Err(ClusterError::Refused("a node cannot join with its own ticket".into()));
        }
        mesh.learn(&ticket.node, ticket.addresses.iter().copied());
        let message = JoinRequest {
            drawn: Bytes::copy_from_slice(&rng.bytes::<32>()),
            label: options.label,
            addresses: mesh.addresses(),
            release: options.release,
            witness: options.witness,
            facts: options.facts,
            features: options.features,
        };
        let granted = wait_for_grant(&mesh, &ticket.node, message, on_code).await;
        let grant = match granted {
            Ok(grant) => grant,
            Err(error) => {
                mesh.close().await;
                return Err(error);
            }
        };
        Ok(Joined { number: grant.number, endpoint, secrets: grant.secrets, members: grant.members })
    })
}

async fn wait_for_grant(
    mesh: &Arc<Mesh>,
    member: &NodeId,
    request: JoinRequest,
    on_code: &(dyn Fn(&str) + Send + Sync),
) -> Result<Grant, ClusterError> {
    let drawn: Nonce = request.drawn.as_ref().try_into().unwrap_or_default();
    let meet = Request::Meet(Bytes::copy_from_slice(&commitment(&drawn)));
    let (knock, join) = (Request::Knock(request.clone()), Request::Join(request));
    let (mut told, mut noted) = (false, false);
    let mut shown = None;
    loop {
        let message = match (&shown, noted) {
            (None, _) => &meet,
            (_, false) => &knock,
            (_, true) => &join,
        };
        match mesh.request(member, message, ANSWER).await {
            Ok(Reply::Met(answered)) => {
                let answered: Nonce = answered
                    .as_ref()
                    .try_into()
                    .map_err(|_| ClusterError::Mesh(format!("{member} sent an invalid nonce")))?;
                shown = Some(code((mesh.own(), &drawn), (member, &answered)));
            }
            // The member restarted and lost the handshake state.
            Ok(Reply::Unmet) => (shown, noted) = (None, false),
            Ok(Reply::Grant(grant)) => return Ok(grant),
            // The request is there; or, later, nobody has decided yet.
            Ok(Reply::Done) => {
                if let (false, Some(code)) = (std::mem::replace(&mut noted, true), &shown) {
                    on_code(code);
                }
            }
            Ok(other) => {
                return Err(ClusterError::Mesh(format!("unexpected response from {member}: {other:?}")));
            }
            Err(MeshError::Refused { why, .. }) => return Err(ClusterError::Refused(why)),
            Err(error) => {
                if let Some(reason) = mesh.outdated(member) {
                    return Err(ClusterError::Outdated(reason));
                }
                if !std::mem::replace(&mut told, true) {
                    tracing::warn!(%error, "the member is unreachable; retrying");
                }
                tokio::time::sleep(RETRY).await;
            }
        }
    }
}

impl Joins {
    /// Records a joiner's commitment, and replies with a nonce.
    pub(crate) fn meet(&self, node: &NodeId, commitment: &[u8], rng: &Rng) -> Reply {
        let Ok(commitment) = commitment.try_into() else {
            return Reply::Refused("invalid commitment".into());
        };
        let decided: Vec<NodeId> = {
            let requests = self.requests.lock();
            let decided = requests.iter().filter(|request| !request.is_open());
            decided.map(|request| request.node.clone()).collect()
        };
        let mut met = self.met.lock();
        met.retain(|meeting| meeting.at.elapsed() < FORGET && meeting.node != *node);
        // An approved node may still fetch its grant, but does not count towards the limit of waiting nodes.
        let open = met.iter().filter(|meeting| !decided.contains(&meeting.node));
        if open.count() >= WAITING {
            return Reply::Refused("too many pending join requests".into());
        }
        let answered = rng.bytes();
        met.push(NonceExchange { node: node.clone(), commitment, answered, at: Instant::now() });
        Reply::Met(Bytes::copy_from_slice(&answered))
    }

    /// The code of a node that reveals what it had committed itself to.
    fn code_of(&self, node: &NodeId, own: &NodeId, drawn: &[u8]) -> Option<String> {
        let drawn: Nonce = drawn.try_into().ok()?;
        let mut met = self.met.lock();
        let meeting = met.iter_mut().find(|meeting| meeting.node == *node)?;
        meeting.at = Instant::now();
        let fits = meeting.commitment == commitment(&drawn);
        fits.then(|| code((node, &drawn), (own, &meeting.answered)))
    }

    /// The node, name and code of each pending request.
    pub(crate) fn waiting(&self) -> Vec<(NodeId, String, String)> {
        let mut requests = self.requests.lock();
        requests.retain(|request| request.asked.elapsed() < FORGET);
        let open = requests.iter().filter(|request| request.is_open());
        open.map(|request| (request.node.clone(), request.message.label.clone(), request.code.clone()))
            .collect()
    }

    /// Registers or refreshes a request, and returns a receiver for the decision.
    ///
    /// # Errors
    /// The reply that refuses the request.
    pub(crate) fn note(
        &self,
        node: &NodeId,
        own: &NodeId,
        message: JoinRequest,
    ) -> Result<watch::Receiver<Option<Reply>>, Reply> {
        let code = self.code_of(node, own, &message.drawn).ok_or(Reply::Unmet)?;
        let mut requests = self.requests.lock();
        requests.retain(|request| request.asked.elapsed() < FORGET);
        if let Some(known) = requests.iter_mut().find(|request| request.node == *node) {
            if known.code == code {
                known.asked = Instant::now();
                return Ok(known.decided.subscribe());
            }
            // The node restarted and now shows a different code.
            requests.retain(|request| request.node != *node);
        }
        if requests.iter().filter(|request| request.is_open()).count() >= WAITING {
            return Err(Reply::Refused("too many pending join requests".into()));
        }
        let (decided, watched) = watch::channel(None);
        requests.push(JoinEntry { node: node.clone(), message, code, asked: Instant::now(), decided });
        Ok(watched)
    }

    /// Waits a while for the decision on a request.
    pub(crate) async fn wait(&self, node: NodeId, own: &NodeId, message: JoinRequest) -> Reply {
        let mut watched = match self.note(&node, own, message) {
            Ok(watched) => watched,
            Err(reply) => return reply,
        };
        let decided = async {
            let found = watched.wait_for(Option::is_some).await.ok();
            found.and_then(|reply| reply.clone())
        };
        match tokio::time::timeout(HOLD, decided).await {
            Ok(Some(reply)) => reply,
            Ok(None) => Reply::Refused("the join request was rejected".into()),
            Err(_) => Reply::Done,
        }
    }

    /// The open request with a code, if it is the only one with it.
    pub(crate) fn find(&self, code: &str) -> Result<Option<(NodeId, JoinRequest)>, ClusterError> {
        let code = plain(code);
        let mut requests = self.requests.lock();
        requests.retain(|request| request.asked.elapsed() < FORGET);
        let has = |request: &&JoinEntry| {
            let own = plain(&request.code);
            request.is_open() && bool::from(subtle::ConstantTimeEq::ct_eq(own.as_bytes(), code.as_bytes()))
        };
        let same: Vec<_> = requests.iter().filter(has).collect();
        match same[..] {
            [] => Ok(None),
            [one] => Ok(Some((one.node.clone(), one.message.clone()))),
            _ => {
                requests.retain(|request| plain(&request.code) != code);
                Err(ClusterError::Refused(
                    "two join requests have this code; both were rejected and must be repeated".into(),
                ))
            }
        }
    }

    pub(crate) fn decide(&self, node: &NodeId, reply: Reply) {
        let requests = self.requests.lock();
        if let Some(request) = requests.iter().find(|request| request.node == *node) {
            request.decided.send_replace(Some(reply));
        }
    }
}
