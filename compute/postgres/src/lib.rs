//! Managed PostgreSQL: the real server, on a replicated volume.
//!
//! A database is the app `PG-NAME`, so the scheduler provides failover, drains and logs. Its settings are in the app's
//! current revision. Its history is the snapshots of its volumes, and the WAL that the server archives in a bucket.
//! A branch, a rewind and a restore each start a new volume. None of them changes an existing one.

mod api;
mod archive;
mod clients;
mod history;
mod maintenance;
mod passwords;
mod resource;
mod server;
mod service;
mod state;

use stead_module::codes::{Code, Page};
use stead_module::{ConsoleNeeds, ConsolePage, Failure, Host, Manifest, Module, async_trait};

/// The database does not exist.
const NOT_FOUND: Code = Code(835);
/// The history of a database is not being recorded.
const HISTORY: Code = Code(836);

const PAGES: [Page; 2] = [
    Page {
        code: NOT_FOUND,
        title: "PostgreSQL database not found",
        meaning: "No managed PostgreSQL database has this name.",
        next: "run `stead db list`",
    },
    Page {
        code: HISTORY,
        title: "The history of a PostgreSQL database is incomplete",
        meaning: "Its server cannot archive WAL, or its volume cannot be snapshotted. Current data is not affected, \
            but recent times cannot be recovered, and the volume grows.",
        next: "free disk space, and read `stead app logs PG-NAME`",
    },
];

/// The `managed-postgres` module. It is idle without databases. Register it after `compute`.
pub struct ManagedPostgresModule;

#[async_trait]
impl Module for ManagedPostgresModule {
    fn manifest(&self) -> Manifest {
        let manifest = Manifest::new("managed-postgres", "Runs PostgreSQL servers on replicated volumes");
        let manifest = resource::declare(manifest)
            .always_on()
            .outbound()
            .state(state::schema())
            .routes(api::routes())
            .declare(ConsolePage {
                title: "PostgreSQL",
                icon: "buckets",
                script: include_str!("../console.js"),
            })
            .declare(ConsoleNeeds("may_manage_cluster"));
        PAGES.into_iter().fold(manifest, Manifest::error_page)
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let servers = service::Servers::start(host)?;
        clients::register(&servers);
        maintenance::start(&servers);
        Ok(())
    }
}
