//! The mirror fleet file, and pure decisions about a fleet: placement, routing and registration.
//!
//! Nothing here opens a file or a socket, or reads a clock. Times are seconds since the Unix epoch.

mod assignment;
mod budget;
mod diff;
pub mod drift;
mod error;
mod filter;
mod fleet;
pub mod import;
mod manifest;
mod node;
pub mod options;
mod parse;
pub mod plan;
mod project;
pub mod register;
mod report;
pub mod route;
mod selection;
pub mod status;
mod syntax;
#[cfg(test)]
mod tests;
pub mod turns;
mod validate;

pub use assignment::{AssignedProject, Assignment, Placement, Sibling};
pub use budget::Sizes;
pub use diff::{Change, diff};
pub use error::{Error, PAGES};
pub use fleet::{Acme, Fleet, LOCAL_NODE, Site};
pub use manifest::{Claim, Claims, Manifest, Recorded, Repair, Verdict, Verdicts};
pub use node::{Location, Network, Node, Projects};
pub use parse::MAX_FILE_BYTES;
pub use project::{Apt, Freshness, Project, Variant};
pub use report::{
    Certificate, Disk, PendingDeletion, ProjectReport, Report, Sample, SyncError, SyncState, Traffic,
    client_network,
};
pub use selection::{Selection, Selections};
pub use stead_release::{Upgrade, UpgradeReport, UpgradeState};
pub use stead_units::{Period, Rate, Schedule, Size};
pub use syntax::name as check_name;
