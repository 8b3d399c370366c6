//! Signature checks, trial runs and rollback of new executables, for cluster members and mirror edges.
//!
//! The originally installed executable stays in place as the [`Launcher`], and runs the current release as a
//! child. The child stages a [`Candidate`] and exits. The launcher records the upgrade as failed *before* it
//! starts the candidate, and only the healthy candidate reverses that. A crash, a hang or a power cut
//! therefore leads back to the previous release.

mod channel;
mod launcher;
mod messages;
mod releases;
pub mod signature;

pub use channel::channel_url;
pub use launcher::{Launcher, Role};
pub use messages::{Upgrade, UpgradeReport, UpgradeState};
pub use releases::{BUILD_FILE, Candidate, Releases, State, check_state, forget_build};
