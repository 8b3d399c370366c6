//! The routes and commands for bucket quotas. The object service enforces them.

mod api;
mod cli;

use stead_module::{Manifest, Module};

/// Bucket quotas.
pub struct QuotasModule;

impl Module for QuotasModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("quotas", "Limits on the size of buckets")
            .always_on()
            .routes(api::routes())
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Data))
    }
}
