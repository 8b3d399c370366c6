//! The API and the commands for databases. `stead-database` is the engine.

mod api;
mod cli;
mod export;
mod import;
mod query;
mod table_file;

pub use import::fuzz_import;

use stead_cli::Confirmation;
use stead_database::{Databases, procedure};
use stead_module::{ConsolePage, Failure, Host, Manifest, Module, async_trait};

/// The `databases` module. It runs on every node, because any member may store a journal replica.
pub struct DatabasesModule;

#[async_trait]
impl Module for DatabasesModule {
    fn manifest(&self) -> Manifest {
        stead_database::declare(Manifest::new("databases", "Replicated SQL databases"))
            .always_on()
            .per_tenant()
            .routes(api::routes())
            .declare(Confirmation::trashes("db delete", "db"))
            .declare(stead_cli::Confirmation::assessed("db set", cli::propose_limits))
            .declare(Confirmation::destroys(
                "db recover --force",
                "This discards the transactions of {name} whose journal is lost.",
            ))
            .declare(stead_module::accounts::PolicyActions(&["databases:Read", "databases:Write"]))
            .declare(procedure::<import::Insert>())
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Data))
            .declare(ConsolePage {
                title: "Databases",
                icon: "buckets",
                script: include_str!("../console.js"),
            })
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        Databases::start(host);
        host.provide(std::sync::Arc::new(query::Transactions::new(host)));
        Ok(())
    }
}
