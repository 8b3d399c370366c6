//! Opaque peer requests on behalf of other crates.

use super::Membership;
use crate::error::ClusterError;
use crate::mesh::{Reply, Request};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::collections::BTreeSet;
use std::time::Duration;
use stead_event::NodeId;

/// Handles an opaque peer request, and returns a reply or an error message.
pub type PeerHandler = Box<dyn Fn(Bytes) -> BoxFuture<'static, Result<Bytes, String>> + Send + Sync>;

impl Membership {
    pub(crate) fn on_peer_request(&self, peer_handler: PeerHandler) {
        self.peer_handler.set(peer_handler);
    }

    pub(crate) fn broadcast(
        &self,
        payload: Bytes,
        limit: Duration,
    ) -> BoxFuture<'_, Vec<(NodeId, Result<Bytes, String>)>> {
        Box::pin(async move {
            let own = async {
                let done = self.handle_extension(payload.clone()).await;
                (self.consensus.node.clone(), done.map_err(|error| error.to_string()))
            };
            let request = Request::Extension(payload.clone());
            let (own, others) = tokio::join!(own, self.consensus.request_all(&request, limit));
            let others = others.into_iter().filter_map(|(node, reply)| match reply {
                Ok(Reply::Extension(done)) => Some((node, Ok(done))),
                Ok(other) => Some((node, Err(other.unexpected().to_string()))),
                Err(crate::mesh::MeshError::Refused { why, .. }) => Some((node, Err(why))),
                Err(_) => None,
            });
            std::iter::once(own).chain(others).collect()
        })
    }

    pub(crate) fn online_members(&self) -> BoxFuture<'_, BTreeSet<NodeId>> {
        Box::pin(async move {
            let others = self.reachable_peers().await.into_iter();
            others.chain([self.consensus.node.clone()]).collect()
        })
    }

    pub(crate) async fn handle_extension(&self, payload: Bytes) -> Result<Bytes, ClusterError> {
        let peer_handler = self.peer_handler.get();
        let peer_handler =
            peer_handler.ok_or_else(|| ClusterError::Refused("this node is still starting".into()))?;
        peer_handler(payload).await.map_err(ClusterError::Refused)
    }

    pub(crate) fn request_peer<'a>(
        &'a self,
        peer: &'a NodeId,
        payload: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Bytes, ClusterError>> {
        Box::pin(async move {
            if !self.consensus.others().contains(peer) {
                return Err(ClusterError::Refused(format!("node {} is not a member", peer.short())));
            }
            let (mesh, request) = (self.consensus.mesh()?, Request::Extension(payload));
            match mesh.request(peer, &request, timeout).await {
                Ok(Reply::Extension(response)) => Ok(response),
                Ok(other) => Err(ClusterError::Mesh(other.unexpected().to_string())),
                Err(crate::mesh::MeshError::Refused { why, .. }) => Err(ClusterError::Refused(why)),
                Err(error) => Err(ClusterError::Mesh(error.to_string())),
            }
        })
    }

    pub(crate) fn query_peers<'a>(
        &'a self,
        peers: &'a [NodeId],
        request: Bytes,
    ) -> BoxFuture<'a, Vec<(NodeId, Bytes)>> {
        Box::pin(async move {
            let replies = self.consensus.request_each(peers, &Request::Extension(request)).await;
            let payload = |(peer, reply)| match reply {
                Reply::Extension(bytes) => Some((peer, bytes)),
                _ => None,
            };
            replies.into_iter().filter_map(payload).collect()
        })
    }
}
