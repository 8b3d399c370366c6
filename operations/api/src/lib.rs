//! Stead's HTTP API, used by the command line, the console and other programs.
//!
//! [`ApiModule`] serves this crate's routes (objects, keys, the log, probes) together with those that the node and its
//! modules declare through [`stead_module::api`]. Requests on the control socket need no credentials. Over TCP, all but
//! public routes need a SigV4 signature (service `stead`) or a token. Errors are problem documents (RFC 9457).

mod adapter;
mod auth;
mod backup;
mod body;
mod buckets;
mod config;
mod events;
mod explain;
mod failures;
mod filter;
mod full_disk;
mod gateway;
mod guides;
mod keys;
mod listing;
mod log;
mod meta;
mod module;
mod objects;
pub mod operations;
mod overview;
mod presign;
mod probes;
mod proof;
mod provenance;
mod restore;
mod router;
mod routes;
mod series;
mod time;
mod tokens;
mod uploads;
mod zip;

/// The JSON of requests and answers.
pub use stead_client::wire;

pub use adapter::Components;
pub use auth::Vouched;
pub use body::ApiBody;
pub use gateway::{Api, ApiGateway};
pub use module::ApiModule;
pub use operations::{Operations, Progress};
pub use stead_module::api::ApiError;

use stead_module::api::paging;

/// The service name in the scope of signatures.
pub const SERVICE: &str = "stead";
/// The region in the scope of signatures.
pub const REGION: &str = "stead";
/// Over the Unix socket: the name of whoever acts, for the log.
pub const ACTOR_HEADER: &str = "x-stead-actor";
/// On every answer: the request's id, which events that it led to carry as `via.request`.
pub const REQUEST_HEADER: &str = "x-stead-request";
