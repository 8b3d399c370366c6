//! The JSON bodies of requests and responses, from which the OpenAPI document is generated.
//!
//! Optional fields are omitted rather than `null`. Sizes are in bytes, times are RFC 3339 in UTC, and positions refer to
//! the log.
#![allow(missing_docs)] // fields with self-explanatory names have no comment

mod backup;
mod clock;
mod cluster;
mod config;
mod disks;
mod guides;
mod health;
mod ipfs;
mod keys;
mod links;
mod locks;
mod log;
mod log_archive;
mod machine;
mod modules;
mod node;
mod objects;
mod plan;
mod power;
mod problem;
mod series;
mod start;
mod upkeep;

pub use backup::*;
pub use clock::*;
pub use cluster::*;
pub use config::*;
pub use disks::*;
pub use guides::*;
pub use health::*;
pub use ipfs::*;
pub use keys::*;
pub use links::*;
pub use locks::*;
pub use log::*;
pub use log_archive::*;
pub use machine::*;
pub use modules::ModuleStatus;
pub use node::*;
pub use objects::*;
pub use plan::*;
pub use power::*;
pub use problem::*;
pub use series::*;
pub use start::*;
pub use upkeep::*;

/// The response header that says whether a list was cut short: `true` or `false`.
pub const TRUNCATED_HEADER: &str = "x-stead-truncated";

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A page of a list.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "{T}Page")]
pub struct Page<T> {
    pub items: Vec<T>,
    /// `cursor` of the next page; absent on the last. Opaque.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// Progress of a long-running operation.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Progress {
    pub done: u64,
    /// Zero if unknown.
    pub total: u64,
}

/// A response line of a long-running operation (`application/x-ndjson`): progress, then a result or an error.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "{T}Step")]
pub enum Step<T> {
    Progress(Progress),
    Result(T),
    Error(Problem),
}
