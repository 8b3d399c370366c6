//! A lab's inventory, from [`stead_hardware`], and its exchange with NetBox.

pub mod netbox;

pub use stead_hardware::{
    Catalogue, DiskThing, Figure, Figures, Lab, LabError, LabErrorKind, Link, MAX_BYTES, Place, Resolved,
    Thing, ThingId, ThingKind, catalogue, locate, model, nearest, resolve, steers,
};
