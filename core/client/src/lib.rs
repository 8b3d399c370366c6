//! A typed client for Stead's HTTP API.
//!
//! [`wire`] has the JSON types, which the server and its clients share. [`Client`] connects to a node's Unix socket, or
//! over TCP with an access key. This crate does not depend on the storage engine.

mod client;
mod connect;
mod error;
mod lines;
mod request;
mod sign;
pub mod wire;

pub use client::{BodyError, Client, ResponseBody, Transport, read, read_bytes};
pub use error::Error;
pub use lines::LineReader;
pub use request::{Body, Url, bytes_body, empty, json_request, request, streamed};
pub use sign::Key;

/// On the Unix socket: the percent-encoded user name to record in the log.
pub const ACTOR_HEADER: &str = "x-stead-actor";
