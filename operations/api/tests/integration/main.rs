//! Tests of the API over an embedded node.
#![allow(clippy::unwrap_used)]

mod common;
mod library;
mod routes;
mod test_node;
