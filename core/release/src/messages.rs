//! The messages of an upgrade.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An executable that a node should install.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Upgrade {
    /// Identifies the rollout. A node tries each rollout once.
    pub rollout: String,
    /// The executable's SHA-256 digest in lowercase hexadecimal.
    pub sha256: String,
    /// The executable's size in bytes.
    pub size: u64,
    /// A detached OpenPGP signature in hexadecimal, for edges that require one.
    pub signature: Option<String>,
    /// How long the executable must stay healthy before the node keeps it.
    pub soak_secs: u64,
    /// How long the executable may take to become healthy.
    pub timeout_secs: u64,
}

impl Upgrade {
    /// The `mirror` endpoint serves the executable in chunks at `PATH/SHA256/OFFSET`.
    pub const PATH: &str = "/_stead/release";

    /// A report that this upgrade has reached `state`.
    pub fn progress(&self, state: UpgradeState) -> UpgradeReport {
        UpgradeReport { rollout: self.rollout.clone(), state, error: None }
    }

    /// A report that this upgrade has failed.
    pub fn failed(&self, error: String) -> UpgradeReport {
        UpgradeReport { error: Some(error), ..self.progress(UpgradeState::Failed) }
    }
}

/// The progress of a node's latest upgrade.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct UpgradeReport {
    /// The [rollout](Upgrade::rollout); empty before the first upgrade.
    pub rollout: String,
    /// The current step.
    pub state: UpgradeState,
    /// Why the upgrade failed.
    pub error: Option<String>,
}

/// The steps of an upgrade on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum UpgradeState {
    /// The node is downloading and verifying the executable.
    Downloading,
    /// The executable is running, and a failure rolls it back.
    Testing,
    /// The executable passed its test.
    Installed,
    /// The node runs its previous executable.
    Failed,
    /// The upgrade has not started, or its state is from a newer release.
    #[default]
    #[serde(other)]
    Pending,
}
