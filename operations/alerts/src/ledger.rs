//! The latest alert of each check, and the receivers that have it. Ledgers converge in any merge order.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use stead_event::{NodeId, Position, Timestamp};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "AlertStatus")]
pub(crate) enum Status {
    Firing,
    Resolved,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "AlertSeverity")]
pub(crate) enum Severity {
    Warning,
    Critical,
}

/// A health check that fails or has recovered.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Alert {
    pub check: String,
    pub status: Status,
    pub severity: Severity,
    /// The names of the affected nodes. Empty if the problem concerns the whole cluster.
    pub nodes: Vec<String>,
    pub message: String,
    pub next: String,
    #[schemars(with = "String")]
    pub since: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub revision: u64,
    pub alert: Alert,
    pub affected: BTreeSet<NodeId>,
    /// Whether only the leader ran the check, so that the next leader can resolve the alert.
    pub follows_leader: bool,
    /// Receivers with a higher id were added later, and get no recovery notice.
    pub newest_receiver: Position,
    pub delivered: BTreeSet<Position>,
}

impl Entry {
    pub fn is_firing(&self) -> bool {
        self.alert.status == Status::Firing
    }

    /// Both sides of a partition can write the same revision. A firing alert wins, so that it gets its recovery notice.
    fn precedence(&self) -> impl Ord + '_ {
        (self.revision, self.is_firing(), &self.alert)
    }
}

/// Entries by check name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Ledger(pub BTreeMap<String, Entry>);

impl Ledger {
    pub fn merge(&mut self, other: Self) {
        for (check, theirs) in other.0 {
            let ours = self.0.entry(check).or_insert_with(|| theirs.clone());
            let order = ours.precedence().cmp(&theirs.precedence());
            match order {
                Ordering::Less => *ours = theirs,
                Ordering::Equal => ours.delivered.extend(theirs.delivered),
                Ordering::Greater => {}
            }
        }
    }

    pub fn firing(&self) -> impl Iterator<Item = &Alert> {
        self.0.values().filter(|entry| entry.is_firing()).map(|entry| &entry.alert)
    }

    /// The entries that a receiver still needs, marked as delivered. Merge them back once it has accepted them.
    pub fn pending(&self, receiver: Position) -> Self {
        let mut pending = self.clone();
        pending.0.retain(|_, entry| {
            (entry.is_firing() || receiver <= entry.newest_receiver) && entry.delivered.insert(receiver)
        });
        pending
    }
}
