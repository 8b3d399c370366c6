//! The routes and commands for the quotas of buckets and folders. The object service enforces them.

mod api;
mod cli;
mod folders;
mod metrics;
mod uploads;

use std::sync::Arc;
use stead_module::{Failure, Host, Manifest, Module, async_trait};

/// Quotas of buckets and folders.
pub struct QuotasModule;

struct Quotas {
    host: Host,
}

#[async_trait]
impl Module for QuotasModule {
    fn manifest(&self) -> Manifest {
        folders::declare(Manifest::new("quotas", "Limits on the size of buckets and folders"))
            .always_on()
            .routes(api::routes())
            .routes([uploads::route()])
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Data))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let quotas = Arc::new(Quotas { host: host.clone() });
        metrics::register(&quotas);
        host.provide(quotas);
        Ok(())
    }
}
