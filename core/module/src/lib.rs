//! The interface that a module is written against.
//!
//! A module has two halves. Its [`Manifest`] declares what holds whether or not the module runs: settings, state and
//! API routes. [`Module::start`] starts listeners, workers and health checks through a [`Host`], and the node removes
//! all of them when the module is disabled.

pub mod accounts;
pub mod addresses;
mod advice;
pub mod api;
pub mod backup;
pub mod bucket_history;
pub mod cluster;
mod console;
pub mod delivery;
pub mod drill;
pub mod encoding;
pub mod failure;
pub mod file_time;
pub mod files;
pub mod grants;
pub mod health;
mod host;
mod http_auth;
pub mod jobs;
pub mod log_archive;
pub mod loss;
pub mod machine;
mod manifest;
pub mod offboarding;
pub mod owners;
pub mod pins;
mod registry;
mod renames;
mod requirements;
pub mod resources;
pub mod retention;
pub mod roles;
mod root_key;
mod rpc;
pub mod s3;
pub mod selector;
pub mod sentences;
pub mod settings;
pub mod space;
pub mod standard_ports;
pub mod state;
pub mod stores;
pub mod streams;
pub mod tenants;
pub mod text;
mod workloads;

pub use advice::ADVICE;
pub use api::roles::{authorize_route, is_built_in};
pub use async_trait::async_trait;
pub use backup::{BackupSource, BackupSources};
pub use console::{ConsoleNeeds, ConsolePage, ConsolePublic, ConsoleSettings};
pub use failure::Failure;
pub use host::{Core, Host, Witness};
pub use manifest::{Manifest, Port};
pub use registry::Registry;
pub use renames::{FollowsKeys, FollowsMoves, FollowsPrefix, FollowsUndeletes};
pub use requirements::Requirement;
pub use root_key::follow_root_rotation;
pub use rpc::{MemberError, Responses, Rpc};
pub use state::appender::Appender;
pub use stead_auth as auth;
pub use stead_codes as codes;
pub use stead_net as net;
pub use stead_runtime::Mirror;
pub use workloads::StopWorkloads;

/// A capability that a node can run.
#[async_trait]
pub trait Module: Send + Sync + 'static {
    /// The module's declarations. Called once, before the data directory is opened.
    fn manifest(&self) -> Manifest;

    /// Starts the module, and returns when it is ready. Called again each time the module is enabled.
    ///
    /// Modules start in registration order. The cluster may have no quorum yet, so do not wait for the log here.
    async fn start(&self, _host: &Host) -> Result<(), Failure> {
        Ok(())
    }

    /// Flushes buffered work. Called after the module's connections have drained, while the log still accepts writes.
    async fn stop(&self, _host: &Host) {}
}
