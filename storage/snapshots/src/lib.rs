//! Snapshots of buckets: creating, scheduling, comparing and restoring them.
//!
//! A snapshot is a log position. The names view keeps the history that it needs, so creating one copies nothing.

mod api;
mod cli;
mod compare;
mod defaults;
mod pins;
mod resource;
mod restore;
mod schedule;
mod service;

use std::sync::Arc;
use stead_module::{ConsolePage, Failure, Host, Manifest, Module, async_trait};

/// Snapshots of buckets.
pub struct SnapshotsModule;

#[async_trait]
impl Module for SnapshotsModule {
    fn manifest(&self) -> Manifest {
        resource::declare(Manifest::new("snapshots", "Snapshots of buckets"))
            .always_on()
            .per_tenant()
            .declare(stead_module::log_archive::RoutineKinds(&["created", "deleted"]))
            .declare(stead_module::log_archive::UnattendedKinds(&["incident-set"]))
            .state(service::schema())
            .routes(api::routes())
            .routes(defaults::routes())
            .routes([restore::api::route()])
            .declare(stead_cli::Commands::new(restore::cli::run).group(stead_cli::Group::Data))
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Data))
            .declare(ConsolePage { title: "Snapshots", icon: "clock", script: include_str!("../console.js") })
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let snapshots = Arc::new(service::Snapshots { host: host.clone() });
        host.provide(snapshots.clone());
        let checked = snapshots.clone();
        host.health_check(move || checked.health());
        let followed = snapshots.clone();
        host.spawn_on_leader("snapshot-defaults", move || followed.clone().follow_shares());
        pins::start(host);
        host.run_jobs(snapshots);
        Ok(())
    }
}
