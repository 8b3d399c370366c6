//! The integration tests of the node library.
#![allow(clippy::unwrap_used)]

mod state;
