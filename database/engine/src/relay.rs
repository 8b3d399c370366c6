//! Reaches a primary through another member while the direct link is broken.
//!
//! Only pings, which have no effect, try several paths. Any other request is sent once, on the path that answered the
//! last ping, so relaying cannot repeat a write. The primary receives an ordinary request.

use crate::routing::PING_TIMEOUT;
use crate::rpc::{Request, Response, Role};
use crate::{Databases, Error};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use std::time::Duration;
use stead_event::NodeId;
use stead_module::state::Position;

/// The head start of the direct path, which keeps a healthy cluster from relaying pings.
const RELAY_DELAY: Duration = Duration::from_millis(200);
/// Limits the pings for a failed primary in a large cluster.
const MAX_RELAYS: usize = 4;

impl Databases {
    /// Sends a request once. After an error, it may or may not have run.
    pub(crate) fn request<'a>(
        &'a self,
        node: &'a NodeId,
        request: &'a Request,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Response, Error>> {
        Box::pin(async move {
            let relay = self.relays.lock().get(node).cloned();
            let Some(relay) = relay else {
                return self.request_directly(node, request, timeout).await;
            };
            let response = self.request_through(&relay, node, request, timeout).await;
            if response.is_err() {
                self.relays.lock().remove(node);
            }
            response
        })
    }

    async fn request_through(
        &self,
        relay: &NodeId,
        node: &NodeId,
        request: &Request,
        timeout: Duration,
    ) -> Result<Response, Error> {
        let envelope = Request::Relay { to: node.clone(), request: Box::new(request.clone()), timeout };
        match self.request_directly(relay, &envelope, timeout).await? {
            Response::Relayed(response) => *response,
            // Only the primary's own refusal proves that the request did not run.
            _ => Err(Error::unavailable("a member failed to relay the request to the primary")),
        }
    }

    /// The role of another node, if it responds. Also chooses the path of later requests to it.
    pub(crate) fn ping<'a>(&'a self, node: &'a NodeId, id: Position) -> BoxFuture<'a, Option<Role>> {
        Box::pin(async move {
            let request = Request::Role(id);
            // Both paths share one time limit, so that a failed primary is detected within its lease.
            let relayed = tokio::time::timeout(PING_TIMEOUT, self.find_relay(node, &request));
            tokio::select! {
                biased;
                Ok(response) = self.request_directly(node, &request, PING_TIMEOUT) => {
                    self.relays.lock().remove(node);
                    match response {
                        Response::Role(role) => Some(role),
                        _ => None,
                    }
                }
                Ok(Some((relay, role))) = relayed => {
                    self.relays.lock().insert(node.clone(), relay);
                    Some(role)
                }
                else => None,
            }
        })
    }

    /// The first member through which `node` answers a ping, and that answer.
    async fn find_relay(&self, node: &NodeId, ping: &Request) -> Option<(NodeId, Role)> {
        let is_relayed = self.relays.lock().contains_key(node);
        if !is_relayed {
            tokio::time::sleep(RELAY_DELAY).await;
        }
        let mut peers = self.host.cluster().peer_ids();
        peers.retain(|(peer, _)| peer != node);
        peers.truncate(MAX_RELAYS);
        let mut attempts = FuturesUnordered::new();
        for (relay, _) in peers {
            attempts.push(async move {
                let response = self.request_through(&relay, node, ping, PING_TIMEOUT).await;
                (relay, response)
            });
        }
        while let Some((relay, response)) = attempts.next().await {
            if let Ok(Response::Role(role)) = response {
                return Some((relay, role));
            }
        }
        None
    }
}
