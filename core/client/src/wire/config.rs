//! Shared and per-node settings.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use stead_event::{Position, Timestamp};

/// `GET /api/v1/config`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Config {
    /// The current revision, starting at 1; 0 if there are no shared settings yet.
    pub revision: u64,
    /// The shared settings as TOML; empty if there are none.
    pub document: String,
    /// All settings of the node that served the request.
    pub settings: Vec<Setting>,
    /// Changed settings that require a restart of this node.
    pub waiting: Vec<String>,
}

/// The source of a setting's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Origin {
    /// The built-in default.
    Default,
    /// The cluster's shared settings.
    Cluster,
    /// The node's stead.toml, which overrides shared settings.
    Node,
    /// The node's command line, which overrides all other sources until the next start.
    Start,
}

/// A setting.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Setting {
    /// The full name, such as `gc.retention_days`.
    pub name: String,
    /// The configured value, or the active one for listen addresses. Credentials and secrets are redacted.
    pub value: Value,
    pub origin: Origin,
    /// Whether the setting can be shared by all nodes.
    pub shared: bool,
    /// Whether a change takes effect without a restart.
    pub live: bool,
    /// The active value, if it differs until the next restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<Value>,
}

/// `GET /api/v1/config/history`, `GET /api/v1/config/revisions/{revision}`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ConfigRevision {
    pub revision: u64,
    /// TOML.
    pub document: String,
    /// The reason for the change.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    pub set_by: String,
    #[schemars(with = "String")]
    pub set_at: Timestamp,
    /// Position in the log of the `system` tenant.
    pub position: Position,
}

/// `PUT /api/v1/config`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetConfig {
    /// TOML.
    pub document: String,
    /// The expected current revision. The request fails if it does not match.
    pub revision: u64,
    #[serde(default)]
    pub message: String,
    /// Report the changes without applying them.
    #[serde(default)]
    pub dry_run: bool,
}

/// The result of replacing the shared settings.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ConfigChanged {
    /// The current revision. Unchanged after a dry run or an update without changes.
    pub revision: u64,
    pub changes: Vec<SettingChange>,
}

/// A changed setting.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SettingChange {
    pub name: String,
    pub from: Value,
    pub to: Value,
    /// Whether the change requires a restart.
    pub restart: bool,
}
