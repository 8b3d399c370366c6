//! The steps that a client asks for.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The source of certificates.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "SetupTls")]
pub(crate) enum TlsChoice {
    /// The cluster's own certificate authority
    Auto,
    /// Let's Encrypt, for a public name; accepts its terms
    Acme,
    /// No encryption
    Off,
}

/// Omitted steps stay as they are.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct SetupRequest {
    /// A new or existing user, who gets the roles `admin` and `member`.
    pub administrator: Option<String>,
    /// The cluster's DNS name.
    pub name: Option<String>,
    pub tls: Option<TlsChoice>,
    /// Listens on all networks instead of loopback.
    pub all_networks: bool,
    /// The services to turn on.
    pub services: Vec<String>,
    /// Adds or changes the backup target `default`.
    pub backup: Option<SetupBackup>,
    /// Sets and tests the alert receiver `default`. The form is that of `AlertDestination`.
    pub alerts: Option<Value>,
    /// Whether homes and shares get daily snapshots. The first request with any other step turns them on.
    pub snapshots: Option<bool>,
    /// Only validates the request and lists its changes.
    pub dry_run: bool,
}

#[derive(Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SetupBackup {
    /// The form is that of `Location`.
    pub location: Value,
    /// The interval between backups. The default is the target's current schedule, or one day.
    pub every_secs: Option<u64>,
}

/// The name of the backup target and of the alert receiver.
pub(crate) const DEFAULT_NAME: &str = "default";

/// The backup target's path below `/api/v1/`. The node's socket and the network have separate routes.
pub(crate) fn target_path(is_local: bool) -> String {
    match is_local {
        true => format!("backup/targets/{DEFAULT_NAME}"),
        false => format!("backup/remote/targets/{DEFAULT_NAME}"),
    }
}
