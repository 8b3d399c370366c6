//! Runs a fleet of software mirrors from one file. `docs/reference/mirrors.md` is the manual.
//!
//! The log holds the operator's decisions and the confirmed manifests (`state`). Reports and probe results stay
//! in each member's memory (`observations`). Rotation is a function of the two, so the redirector needs no quorum.

mod agreement;
mod api;
mod authority;
mod cli;
mod directory;
mod disagreements;
mod documents;
mod edges;
mod errors;
mod geo;
mod health;
mod indexes;
mod manifests;
mod metalink;
mod metrics;
mod module;
mod monitor;
mod mqtt;
mod observations;
mod peers;
mod probe;
mod public;
mod redirect;
mod rotation;
mod service;
mod state;
mod status_page;
mod triggers;
mod turns;
mod upgrade;
pub mod wire;

pub use module::MirrorModule;

/// The error code of a missing fleet file, project or node.
pub const NOT_FOUND: stead_module::codes::Code = errors::NOT_FOUND.code;
