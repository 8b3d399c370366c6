//! The crate's integration tests, in one executable so that they are linked once.
#![allow(clippy::unwrap_used)]

mod checkpoints;
mod engine;
mod locks;
mod model;
mod modules;
mod renames;
mod support;
mod times;
