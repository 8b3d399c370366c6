//! The crate's integration tests, in one executable so that they are linked once.

mod checkpoints;
mod common;
mod conformance;
mod damage;
mod segments;
mod travel;
