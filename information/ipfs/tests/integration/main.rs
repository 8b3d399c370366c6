//! The crate's integration tests, in one executable so that they are linked once.
#![allow(clippy::unwrap_used)]

mod authorization;
#[path = "../../../../core/objects/tests/integration/common/mod.rs"]
mod common;
mod originals;
mod pins;
