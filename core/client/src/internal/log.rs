//! The bodies of `/api/v1/log/archive`, and the fields that an archive adds to other responses.

use crate::wire;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The `local_start` of a response that has no JSON body.
pub const LOCAL_START_HEADER: &str = "x-stead-local-start";

/// The log position in a header of a response.
pub fn position(headers: &http::HeaderMap, name: &str) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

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

/// A response about one log.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
// Generated clients name their types after the released schemas.
#[schemars(rename = "{T}")]
pub struct WithStart<T> {
    /// The response.
    #[serde(flatten)]
    pub inner: T,
    /// The first position in this node's segments, if earlier ones were archived or dropped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_start: Option<u64>,
}

/// The result of verifying the logs, and what stands in for their archived parts.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LogsVerified {
    /// The local segments. Its `ok` covers all checks.
    #[serde(flatten)]
    pub verified: wire::Verified,
    /// The first verified position of each log that does not start at 1 on this node.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub local_starts: std::collections::BTreeMap<String, u64>,
    /// The state checkpoint, the archive and the replay.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<LogCheck>,
}

/// One check beyond the local segments.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LogCheck {
    /// Its subject.
    pub name: String,
    /// Whether it passed.
    pub ok: bool,
    /// What was checked, or what is wrong.
    pub message: String,
}
