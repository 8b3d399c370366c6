//! Tests of the example over real TCP connections.
#![allow(clippy::unwrap_used)]

mod cluster;
mod protocol;
mod support;
