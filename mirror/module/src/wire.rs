//! Requests and responses of `/api/v1/mirror`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_mirror_fleet::turns::{CopyDetails, Details};
use stead_mirror_fleet::{Location, Placement, ProjectReport, Report, Selection, Traffic};

/// The applied fleet file.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct FleetFile {
    /// The file as it was applied.
    pub text: String,
    /// The adopted placement for nodes with `projects = "auto"`.
    pub placement: Placement,
}

/// A request to replace the fleet file.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Apply {
    /// The file.
    pub text: String,
    /// Only validate and compare.
    #[serde(default)]
    pub dry_run: bool,
}

/// The result of replacing the fleet file or the placement.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Applied {
    /// Whether anything was stored.
    pub applied: bool,
    /// The differences, one per line.
    pub changes: Vec<String>,
    /// Limits that could not be checked.
    pub warnings: Vec<String>,
}

/// The fleet as one member sees it.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Status {
    /// The names of all projects.
    pub projects: Vec<String>,
    /// Nodes by name. A fleet without nodes has one, `local`.
    pub nodes: BTreeMap<String, NodeStatus>,
    /// Content dates, warnings and turns, by node and project.
    #[serde(default)]
    pub details: BTreeMap<String, Details>,
    /// The manifest of each edge's copy, by node and project.
    #[serde(default)]
    pub manifests: BTreeMap<String, BTreeMap<String, ManifestStatus>>,
}

/// How a copy relates to the cluster's records.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ManifestStatus {
    /// `confirmed`, `unconfirmed` or `differs`.
    pub state: String,
    /// The recorded hash.
    pub hash: Option<String>,
    /// The nodes that obtained it from the upstream.
    pub confirmed_by: Vec<String>,
}

impl Status {
    /// The details of one project on one node.
    pub fn copy_details(&self, node: &str, project: &str) -> Option<&CopyDetails> {
        self.details.get(node)?.get(project)
    }
}

/// The status of one node.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeStatus {
    /// The node's HTTP URL.
    pub url: String,
    /// The organization that hosts the node.
    pub sponsor: Option<String>,
    /// Only an `online` node is in rotation.
    pub state: NodeState,
    /// Whether the last HTTPS probe succeeded.
    pub https: bool,
    /// Everything that needs the operator's attention.
    pub problems: Vec<Problem>,
    /// The assigned projects.
    pub projects: BTreeMap<String, CopyStatus>,
    /// The last report, with traffic summed by project.
    pub report: Option<Report>,
    /// Seconds since that report.
    pub report_age_secs: Option<u64>,
}

impl NodeStatus {
    /// One project's part of the last report.
    pub fn project_report(&self, project: &str) -> Option<&ProjectReport> {
        self.report.as_ref()?.projects.get(project)
    }
}

/// A problem on one node.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// The number of the stable error code.
    pub code: u16,
    /// The cause.
    pub message: String,
    /// The next step.
    pub next: String,
}

/// Whether a node can take requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NodeState {
    /// No edge has enrolled.
    Unenrolled,
    /// The edge's key is revoked.
    Revoked,
    /// This member has no report or probe result yet.
    Unknown,
    /// HTTP probes fail.
    Offline,
    /// The fleet file sets `drain`.
    Drained,
    /// The node is reachable.
    Online,
}

/// The status of one project on one node.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct CopyStatus {
    /// The state of the published tree.
    pub state: CopyState,
    /// Whether the redirector uses this copy.
    pub in_rotation: bool,
    /// The assigned part of the project.
    pub selection: Selection,
    /// Seconds since the last successful sync.
    pub age_secs: Option<u64>,
    /// The last sync request for this copy.
    pub sync_request: u64,
    /// A node from which this copy still differs after both have scanned the upstream again.
    #[serde(default)]
    pub disagrees_with: Option<String>,
}

/// The state of a published tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CopyState {
    /// The node has not reported a published tree.
    Pending,
    /// The copy differs from its manifest, or from the recorded one.
    Corrupt,
    /// The content or the last successful sync is older than the freshness rule allows.
    Stale,
    /// The copy satisfies the freshness rule.
    Fresh,
}

impl NodeState {
    /// The name in JSON and tables.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unenrolled => "unenrolled",
            Self::Revoked => "revoked",
            Self::Unknown => "unknown",
            Self::Offline => "offline",
            Self::Drained => "drained",
            Self::Online => "online",
        }
    }
}

impl CopyState {
    /// The name in JSON and tables.
    pub fn name(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Corrupt => "corrupt",
            Self::Stale => "stale",
            Self::Fresh => "fresh",
        }
    }
}

/// A request to sync now.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Sync {
    /// The default is all projects.
    pub project: Option<String>,
    /// The default is all nodes.
    pub node: Option<String>,
    /// Compare the size and time of all files, even if the freshness file is unchanged.
    pub full: bool,
    /// Compare the content of all files.
    pub checksum: bool,
    /// Also approve the mass deletions that these nodes currently report.
    pub confirm_deletion: bool,
}

/// An accepted sync request.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SyncRequested {
    /// A sync has finished when the node reports a `completed_request` of at least this.
    pub request: u64,
    /// The affected pairs of node and project.
    pub copies: Vec<(String, String)>,
}

/// A request for an enrolment token.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NewToken {
    /// The token's lifetime, at most 365 days. The default is 30 days.
    pub ttl_secs: Option<u64>,
}

/// A new enrolment or push token. The cluster cannot show it again.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Token {
    /// The secret.
    pub token: String,
    /// Where its holder connects.
    pub url: String,
}

/// The traffic that nodes have reported.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct FleetTraffic {
    /// Traffic by node name. Nodes without a report are omitted.
    pub nodes: BTreeMap<String, NodeTraffic>,
    /// The client networks that the mmdb files know, by CIDR.
    pub networks: BTreeMap<String, Origin>,
}

/// The traffic of one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NodeTraffic {
    /// The time that the rows cover.
    pub secs: u64,
    /// Totals by project, subtree and client network.
    pub rows: Vec<Traffic>,
}

/// The result of an mmdb lookup.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Origin {
    /// The autonomous system.
    pub asn: Option<u32>,
    /// The location.
    pub location: Location,
}
