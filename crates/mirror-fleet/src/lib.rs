//! The mirror fleet file, and pure decisions about a fleet: placement, routing and registration.
//!
//! Nothing here opens a file or a socket, or reads a clock. Times are seconds since the Unix epoch.

mod assignment;
mod fleet;
mod node;
mod project;
mod report;
mod selection;
mod units;

pub use assignment::{AssignedProject, Assignment, Placement, Sibling};
pub use fleet::{Acme, Fleet, LOCAL_NODE, Site};
pub use node::{Location, Network, Node, Projects};
pub use project::{Apt, Freshness, Project, Variant};
pub use report::{
    Certificate, Disk, PendingDeletion, ProjectReport, Report, Sample, SyncError, SyncState, Traffic,
    client_network,
};
pub use selection::{Selection, Selections};
pub use units::{Period, Rate, Schedule, Size};
