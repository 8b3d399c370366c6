//! A node's clocks.

use super::Check;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_event::Timestamp;

/// `GET /api/v1/clock`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ClockStatus {
    /// The operating system's clock.
    #[schemars(with = "String")]
    pub system_time: Timestamp,
    /// Cluster time, used for timestamps.
    #[schemars(with = "String")]
    pub time: Timestamp,
    /// The time used for expiry, pruning, GC grace and object locks.
    #[schemars(with = "String")]
    pub retention_time: Timestamp,
    /// How far retention time is behind cluster time.
    pub retention_lag_seconds: u64,
    pub source: ClockSource,
    /// The other members.
    pub peers: Vec<PeerClock>,
    pub check: Check,
}

/// The source of cluster time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ClockSource {
    /// The system clock, confirmed by a majority of members.
    Quorum,
    /// The system clock, without a quorum.
    System,
    /// Other members; the system clock is ignored.
    Peers,
    /// The last known time plus monotonic time; the system clock is ignored.
    Holdover,
}

/// Another member's system clock.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PeerClock {
    pub id: String,
    pub name: String,
    /// Offset from cluster time. Absent if the member did not respond to the last poll.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset_seconds: Option<i64>,
}

/// `POST /api/v1/clock/confirm`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConfirmClock {
    /// The current time. The node's system clock must be within a minute of it.
    #[schemars(with = "String")]
    pub time: Timestamp,
}
