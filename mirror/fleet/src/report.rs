//! The status that a node sends to the cluster.

use crate::{Selection, UpgradeReport};
use ipnet::IpNet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// A node's status. Times are relative to the moment of sending, because the node's clock is untrusted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Report {
    /// The serial of the assignment in effect.
    pub serial: u64,
    /// The software version.
    pub version: String,
    /// The file system that holds the trees, if it could be measured.
    pub disk: Option<Disk>,
    /// Set if the node is configured for HTTPS.
    pub certificate: Option<Certificate>,
    /// Status by project name.
    pub projects: BTreeMap<String, ProjectReport>,
    /// Recent outbound traffic in bytes per second.
    pub egress_rate: u64,
    /// Totals over the last `traffic_secs`. Each report replaces the previous totals.
    pub traffic: Vec<Traffic>,
    /// The time that `traffic` covers.
    pub traffic_secs: u64,
    /// Failures that belong to no project, such as a stopped rsync daemon.
    pub errors: Vec<String>,
    /// Set if the node accepts upgrades.
    pub upgrade: Option<UpgradeReport>,
}

/// The status of one project on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProjectReport {
    /// The state of the current or last sync.
    pub state: SyncState,
    /// Why the last sync failed.
    pub error: Option<SyncError>,
    /// Identifies the published content, comparably across nodes. `None` until a tree is published.
    pub revision: Option<String>,
    /// The selection of the published tree.
    pub selection: Selection,
    /// The size of the published tree.
    pub bytes: u64,
    /// The number of files in the published tree.
    pub files: u64,
    /// The measured sizes of declared subtrees.
    pub subtree_bytes: BTreeMap<String, u64>,
    /// Seconds since a sync or freshness check last succeeded.
    pub success_age_secs: Option<u64>,
    /// Seconds since the last attempt started.
    pub started_age_secs: Option<u64>,
    /// Seconds since the last attempt ended.
    pub ended_age_secs: Option<u64>,
    /// Seconds until the next scheduled attempt.
    pub next_sync_secs: Option<u64>,
    /// Bytes downloaded by the current or last attempt.
    pub transferred_bytes: u64,
    /// The last sync request that finished, successfully or not.
    pub completed_request: u64,
    /// A mass deletion that needs confirmation.
    pub pending_deletion: Option<PendingDeletion>,
    /// Hashes of a few published files.
    pub samples: Vec<Sample>,
}

/// The state of a project's sync job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SyncState {
    /// No sync has started.
    #[default]
    Pending,
    /// A sync is running.
    Syncing,
    /// The last sync succeeded.
    Synced,
    /// The last sync failed, or needs confirmation.
    Failed,
    /// A state from a newer release.
    #[serde(other)]
    Unknown,
}

/// A failed sync.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SyncError {
    /// The number of the stable error code.
    pub code: u16,
    /// The cause.
    pub message: String,
    /// The next step.
    pub next: String,
}

/// A deletion that exceeds the project's threshold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PendingDeletion {
    /// Identifies this deletion, so that a confirmation cannot approve a later one.
    pub id: String,
    /// The number of files to delete.
    pub files: u64,
    /// The number of files in the published tree.
    pub total_files: u64,
}

/// The hash of one file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Sample {
    /// The path relative to the project.
    pub path: String,
    /// The size in bytes.
    pub size: u64,
    /// The SHA-256 digest in lowercase hexadecimal.
    pub sha256: String,
}

/// File system usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Disk {
    /// The capacity.
    pub total_bytes: u64,
    /// The available space.
    pub free_bytes: u64,
}

/// The state of a node's certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Certificate {
    /// The expiry in Unix seconds. `None` until a certificate is issued.
    pub not_after: Option<u64>,
    /// Why the last order failed.
    pub error: Option<String>,
}

/// Traffic from one part of a project to one client network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Traffic {
    /// The project's name.
    pub project: String,
    /// The result of [`Project::subtree_of`](crate::Project::subtree_of).
    pub subtree: String,
    /// The result of [`client_network`], or `None` for all networks that are not counted separately.
    #[schemars(with = "Option<String>")]
    pub network: Option<IpNet>,
    /// The number of requests.
    pub requests: u64,
    /// The bytes sent.
    pub bytes: u64,
}

/// Truncates a client address to its /24 or /48.
pub fn client_network(address: IpAddr) -> IpNet {
    let address = address.to_canonical();
    IpNet::new_assert(address, if address.is_ipv4() { 24 } else { 48 }).trunc()
}
