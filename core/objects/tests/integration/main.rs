//! The crate's integration tests, in one executable so that they are linked once.
#![allow(clippy::unwrap_used)]

mod authorization;
mod callers;
mod common;
mod conflicts;
mod encryption;
mod keys;
mod locks;
mod objects;
mod trash;
mod uploads;
