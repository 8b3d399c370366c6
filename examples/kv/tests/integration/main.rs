//! Tests of the example over real TCP connections.
#![allow(clippy::unwrap_used)]

mod cluster;
mod format;
mod protocol;
mod support;
