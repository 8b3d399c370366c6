//! Replicated SQLite databases.
//!
//! One node at a time is a database's *primary*. It runs SQLite on a virtual file, and appends the bytes that each
//! transaction changed to a journal. SQL is never replayed. A checkpoint turns the journal into blocks. A [`Session`]
//! on any node forwards its requests to the primary, which responds only when everything that a request saw is durable.

mod admin;
mod backend;
mod checkpoint;
mod cursors;
mod engine;
mod erase;
mod error;
mod files;
mod freelist;
mod full_disk;
mod history;
mod inline;
mod memtable;
mod monitor;
pub mod numbers;
mod pragmas;
mod primary;
mod procedure;
mod queue;
mod relay;
mod replay;
mod reservation;
mod resource;
mod retention;
mod routing;
mod rpc;
mod sandbox;
mod script;
mod serials;
mod service;
mod session;
mod shared_record;
mod snapshot;
pub mod sql;
mod state;
mod statement;
mod takeover;
mod transfer;
mod types;
mod undo;
mod value;
mod vfs;
mod view;
mod worker;

pub use admin::Info;
pub use error::Error;
pub use memtable::{Entry, KEYS_SCHEMA, PUT_STRING, TABLE_DEFINITION};
pub use procedure::{Context, Extension, Procedure, Stamp, SystemTables, procedure};
pub use rusqlite;
pub use script::{fuzz_script, keyword, quote, split};
pub use service::Databases;
pub use session::{Canceller, Session, Status};
pub use snapshot::fuzz_record;
pub use statement::{Column, Description, Rows};
pub use types::Type;
pub use value::Value;

use stead_module::Manifest;

/// The size limit of a value, a stored row and a statement.
pub const MAX_VALUE_BYTES: usize = 16 << 20;
/// The name of the read-only database that describes the cluster.
pub const SYSTEM: &str = "system";
/// The name of the database that stores the cluster's own metrics. Only the administrator may create it.
pub const METRICS: &str = "metrics";

stead_module::settings! {
    /// Databases.
    struct Settings in "database" {
        /// The default time limit of a statement ([database.md](database.md#limits)).
        shared statement_timeout_secs: u64 = 30;
        /// An open transaction is rolled back after this long without a request.
        shared idle_transaction_timeout_secs: u64 = 60;
    }
}

/// Adds the state, settings and procedures that [`Databases::start`] requires to its module's manifest.
pub fn declare(manifest: Manifest) -> Manifest {
    let manifest = resource::declare(manifest)
        .state(state::schema())
        .declare(stead_module::log_archive::RoutineKinds(&["attached", "checkpointed", "detached"]))
        .declare(state::journal_owner())
        .settings::<Settings>()
        .declare(procedure::<statement::Execute>())
        .declare(procedure::<statement::Fetch>())
        .declare(procedure::<statement::Describe>());
    error::PAGES.into_iter().fold(manifest, Manifest::error_page)
}
