//! Stead's HTTP API, used by the command line, the console and other programs.
//!
//! [`ApiModule`] serves this crate's routes (objects, keys, the log, probes) together with those that the node and its
//! modules declare through [`stead_module::api`]. Requests on the control socket need no credentials. Over TCP, all but
//! public routes need a SigV4 signature (service `stead`) or a token. Errors are problem documents (RFC 9457).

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
mod overview;
mod presign;
mod probes;
mod proof;
mod provenance;
mod restore;
mod router;
mod routes;
mod series;
mod short_paths;
mod time;
mod tokens;
mod uploads;
mod zip;

pub use auth::Vouched;
pub use body::ApiBody;
pub use gateway::Api;
pub use module::ApiModule;

use stead_client::{ACTOR_HEADER, wire};
use stead_module::api::{ApiError, paging};

/// The service name in the scope of signatures.
const SERVICE: &str = "stead";
/// The response header with the request's id, which its events record as `via.request`.
const REQUEST_HEADER: &str = "x-stead-request";
