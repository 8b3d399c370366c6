//! The crate's integration tests, in one executable so that they are linked once.

mod devices;
mod meter;
mod nut;
mod property;
