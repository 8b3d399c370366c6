//! The tables of the read-only `system` database.
//!
//! Each table is a virtual table over an API route, which it calls as the database's caller. This module stores
//! nothing and makes no access decisions of its own.

mod catalog;
mod client;
mod filter;
mod scan;
mod schema;
mod vtab;

use stead_database::SystemTables;
use stead_module::{Manifest, Module};

/// Adds the cluster's state to the `system` database. Queries need the API module.
pub struct SystemDbModule;

impl Module for SystemDbModule {
    fn manifest(&self) -> Manifest {
        Manifest::new("system-db", "Cluster state as SQL tables").always_on().declare(SystemTables(
            |connection, host, caller, interrupted| {
                vtab::create_tables(connection, client::Client::new(host, caller, interrupted)?)
            },
        ))
    }
}
