//! Node status and overview.

use super::Rates;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_event::{Position, TextMap, Timestamp};

/// `GET /api/v1/status`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Status {
    /// Whether a node is running (`false`: the directory was read without one).
    pub running: bool,
    /// The node's overall health.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<super::Health>,
    /// The reasons why `health` is not `healthy`.
    #[serde(default)]
    pub warnings: Vec<Warning>,
    pub node: String,
    pub release: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uptime_secs: Option<u64>,
    /// URLs by gateway.
    #[serde(default)]
    pub endpoints: TextMap,
    pub data: String,
    pub free_bytes: u64,
    pub logs: Vec<LogStatus>,
    pub buckets: u64,
    pub objects: u64,
    /// Total size of current objects.
    pub object_bytes: u64,
    /// Size of the deleted and overwritten objects in history, before deduplication and replication.
    #[serde(default)]
    pub history_bytes: u64,
    pub blocks: BlockStatus,
    /// Block directories, the primary one first.
    #[serde(default)]
    pub disks: Vec<Disk>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub raft: Option<RaftStatus>,
    #[serde(default)]
    pub tasks: Vec<TaskStatus>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub power: Option<super::Power>,
    /// Cluster members, including this node.
    #[serde(flatten)]
    pub cluster: super::Cluster,
}

/// A tenant's log.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LogStatus {
    pub tenant: String,
    pub position: Position,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub head: Option<String>,
}

/// Block store usage.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct BlockStatus {
    pub blocks: u64,
    pub bytes: u64,
    pub disk_bytes: u64,
    pub packs: u64,
}

/// A block directory.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Disk {
    pub path: String,
    pub state: DiskState,
    /// Number of pack files.
    pub packs: u64,
    /// Total size in bytes.
    pub bytes: u64,
    /// Free space on its file system; 0 if offline.
    pub free_bytes: u64,
    /// The size of its file system; 0 if offline.
    pub total_bytes: u64,
}

/// The state of a block directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DiskState {
    /// Readable and writable.
    InUse,
    /// Read-only: being emptied, or already empty.
    Leaving,
    /// Offline: the disk was absent at startup, so its blocks are missing.
    Away,
    /// A write failed. Its blocks are missing until the node restarts.
    Failed,
}

impl DiskState {
    /// The display name.
    pub fn label(self) -> &'static str {
        match self {
            Self::InUse => "in use",
            Self::Leaving => "draining",
            Self::Away => "offline",
            Self::Failed => "failed",
        }
    }
}

/// `POST /api/v1/disks/empty`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EmptyDisk {
    /// The path as shown by `status`.
    pub path: String,
}

/// The result of emptying a block directory.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct EmptiedDisk {
    /// Pack files moved.
    pub moved: u64,
    /// Bytes copied.
    pub bytes: u64,
    /// Pack files left in place because they contain unreadable data.
    pub stuck: u64,
}

/// Consensus. Indexes count Raft entries, not events.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RaftStatus {
    pub term: u64,
    pub leader: Option<u64>,
    pub voters: Vec<u64>,
    pub last_log: Option<u64>,
    pub applied: Option<u64>,
    pub durable: Option<u64>,
    pub purged: Option<u64>,
    pub wal_bytes: u64,
}

/// A running task.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TaskStatus {
    pub kind: String,
    pub name: String,
    pub count: u64,
}

/// `GET /api/v1/overview`: a summary of the node.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Overview {
    pub node: NodeFacts,
    pub space: Space,
    /// Up to 1,000 buckets visible to the caller, sorted by name.
    pub buckets: Vec<super::Bucket>,
    /// The last position of the log.
    pub position: Position,
    /// Absent if the caller may not see it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<super::Health>,
    pub warnings: Vec<Warning>,
    pub rates: Rates,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub power: Option<super::Power>,
}

/// The node's identity.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeFacts {
    pub id: String,
    pub release: String,
    /// Uptime in seconds.
    pub uptime_s: u64,
    #[schemars(with = "String")]
    pub started: Timestamp,
    /// URLs by gateway.
    #[serde(default)]
    pub endpoints: TextMap,
}

/// Space on the data directory's file system, in bytes.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Space {
    pub total: u64,
    pub free: u64,
    /// Space used by this node's blocks.
    pub used: u64,
}

/// A problem that needs attention.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Warning {
    /// `STEAD-nnnn`.
    pub code: String,
    /// Description of the problem.
    pub what: String,
    /// The recommended action.
    pub next: String,
    /// URL of the error code's page.
    pub explain: String,
    /// Whether it makes health `critical` rather than `degraded`.
    #[serde(default)]
    pub critical: bool,
}
