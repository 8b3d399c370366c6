//! The crate's integration tests, in one executable so that they are linked once.
#![allow(clippy::unwrap_used)]

mod listen;
mod tcp;
