//! Full-text search, documents, time series, graphs and attachments in databases.
//!
//! One list of [`Operation`]s, run by one procedure, is the interface to all models. Their data is in ordinary tables,
//! so SQL reads and writes it in the same transaction. The module's own state lists only the content of attachments,
//! to protect it from GC, and the databases that have a retention policy.

mod api;
mod attachments;
mod cli;
mod documents;
mod functions;
mod graph;
mod json;
mod maintenance;
mod operation;
mod page;
mod resource;
mod search;
pub mod series;
mod service;
mod state;
mod store;

pub use documents::{create as create_collection, fuzz_filter};
pub use operation::Operation;
pub use service::Models;

use std::sync::Arc;
use stead_database::{Extension, procedure};
use stead_module::codes::{Code, Page};
use stead_module::{Failure, Host, Manifest, Module, async_trait};

/// A background job of this module is failing.
const MAINTENANCE: Code = Code(775);

stead_module::settings! {
    /// Settings of the data models.
    struct Settings in "models" {
        /// Time for which a database keeps a new attachment that no `OBJECT` column holds
        /// ([database.md](database.md#object-columns)).
        live attachment_grace_secs: u64 = 86_400, range(1, 31_536_000);
    }
}

/// The `models` module. Register it after the `databases` module.
pub struct ModelsModule;

#[async_trait]
impl Module for ModelsModule {
    fn manifest(&self) -> Manifest {
        resource::declare(Manifest::new("models", "Search, documents, time series and graphs in databases"))
            .always_on().per_tenant()
            .settings::<Settings>()
            .state(state::schema())
            .declare(stead_module::log_archive::RoutineKinds(&["content-marked", "content-released", "content-stored"]))
            .routes(api::routes())
            .declare(procedure::<operation::Transaction>())
            .declare(procedure::<operation::CurrentTransaction>())
            .declare(procedure::<series::Batch>())
            .declare(series::GUARD)
            .declare(procedure::<series::prometheus::Evaluate>())
            .declare(procedure::<series::prometheus::Discover>())
            .declare(procedure::<series::prometheus::Export>())
            .declare(procedure::<attachments::Catalog>())
            .declare(Extension(functions::register))
            .declare(Extension(documents::register))
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Data))
            .error_page(Page {
                code: MAINTENANCE,
                title: "Database maintenance is failing",
                meaning: "Expired points or unused attachments could not be removed. They are kept until the job succeeds.",
                next: "run `stead series expire DATABASE` or `stead attachment sweep` to repeat the job and see its error",
            })
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let models = Arc::new(Models::new(host)?);
        maintenance::start(&models);
        host.provide(models);
        Ok(())
    }
}
