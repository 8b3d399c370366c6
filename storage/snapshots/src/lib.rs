//! Snapshots of buckets: creating, scheduling, comparing and restoring them.
//!
//! A snapshot is a log position. The names view keeps the history that it needs, so creating one copies nothing.

mod api;
mod cli;
mod compare;
mod resource;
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
            .state(service::schema())
            .routes(api::routes())
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Data))
            .declare(ConsolePage { title: "Snapshots", icon: "clock", script: include_str!("../console.js") })
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let snapshots = Arc::new(service::Snapshots { host: host.clone() });
        host.provide(snapshots.clone());
        let checked = snapshots.clone();
        host.health_check(move || checked.health());
        host.run_jobs(snapshots);
        Ok(())
    }
}
