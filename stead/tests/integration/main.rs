//! The crate's integration tests, in one executable so that they are linked once.
#![allow(clippy::unwrap_used)]

mod common;
mod console;
mod data;
mod ipfs;
mod node;
mod offline;
mod pending_writes;
mod plan;
mod provenance;
#[cfg(feature = "information")]
mod streams;
mod tenants;
mod transfers;
mod versions;
