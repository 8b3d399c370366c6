//! The names of managed PostgreSQL databases, each of which runs as an app.

use crate::spec::require;

/// Starts the name of a database's app. No other workload has uppercase letters, so none can own its volumes.
const PREFIX: &str = "PG-";
const MAX_NAME_BYTES: usize = 37;
/// PostgreSQL has these databases or roles already, or does not allow them.
const RESERVED: [&str; 5] = ["none", "postgres", "public", "template0", "template1"];

/// Debian's packages install each major version in a directory below this one.
pub const POSTGRES_DIRECTORY: &str = "/usr/lib/postgresql/";

/// The name of the app that runs a database, and of the network that it shares with its clients.
pub fn database_app(database: &str) -> String {
    format!("{PREFIX}{database}")
}

/// The database that an app runs, if any.
pub fn database_of(app: &str) -> Option<&str> {
    app.strip_prefix(PREFIX)
}

/// Checks the name of a managed database, which is also that of its role.
pub fn check_database_name(name: &str) -> Result<(), String> {
    require(name.len() <= MAX_NAME_BYTES && crate::check_name(name).is_ok(), || {
        format!(
            "invalid name {name:?}: use up to {MAX_NAME_BYTES} lowercase letters, digits, hyphens and underscores"
        )
    })?;
    require(!RESERVED.contains(&name) && !name.starts_with("pg_"), || {
        format!("PostgreSQL reserves the name {name:?}")
    })
}
