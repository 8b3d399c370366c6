//! Finds the address of a node among its candidates.
//!
//! Each candidate is probed separately and with a timeout, so a host with another key cannot block the right address.
//! The mesh's main endpoint gets only an address that has proved the key. It would otherwise send its first packets
//! to every address that it knows, take the first reply, and fail if that has the wrong key.

use super::{ALPN, CONNECT, Mesh, transport};
use iroh::endpoint::{Builder, QuicTransportConfig, presets};
use iroh::{Endpoint, EndpointAddr, PublicKey, TransportAddr};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use stead_event::NodeId;
use stead_runtime::TaskKind;
use tokio::sync::mpsc;

/// The error for a search that was cancelled.
const STOPS: &str = "this node is stopping";

impl Mesh {
    /// Finds the address at which a node is; the first that proves its key.
    pub(super) async fn find(
        &self,
        key: PublicKey,
        addresses: BTreeSet<SocketAddr>,
    ) -> Result<SocketAddr, String> {
        if addresses.is_empty() {
            return Err("no known address".into());
        }
        let closing = self.finding.shutdown_signal();
        if closing.is_set() {
            return Err(STOPS.into());
        }
        let (tell, mut told) = mpsc::unbounded_channel();
        for address in addresses {
            let (tell, from) = (tell.clone(), SocketAddr::new(self.listen.ip(), 0));
            let mut closing = closing.clone();
            let trying = async move {
                let endpoint = match bind(from).await {
                    Ok(endpoint) => endpoint,
                    Err(why) => return drop(tell.send(Err(why))),
                };
                let proven = tokio::select! {
                    proven = is_at(&endpoint, key, address) => proven,
                    () = closing.wait() => Err(STOPS.into()),
                };
                // Nobody listens any more once another address was found.
                drop(tell.send(proven.map(|()| address)));
                drop(tell);
                endpoint.close().await;
            };
            self.finding.spawn(TaskKind::Background, "mesh-address", trying);
        }
        drop(tell);
        let mut why = "no connection was attempted".to_owned();
        while let Some(proven) = told.recv().await {
            match proven {
                Ok(address) => return Ok(address),
                Err(error) => why = error,
            }
        }
        Err(why)
    }

    /// Probes these addresses, and records the one at which the node proves its key.
    pub async fn find_at(&self, node: &NodeId, addresses: &[SocketAddr]) -> Result<(), String> {
        let found = self.find(public_key(node)?, addresses.iter().copied().collect());
        let address = found.await?;
        self.book.prove(node, address);
        self.away.lock().remove(node);
        Ok(())
    }
}

/// The key that is a node's name.
pub(super) fn public_key(node: &NodeId) -> Result<PublicKey, String> {
    let key = node.public_key().and_then(|key| PublicKey::from_bytes(&key).ok());
    key.ok_or_else(|| "its id is not a valid public key".into())
}

/// Configures an endpoint that uses only `address`, without relays or address lookup.
pub(super) fn endpoint_builder(
    address: SocketAddr,
    transport: QuicTransportConfig,
) -> Result<Builder, String> {
    Endpoint::builder(presets::Minimal)
        .clear_ip_transports()
        .clear_relay_transports()
        .clear_address_lookup()
        .transport_config(transport)
        .bind_addr(address)
        .map_err(|error| error.to_string())
}

/// A temporary endpoint with a random key and no known addresses. Peers treat it as a non-member.
async fn bind(from: SocketAddr) -> Result<Endpoint, String> {
    let builder = endpoint_builder(from, transport())?;
    builder.bind().await.map_err(|error| error.to_string())
}

/// Whether the node of this key is at an address.
async fn is_at(endpoint: &Endpoint, key: PublicKey, address: SocketAddr) -> Result<(), String> {
    let there = EndpointAddr::from_parts(key, [TransportAddr::Ip(address)]);
    match tokio::time::timeout(CONNECT, endpoint.connect(there, ALPN)).await {
        Ok(Ok(connection)) => {
            connection.close(0_u32.into(), b"found");
            Ok(())
        }
        Ok(Err(error)) => Err(format!("{address}: {error}")),
        Err(_) => Err(format!("{address}: connection timed out after {CONNECT:?}")),
    }
}
