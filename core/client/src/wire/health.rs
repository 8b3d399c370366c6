//! Overall health, and the result of the reference check.

use super::Warning;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;
use stead_event::Position;

/// The worst result among a node's health checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// Every check passed.
    Healthy,
    /// Redundancy is reduced, something is unverified, or a problem needs attention soon.
    Degraded,
    /// Data is lost, unreadable or exposed, or writes are refused.
    Critical,
}

impl Health {
    /// The health of a node with these warnings.
    pub fn of(warnings: &[Warning]) -> Self {
        match warnings.iter().map(|warning| warning.critical).max() {
            None => Self::Healthy,
            Some(false) => Self::Degraded,
            Some(true) => Self::Critical,
        }
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Critical => "critical",
        })
    }
}

/// Whether the blocks of an object exist, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Availability {
    /// All replicas and shards exist.
    Intact,
    /// Not fully checked: a partial pin, or blocks on a sleeping node or on the peers of a stopped node.
    Skipped,
    /// Recoverable, but a replica or shard is missing.
    Degraded,
    /// A required block was not found, but a node that could not be queried may store it.
    Unverified,
    /// A required block is on no node and cannot be rebuilt from parity.
    Lost,
}

/// The result of looking up the blocks of every object, version, history entry, upload part, pin, publication and
/// sealed segment. The numbers count those references, not blocks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReferenceReport {
    pub total: u64,
    pub skipped: u64,
    pub degraded: u64,
    pub unverified: u64,
    pub lost: u64,
    /// The objects, versions, upload parts and pins among `lost`.
    pub lost_live: u64,
    /// Degraded, unverified and lost references, worst first; at most 1,000 of each.
    pub affected: Vec<AffectedObject>,
}

impl ReferenceReport {
    /// Whether nothing is lost or unverified.
    pub fn is_ok(&self) -> bool {
        self.lost == 0 && self.unverified == 0
    }
}

/// A reference with missing blocks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AffectedObject {
    pub state: Availability,
    /// `object`, `version`, `history`, `upload`, `pin`, `publication` or `segment`.
    pub kind: String,
    /// Empty for a segment.
    pub bucket: String,
    pub key: String,
    /// The version id or upload id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The log position that stored it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<Position>,
    /// Its root block.
    pub cid: String,
}

/// Escapes control characters in the key, so the text is safe for terminals and logs.
impl fmt::Display for AffectedObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slash = if self.bucket.is_empty() { "" } else { "/" };
        write!(f, "{} {}{slash}{}", self.kind, self.bucket, self.key.escape_debug())?;
        match (&self.id, self.position) {
            (Some(id), _) => write!(f, " ({id})"),
            (None, Some(position)) if self.kind != "object" => write!(f, " (position {position})"),
            _ => Ok(()),
        }
    }
}
