//! The hardware inventory file and the catalogue of parts. No I/O.
//!
//! Nodes use them to describe their machines and estimate their power draw. The planner builds on the same model.

pub mod catalogue;
mod cluster_map;
mod error;
mod fields;
pub mod interval;
pub mod model;
mod nearest;
mod read;
pub mod resolve;
pub mod toml_error;
mod units;

pub use catalogue::Catalogue;
pub use error::{LabError, LabErrorKind, Place};
pub use model::Lab;
pub use nearest::nearest;
pub use read::{MAX_BYTES, locate, steers};
pub use resolve::{DiskThing, Figure, Figures, Link, Resolved, Thing, ThingId, ThingKind};

// For the planner's importers.
pub use read::{MAX_FIGURE, MAX_NAME, short};
