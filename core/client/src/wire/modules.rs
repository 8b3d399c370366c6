//! The modules of a node.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A module and its state on one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ModuleStatus {
    pub name: String,
    pub summary: String,
    /// Whether it can be enabled and disabled.
    pub optional: bool,
    pub running: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
}
