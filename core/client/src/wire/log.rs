//! Log lines, provenance and verification.

use super::Object;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_event::Position;

/// The `local_start` of a response that has no JSON body.
pub const LOCAL_START_HEADER: &str = "x-stead-local-start";

/// The log position in a header of a response.
pub fn header_position(headers: &http::HeaderMap, name: &str) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

/// `GET /api/v1/log`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LogPage {
    pub items: Vec<Line>,
    /// `cursor` of the next page; absent on the last. Opaque.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The first position in this node's segments, if earlier ones were archived or dropped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_start: Option<u64>,
}

/// A line of the log.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Line {
    pub position: Position,
    /// The line's CID.
    pub cid: String,
    /// The event.
    pub line: serde_json::Value,
}

/// `GET /api/v1/events`: the data of one event.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Told")]
pub struct StreamedEvent {
    /// The line's CID.
    pub cid: String,
    /// The event.
    pub line: serde_json::Value,
}

/// `GET /api/v1/log/{position}`: a line and its inclusion proof.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Proven {
    pub position: Position,
    pub cid: String,
    /// The event.
    pub line: serde_json::Value,
    /// The exact line without its line feed. The CID contains its SHA-256.
    pub text: String,
    /// Whether its link to the previous line is valid.
    pub prev_ok: bool,
    pub proof: Proof,
}

/// A line's inclusion proof, which can be verified without Stead.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Proof {
    /// SHA-256 of the line, in hexadecimal.
    pub sha256: String,
    /// The computed CID of the previous line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<String>,
    /// Whether the next line links to this one. Absent at the end of the log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_ok: Option<bool>,
    /// The log head. A signed checkpoint of it covers all earlier lines.
    pub head: Head,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<Place>,
    /// A shell command whose output is `sha256`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<String>,
}

/// The head of a log.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Head {
    pub position: Position,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cid: Option<String>,
}

/// A log line and its location.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Fact {
    pub tenant: String,
    pub position: Position,
    /// The line's CID.
    pub cid: String,
    /// The CID of the previous line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prev: Option<String>,
    /// The line itself.
    pub event: serde_json::Value,
    /// The version that the event created, if the bucket is versioned and the version still exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The line's location on disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<Place>,
}

/// The location of a log line.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Place {
    pub file: String,
    /// Starts at 1.
    pub line: u64,
}

/// `GET /api/v1/history/{bucket}` and `…/{key}`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct History {
    pub bucket: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Oldest first.
    pub items: Vec<Fact>,
    /// `cursor` of the next page; absent on the last. Opaque.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Whether the history is complete. Older states may have been pruned from the views.
    pub complete: bool,
    /// The first position in this node's segments, if earlier ones were archived or dropped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_start: Option<u64>,
}

/// `GET /api/v1/why`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Why {
    /// The path or CID in the request.
    pub subject: String,
    /// The object state. Absent if the CID identifies a log line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub object: Option<Object>,
    /// The event that created it.
    pub fact: Fact,
    /// Earlier events for the same key, oldest first.
    pub before: Vec<Fact>,
    /// Later events for the same key, oldest first.
    pub after: Vec<Fact>,
    /// Other events with the same content, at most ten.
    #[serde(default)]
    pub also: Vec<Fact>,
    /// The first position in this node's segments, if earlier ones were archived or dropped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_start: Option<u64>,
}

/// The verification result for a tenant's log.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct VerifiedLog {
    pub tenant: String,
    pub position: Position,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub head: Option<String>,
    pub segments: u64,
    /// The error, if verification failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub damage: Option<String>,
}

/// `POST /api/v1/log/verify`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct LogsVerified {
    /// Whether the local segments are intact and all checks passed.
    pub ok: bool,
    pub logs: Vec<VerifiedLog>,
    /// Whether the log still contains the checkpoint that was given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<CheckpointVerdict>,
    /// The first verified position of each log that does not start at 1 on this node.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub local_starts: BTreeMap<String, u64>,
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
    /// A description of the check or of the problem.
    pub message: String,
}

/// The verification result for a checkpoint.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CheckpointVerdict {
    pub ok: bool,
    pub position: Position,
    pub node: String,
    /// Whether this node signed the checkpoint.
    pub own: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}
