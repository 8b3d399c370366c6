//! Messages between `stead backup create` and its node.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_event::{Position, Timestamp};

/// One line of `GET /api/v1/backup/state`: the heads, then all roots, then `end`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum BackupLine {
    /// Tenant, position and CID of the last line of each log.
    Heads(Vec<(String, Position, String)>),
    Root {
        cid: String,
        name: String,
        partial: bool,
    },
    /// Proves that the list was not truncated.
    End,
}

/// `PUT /api/v1/backup/last`: the outcome of the latest backup through this node.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LastBackup {
    #[schemars(with = "String")]
    pub at: Timestamp,
    /// False if the backup failed or lacks objects.
    pub complete: bool,
    /// The absolute paths of the backup directory: as it was named, and with its links resolved.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<String>,
}
