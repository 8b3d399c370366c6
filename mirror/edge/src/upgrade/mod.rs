//! Upgrades of the edge's own executable. `stead-release` describes the trial and the rollback.

mod launcher;
mod upgrader;

pub use launcher::{is_launched, launch};
pub(crate) use upgrader::Upgrader;

/// Set for every child of the launcher, to an `Option<Candidate>` in JSON.
const TRIAL_VARIABLE: &str = "_STEAD_EDGE_TRIAL";
