//! The crate's integration tests, in one executable so that they are linked once.
#![allow(clippy::unwrap_used)]

mod checkpoints;
mod common;
mod conformance;
mod damage;
mod segments;
mod travel;
