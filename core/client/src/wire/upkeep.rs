//! Maintenance results and health checks.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_event::{Position, TextMap, Timestamp};

/// `GET /api/v1/upkeep`: the latest maintenance results. Only the scrub result survives a restart.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Upkeep {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scrub: Option<LastScrub>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gc: Option<LastCollect>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<LastCheckpoint>,
    /// Sealed log segments stored as blocks.
    pub sealed_segments: u64,
}

/// The last scrub.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LastScrub {
    /// When it ended.
    #[schemars(with = "String")]
    pub at: Timestamp,
    #[serde(flatten)]
    pub result: Scrubbed,
}

/// The last garbage collection, excluding dry runs.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LastCollect {
    /// When it ended.
    #[schemars(with = "String")]
    pub at: Timestamp,
    #[serde(flatten)]
    pub result: Collected,
}

/// The checkpoint: state that is durable without the write-ahead log.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LastCheckpoint {
    /// Applied Raft entries.
    pub applied: u64,
    /// Raft entries that are durable in log, blocks and views.
    pub durable: u64,
    /// Size of the write-ahead log.
    pub wal_bytes: u64,
    /// The last position of the log.
    pub position: Position,
}

/// `POST /api/v1/scrub`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Scrubbed {
    pub blocks: u64,
    pub bytes: u64,
    pub damaged: Vec<DamagedBlock>,
    /// Whether everything was read.
    pub complete: bool,
    /// Sealed log segments read; zero if the node is stopped.
    #[serde(default)]
    pub segments: u64,
    /// Damaged log segments and journal replicas that were repaired.
    #[serde(default)]
    pub restored: Vec<String>,
    /// Damaged log segments and journal replicas that could not be repaired.
    #[serde(default)]
    pub lost: Vec<LostSegment>,
    /// Pack files that were deleted or moved while the node had them open.
    #[serde(default)]
    pub unlinked_packs: Vec<String>,
    /// The unlinked or damaged packs whose blocks were copied to new packs.
    #[serde(default)]
    pub recovered_packs: Vec<String>,
    /// Absent if the scrub was interrupted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub references: Option<super::ReferenceReport>,
}

impl Scrubbed {
    /// Whether the scrub found no damaged or missing data.
    pub fn is_ok(&self) -> bool {
        self.damaged.is_empty()
            && self.lost.is_empty()
            && self.unlinked_packs.is_empty()
            && self.references.as_ref().is_none_or(super::ReferenceReport::is_ok)
    }
}

/// A sealed segment or journal replica that could not be repaired.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LostSegment {
    pub file: String,
    pub why: String,
}

/// A damaged block.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DamagedBlock {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cid: Option<String>,
    pub pack: u32,
    pub offset: u64,
    pub why: String,
}

/// `POST /api/v1/gc`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Collect {
    #[serde(default)]
    pub dry_run: bool,
    #[serde(default)]
    pub grace_secs: Option<u64>,
    #[serde(default)]
    pub retention_secs: Option<u64>,
}

/// The result of a garbage collection or a dry run.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Collected {
    pub dry_run: bool,
    /// Whether expired history was pruned.
    pub pruned: bool,
    pub reachable: u64,
    pub protected: u64,
    pub deleted: u64,
    pub deleted_bytes: u64,
    pub packs_removed: u64,
    pub freed_bytes: u64,
    /// If there are any, nothing is deleted.
    pub unreadable: u64,
}

/// `POST /api/v1/gc/cluster`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ClusterCollected {
    /// One entry per member.
    pub nodes: Vec<NodeCollected>,
}

/// The outcome of garbage collection on one member: a result or an error.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NodeCollected {
    pub id: String,
    pub name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<Collected>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// `POST /api/v1/view/rebuild`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Rebuilt {
    /// Whether the rebuilt views are identical to the previous ones.
    pub equal: bool,
    pub events: u64,
    /// SHA-256 by table.
    pub tables: TextMap,
    /// Tables that differ.
    #[serde(default)]
    pub different: Vec<String>,
}

/// The outcome of a health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Ok,
    Warn,
    Fail,
}

/// A health check.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Check {
    pub name: String,
    pub verdict: Verdict,
    pub message: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub next: String,
}

/// `GET /api/v1/doctor`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Doctor {
    /// The overall result of the checks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<super::Health>,
    pub checks: Vec<Check>,
}
