//! Wake-on-LAN and the start sequence.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `POST /api/v1/cluster/nodes/{node}/wake`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Woken {
    /// The node's key.
    pub node: String,
    /// Whether the node was already online, so that no packet was sent.
    pub answers: bool,
    /// The node's MAC addresses.
    pub cards: Vec<String>,
    /// The nodes that sent wake packets, and their destinations.
    pub by: Vec<WakeCaller>,
}

/// A node that sent magic packets.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct WakeCaller {
    pub node: String,
    /// Broadcast addresses, and those of `power.wake_to`.
    pub to: Vec<String>,
}

/// `GET` and `POST /api/v1/cluster/start`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct StartPlan {
    /// Offline nodes in wake order, or every node with `all`.
    pub steps: Vec<StartStep>,
    /// Offline nodes without a known MAC address, which must be started manually.
    pub by_hand: Vec<String>,
    /// Whether this node is currently waking others.
    pub waking: bool,
    /// Nodes that stayed offline after several wake attempts.
    #[serde(default)]
    pub missing: Vec<String>,
}

/// The `?all=` parameter of `/api/v1/cluster/start`.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct StartQuery {
    /// Plan as if all nodes were offline.
    #[serde(default)]
    pub all: bool,
}

/// Nodes that are woken together.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct StartStep {
    /// Seconds from the start of the sequence.
    pub at_seconds: u32,
    /// Their power circuit, if set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub circuit: Option<String>,
    /// Node names.
    pub nodes: Vec<String>,
    /// Peak load on the circuit in this step, from running and starting nodes.
    pub watts: u64,
    /// The circuit's continuous load limit. Absent if not configured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit_watts: Option<u64>,
}
