//! Keeps the data of buckets in external stores: Ceph, a directory, S3 or WebDAV.
//!
//! A store holds packs of data blocks, and the log says which block is in which pack. Tree nodes stay on the members.
//! Large uploads go straight to the store. Everything else is written to the members first; the leader then moves it,
//! and GC frees the old copy once the log shows the new one. `storage/README.md` explains why that is safe.

// Block errors carry a CID, which makes them large.
#![allow(clippy::result_large_err)]

mod admin;
mod api;
mod catalog;
mod cli;
mod collect;
mod monitor;
mod mover;
mod placement;
mod resource;
mod scrub;
mod state;
mod store;
mod transfer;
mod upload;
mod worker;

use stead_module::codes::{Code, Page};
use stead_module::log_archive::{RoutineKinds, StoreClass};
use stead_module::stores::AttachStores;
use stead_module::{ConsolePage, Failure, Host, Manifest, Module, async_trait};

const NAME: &str = "stores";

const STORE_FAILED: Page = Page {
    code: Code(600),
    title: "External store failed",
    meaning: "A store is unreachable, refuses requests, or returns wrong data. Buckets in other stores keep working.",
    next: "run `stead store list`, and check the storage system and its credentials",
};
const NO_SUCH_STORE: Page = Page {
    code: Code(601),
    title: "Store not found",
    meaning: "No external store has this name.",
    next: "run `stead store list`, or add a store with `stead store add`",
};
const STORE_IN_USE: Page = Page {
    code: Code(602),
    title: "Store in use",
    meaning: "The name is taken, or the store still has buckets or data.",
    next: "run `stead store list`",
};

stead_module::settings! {
    /// External stores.
    struct Settings in "stores" {
        /// Rate limit for moving data between stores ([storage.md](storage.md)).
        live mib_per_second: u64 = 200, range(1, 1 << 20);
    }
}

/// External stores, and the migration of data between them.
pub struct StoresModule;

#[async_trait]
impl Module for StoresModule {
    fn manifest(&self) -> Manifest {
        resource::declare(Manifest::new(NAME, "Bucket data in Ceph, a directory, S3 or WebDAV"))
            .always_on()
            .settings::<Settings>()
            .state(state::schema())
            .declare(RoutineKinds(&[
                "epoch-closed",
                "epoch-opened",
                "leader-started",
                "objects-moved",
                "pack-checked",
                "packs-added",
                "packs-dropped",
                "progressed",
                "scan-requested",
            ]))
            .declare(monitor::marked_lines())
            .routes(api::routes())
            .error_page(STORE_FAILED)
            .error_page(NO_SUCH_STORE)
            .error_page(STORE_IN_USE)
            .declare(AttachStores(catalog::Catalog::attach))
            .declare(StoreClass(|views, name| {
                let stores = views.module(NAME, &stead_view::DATA_TENANT)?.scan(
                    &state::STORES,
                    b"",
                    None,
                    usize::MAX,
                )?;
                let store = stores.into_iter().find(|(_, store)| store.name == name && !store.draining);
                Ok(store.map(|(_, store)| store.class))
            }))
            .declare(stead_cli::Commands::new(cli::run).group(stead_cli::Group::Data))
            .declare(stead_module::ConsoleNeeds("may_monitor"))
            .declare(ConsolePage { title: "Stores", icon: "folder", script: include_str!("../console.js") })
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        worker::Worker::start(host)
    }
}
