//! Configures a connection for untrusted SQL.

use crate::{Context, MAX_VALUE_BYTES};
use rusqlite::Connection;
use rusqlite::config::DbConfig;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::limits::Limit;
use std::sync::atomic::{AtomicBool, Ordering};

/// Pragmas that may have an argument. They inspect the database, or change only the connection or user data.
const PRAGMAS: &str = "analysis_limit application_id case_sensitive_like defer_foreign_keys foreign_key_check \
    foreign_key_list foreign_keys incremental_vacuum index_info index_list index_xinfo integrity_check legacy_alter_table \
    optimize query_only quick_check recursive_triggers table_info table_list table_xinfo user_version";
/// Pragmas that may only be read.
const READABLE_PRAGMAS: &str = "auto_vacuum collation_list compile_options data_version database_list encoding \
    freelist_count function_list journal_mode module_list page_count page_size schema_version synchronous";

pub fn configure(connection: &Connection) -> rusqlite::Result<()> {
    connection.busy_timeout(std::time::Duration::ZERO)?;
    connection.set_prepared_statement_cache_capacity(128);
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_DEFENSIVE, true)?;
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FTS3_TOKENIZER, false)?;
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_TRUSTED_SCHEMA, false)?;
    // Otherwise a misspelled column in double quotes is a string.
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false)?;
    connection.set_limit(Limit::SQLITE_LIMIT_LENGTH, MAX_VALUE_BYTES as i32 + 4096)?;
    connection.set_limit(Limit::SQLITE_LIMIT_SQL_LENGTH, MAX_VALUE_BYTES as i32)?;
    connection.set_limit(Limit::SQLITE_LIMIT_EXPR_DEPTH, 500)?;
    connection.set_limit(Limit::SQLITE_LIMIT_TRIGGER_DEPTH, 100)?;
    connection.set_limit(Limit::SQLITE_LIMIT_LIKE_PATTERN_LENGTH, 1000)?;
    rusqlite::vtab::series::load_module(connection)
}

/// `fixed` is for a connection that must keep `query_only`.
pub fn authorize(context: &AuthContext<'_>, fixed: bool) -> Authorization {
    let allowed = match context.action {
        // VACUUM attaches a temporary database.
        AuthAction::Attach { filename } => filename.is_empty(),
        AuthAction::Unknown { code, .. } => code != rusqlite::ffi::SQLITE_ATTACH,
        AuthAction::Function { function_name } => function_name != "load_extension",
        AuthAction::Pragma { pragma_name, .. } if fixed && pragma_name.eq_ignore_ascii_case("query_only") => {
            false
        }
        AuthAction::Pragma { pragma_name, pragma_value } => {
            let listed = |names: &str| names.split(' ').any(|name| name.eq_ignore_ascii_case(pragma_name));
            listed(PRAGMAS) || (pragma_value.is_none() && listed(READABLE_PRAGMAS))
        }
        _ => true,
    };
    if allowed { Authorization::Allow } else { Authorization::Deny }
}

/// Keeps SQL from changing the `stead_redis_*` tables, whose sizes, versions and indexes only Redis commands
/// maintain. It guards against mistakes, and is no access control.
#[derive(Default)]
pub struct RedisTables {
    is_writable: AtomicBool,
    /// The session has dropped one of the tables, which SQLite also authorizes as a deletion of rows.
    may_delete: AtomicBool,
}

impl RedisTables {
    const PREFIX: &str = "stead_redis_";
    const NAMES: &str =
        "consumers functions groups keys libraries limit lists members pending rank_nodes rank_roots streams";

    fn contains(database: Option<&str>, table: &str) -> bool {
        let is_listed = |name: &str| Self::NAMES.split(' ').any(|listed| listed == name);
        database == Some("main") && table.strip_prefix(Self::PREFIX).is_some_and(is_listed)
    }

    pub fn refuses(&self, context: &AuthContext<'_>) -> bool {
        let is_ours = |table: &str| Self::contains(context.database_name, table);
        let changes = match context.action {
            AuthAction::DropTable { table_name } => {
                self.may_delete.fetch_or(is_ours(table_name), Ordering::Relaxed);
                false
            }
            AuthAction::Delete { table_name } => is_ours(table_name),
            AuthAction::Insert { table_name } | AuthAction::Update { table_name, .. } => is_ours(table_name),
            AuthAction::AlterTable { database_name, table_name } => {
                Self::contains(Some(database_name), table_name)
            }
            _ => false,
        };
        if !changes {
            return false;
        }

        // A user's trigger may not change them either when a Redis command fires it.
        if context.accessor.is_some_and(|trigger| !trigger.starts_with(Self::PREFIX)) {
            return true;
        }

        // With a size limit, the deletion fires a trigger that updates the count.
        let is_deletion = matches!(context.action, AuthAction::Delete { .. }) || context.accessor.is_some();
        !(self.is_writable.load(Ordering::Relaxed)
            || (is_deletion && self.may_delete.load(Ordering::Relaxed)))
    }
}

impl Context<'_> {
    /// Lets this session change the `stead_redis_*` tables, which are read-only for others.
    pub fn allow_redis_writes(&self) {
        self.control.redis_tables.is_writable.store(true, Ordering::Relaxed);
    }
}
