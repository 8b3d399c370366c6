//! Network links between members.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An item of `GET /api/v1/cluster/links`: a member and its links to the others.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct NodeLinks {
    /// The node's key.
    pub id: String,
    /// The node's name.
    pub name: String,
    /// Empty if the node shares fewer than two networks with every peer.
    pub links: Vec<NetworkLink>,
    /// Why the node did not report its links.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A link between a node's network adapter and an adapter of a peer.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct NetworkLink {
    /// The peer's key.
    pub peer: String,
    pub peer_name: String,
    pub interface: String,
    /// The local IP address and UDP port.
    pub address: String,
    pub peer_interface: String,
    pub peer_address: String,
    pub state: NetworkLinkState,
    /// The send rate during recent large transfers; absent before the first one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round_trip_ms: Option<f64>,
    /// Message bytes that the peer acknowledged since either node started.
    pub sent_bytes: u64,
    /// Message bytes received since either node started.
    pub received_bytes: u64,
}

/// The state of a network link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum NetworkLinkState {
    #[default]
    Connecting,
    Up,
    Down,
}

impl std::fmt::Display for NetworkLinkState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Connecting => "connecting",
            Self::Up => "up",
            Self::Down => "down",
        })
    }
}
