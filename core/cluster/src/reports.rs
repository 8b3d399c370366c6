//! The state that members report to each other: repair progress and integrity checks.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_event::{ChainHead, NodeId, Tenant};

/// A node's repair progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairProgress {
    /// Term and index of the membership for which the node is in sync; `None` while unverified.
    #[serde(rename = "level_at")]
    pub in_sync_at: Option<(u64, u64)>,
    /// Blocks that are known to be missing here, and not fetched yet.
    pub missing: u64,
    /// Blocks fetched in this repair.
    pub fetched: u64,
    /// Bytes fetched in this repair.
    pub fetched_bytes: u64,
    /// Duration of this repair; zero if nothing is missing.
    pub busy_ms: u64,
    /// Surplus replicas evicted since startup.
    #[serde(rename = "given_up")]
    pub evicted: u64,
    /// Nodes for which this node has undelivered hints.
    #[serde(default, rename = "owes")]
    pub hints_for: BTreeSet<NodeId>,
    /// The node is installing a snapshot.
    #[serde(default, rename = "taking")]
    pub installing_snapshot: bool,
    /// The log lines of that snapshot that have arrived, and their total.
    #[serde(default)]
    pub snapshot_lines: (u64, u64),
}

impl RepairProgress {
    /// The estimated time to completion.
    pub fn remaining_seconds(&self) -> Option<u64> {
        if self.missing == 0 {
            return Some(0);
        }
        let spent = u128::from(self.busy_ms) * u128::from(self.missing);
        let left = spent.checked_div(u128::from(self.fetched))? / 1000;
        u64::try_from(left).ok()
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct VerifyRequest {
    /// The caller's last observation of the receiver.
    pub observed: Option<Observation>,
    pub log: LogSummary,
    /// The caller is shutting down, so the receiver verifies it once more before replying.
    pub stopping: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct VerifyReply {
    pub state: Observation,
    /// The receiver's directory lacks the state that the caller observed.
    pub rolled_back: bool,
    /// The receiver's last observation of the caller.
    pub observed: Option<Observation>,
    pub log: LogSummary,
    pub conflict: Option<String>,
    pub quarantine: Option<QuarantineKind>,
}

/// A durable state of a member, as a peer observed it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Observation {
    /// Raft member number. A key that is removed and joins again gets a higher one.
    pub member: u64,
    /// Start count of the data directory.
    pub start: u64,
    /// Random id of the run.
    pub run: u64,
    /// A committed Raft index that the member had on disk during that run.
    pub index: u64,
    /// A committed Raft index that the member acknowledged to the observer, in any run.
    pub acknowledged: u64,
}

/// Where a member's logs end.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LogSummary {
    /// The last applied Raft entry, and the number of events in all logs at that entry.
    pub applied: Option<((u64, u64), u64)>,
    pub heads: Vec<(Tenant, ChainHead)>,
}

/// Why a node may not take part in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum QuarantineKind {
    /// The data directory lacks state that a peer has observed.
    RolledBack,
    /// The log conflicts with other members' logs.
    Diverged,
    /// A peer knows another process with the same key. Not persisted, because this directory may be the current one.
    Superseded,
}

impl QuarantineKind {
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Self::RolledBack => "was rolled back to an older copy of its data directory",
            Self::Diverged => "has a diverged log",
            Self::Superseded => "shares its key with another process",
        }
    }
}
