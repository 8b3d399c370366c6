//! The crate's integration tests, in one executable so that they are linked once.
#![allow(clippy::unwrap_used)]

mod backends;
mod collect;
mod common;
mod damage;
mod local;
mod pack_faults;
mod power_cut;
mod replicator;
mod unixfs;
mod whole;
