//! Upgrades of the edge's own executable.
//!
//! The originally installed executable stays in place as the launcher, and runs the agent as a child. The agent
//! downloads a release and exits. The launcher records the upgrade as failed *before* it starts the release, and only
//! the healthy release reverses that. A crash, a hang or a power cut therefore leads back to the previous release.

mod launcher;
mod upgrader;

pub use launcher::{is_launched, launch};
pub(crate) use upgrader::Upgrader;

use crate::store::Store;
use serde::{Deserialize, Serialize};
use std::path::Path;
use stead_mirror_fleet::{Upgrade, UpgradeReport, UpgradeState};

const STATE_FILE: &str = "state.json";
/// Set for every child of the launcher, to an `Option<Candidate>` in JSON.
const TRIAL_VARIABLE: &str = "_STEAD_EDGE_TRIAL";

/// Written by the agent while it runs, and otherwise by the launcher. Old launchers must be able to read it.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct State {
    /// The previous and the current release.
    installed: Vec<Upgrade>,
    /// A verified release for the launcher to try.
    candidate: Option<Candidate>,
    last: UpgradeReport,
}

#[derive(Serialize, Deserialize)]
struct Candidate {
    upgrade: Upgrade,
    /// The number of errors before the upgrade, which do not count against it.
    known_errors: usize,
}

/// Holds the state, and the executables by digest.
fn releases(data: &Path) -> Store {
    Store(data.join("releases"))
}

fn progress(upgrade: &Upgrade, state: UpgradeState) -> UpgradeReport {
    UpgradeReport {
        rollout: upgrade.rollout.clone(),
        state,
        error: None,
    }
}

fn failed(upgrade: &Upgrade, error: String) -> UpgradeReport {
    UpgradeReport {
        error: Some(error),
        ..progress(upgrade, UpgradeState::Failed)
    }
}

/// Logs a failure instead of returning it, because the edge must keep serving on a full disk.
async fn save(store: &Store, state: &State) -> bool {
    let result = store.save(STATE_FILE, state).await;
    result
        .inspect_err(|failure| tracing::warn!("{}", failure.message))
        .is_ok()
}
