//! The bodies of `/api/v1/log/archive`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The state checkpoint, and where each part of each log is.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct LogArchive {
    /// The latest one.
    pub checkpoint: Option<StateCheckpoint>,
    /// The logs of all tenants. The system log is never archived.
    pub logs: Vec<ArchivedLog>,
}

/// A signed copy of the views.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct StateCheckpoint {
    /// The position of its event in the system log.
    pub position: u64,
    /// When it was made.
    pub at: String,
    /// The node that signed it.
    pub node: String,
    /// The CID of its file.
    pub root: String,
    /// The size of its file.
    pub bytes: u64,
}

/// The parts of one log.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ArchivedLog {
    /// Its tenant.
    pub tenant: String,
    /// Its last position.
    pub position: u64,
    /// The first position in this node's segments.
    pub local_start: u64,
    /// The space that its segments take on each node.
    pub local_bytes: u64,
    /// The positions before, in order.
    pub archived: Vec<ArchivedRange>,
}

/// Consecutive positions in one place.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ArchivedRange {
    /// The first position.
    pub first: u64,
    /// The last position.
    pub last: u64,
    /// `store:NAME`, `backup:NAME` or `drop`.
    pub to: String,
}

/// Selects the segments that exceed either limit.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ArchiveLog {
    /// `store:NAME`, `backup:NAME` or `drop`. Without it, only a state checkpoint is made.
    pub to: Option<String>,
    /// The limit of a segment's age.
    pub older_than_secs: Option<u64>,
    /// The limit of the space that the segments of all tenants take on a node.
    pub keep_bytes: Option<u64>,
    /// Without `to`: makes the checkpoint from the running views, because the previous one is lost.
    pub from_views: bool,
    /// Only counts.
    pub dry_run: bool,
}

/// The result of archiving.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct LogArchived {
    /// The segments that were moved or dropped.
    pub segments: u64,
    /// The space that they took on each node.
    pub bytes: u64,
    /// The last such position of each log.
    pub through: std::collections::BTreeMap<String, u64>,
    /// The segments that stay, because the backup target does not have them yet.
    pub waiting: u64,
    /// The state afterwards.
    #[serde(flatten)]
    pub archive: LogArchive,
}
