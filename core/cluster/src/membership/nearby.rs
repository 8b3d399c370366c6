//! Member discovery by mDNS or by an address from the operator.
//!
//! A wrong address is harmless, because peers are authenticated by key.

use super::Membership;
use crate::consensus::PEER_TIMEOUT;
use crate::discovery::{self, Neighbours};
use crate::error::ClusterError;
use crate::introduction;
use crate::mesh::Request;
use futures::future::BoxFuture;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use stead_event::NodeId;
use stead_runtime::{Shutdown, TaskKind};

/// Records the addresses that members announce.
async fn listen(membership: Weak<Membership>, neighbours: Neighbours, mut stop: Shutdown) {
    loop {
        let found = tokio::select! {
            found = neighbours.next() => found,
            () = stop.wait() => None,
        };
        let (Some(found), Some(membership)) = (found, membership.upgrade()) else {
            return;
        };
        if found.node != membership.consensus.node
            && membership.consensus.has_member(&found.node)
            && let Ok(mesh) = membership.consensus.mesh()
        {
            tracing::debug!(node = %found.node, at = ?found.addresses, "discovered a member on the local network");
            mesh.hear(&found.node, found.addresses);
        }
    }
}

impl Membership {
    /// The cluster's id, which is its first member. `None` until this node is a member.
    pub(super) fn cluster(&self) -> Option<NodeId> {
        let members = self.consensus.members();
        let is_own = members.iter().any(|(_, member)| member.name == self.consensus.node.0);
        let first = members.into_iter().next().filter(|_| is_own)?;
        Some(NodeId(first.1.name))
    }

    /// Announces this node and browses for peers by mDNS, if enabled.
    pub(super) fn announce_at(self: &Arc<Self>, cluster: &NodeId, addresses: &[SocketAddr]) {
        let Some(peer_options) =
            self.consensus.peer_options.as_ref().filter(|peer_options| peer_options.announce)
        else {
            return;
        };
        let mut announced = self.announced.lock();
        if self.consensus.is_stopping() {
            return;
        }
        // Withdraw the previous announcement first.
        drop(announced.take());
        match discovery::announce(&self.consensus.node, &peer_options.label, cluster, addresses) {
            Ok(Some(said)) => {
                match said.neighbours() {
                    Ok(neighbours) => {
                        let stop = self.consensus.tasks.parent().shutdown_signal();
                        let listening = listen(Arc::downgrade(self), neighbours, stop);
                        self.consensus.tasks.spawn(TaskKind::Background, "nearby", listening);
                    }
                    Err(error) => tracing::warn!(%error, "cannot discover members whose address changes"),
                }
                *announced = Some(said);
            }
            Ok(None) => {}
            Err(error) => tracing::warn!(%error, "cannot announce this node on the local network"),
        }
    }

    /// Serves this node's identity on the mesh's TCP port, so that nodes can join by address.
    pub(crate) async fn introduce(self: &Arc<Self>, at: SocketAddr) {
        let listener = match introduction::listen(at).await {
            Ok(listener) => listener,
            Err(error) => {
                tracing::warn!(%at, %error, "joining by address is unavailable; use a ticket from this node");
                return;
            }
        };
        let membership = Arc::downgrade(self);
        let own = move || membership.upgrade()?.introduction();
        let saying = introduction::say(listener, own, self.consensus.tasks.parent().shutdown_signal());
        self.consensus.tasks.spawn(TaskKind::Listener, "introduction", saying);
    }

    /// The identity line; `None` until this node is a member.
    fn introduction(&self) -> Option<String> {
        let (cluster, peer_options) = (self.cluster()?, self.consensus.peer_options.as_ref()?);
        Some(introduction::line(&self.consensus.node, &peer_options.label, &cluster))
    }

    pub(crate) fn locate_member<'a>(
        &'a self,
        node: &'a NodeId,
        addresses: &'a [SocketAddr],
    ) -> BoxFuture<'a, Result<(), ClusterError>> {
        Box::pin(async move {
            let mesh = self.consensus.mesh()?;
            mesh.find_at(node, addresses).await.map_err(|why| {
                ClusterError::Refused(format!("no node with that key responds at the address ({why})"))
            })?;
            match mesh.request(node, &Request::Hello(mesh.addresses()), PEER_TIMEOUT * 2).await {
                Ok(_) => Ok(()),
                Err(error) => Err(ClusterError::Refused(format!(
                    "the node is reachable but rejected the request: {error}"
                ))),
            }
        })
    }
}
