//! The integration tests of the node library.
#![allow(clippy::unwrap_used)]

mod lifecycle;
mod roles;
mod state;
