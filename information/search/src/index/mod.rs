//! The SQLite database that holds one tenant's index on this node.

pub mod documents;
pub mod migration;
pub mod names;
pub mod passages;
pub mod vectors;
pub mod words;

#[cfg(test)]
mod tests;

use parking_lot::Mutex;
use rusqlite::{Connection, ErrorCode, OpenFlags, Transaction};
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use stead_module::api::{ApiError, StatusCode};
use stead_runtime::blocking;
use tokio::sync::watch;

/// Raise it when the schema, the [`tokens`](crate::tokens) or the stemmers change. A node rebuilds an index that it
/// cannot upgrade.
const VERSION: u32 = 2;
const FILE: &str = "index.sqlite";
/// The low bits of a passage's id, which are its number. `schema.sql` repeats this.
const NUMBER_BITS: u32 = 16;
pub const MAX_PASSAGES: usize = 1 << NUMBER_BITS;

pub type Result<T = ()> = std::result::Result<T, Error>;

#[derive(Debug)]
pub enum Error {
    Sqlite(rusqlite::Error),
    Other(ApiError),
}

impl From<rusqlite::Error> for Error {
    fn from(error: rusqlite::Error) -> Self {
        Self::Sqlite(error)
    }
}

impl From<stead_view::ViewError> for Error {
    fn from(error: stead_view::ViewError) -> Self {
        Self::Other(error.into())
    }
}

pub fn unavailable(cause: impl std::fmt::Display) -> ApiError {
    let message = format!("the search index is unavailable: {cause}");
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, crate::INDEX_UNAVAILABLE, message)
}

pub fn passage_id(content: i64, number: usize) -> i64 {
    (content << NUMBER_BITS) + number as i64
}

pub fn content_of(passage: i64) -> i64 {
    passage >> NUMBER_BITS
}

/// Creates or upgrades the tables. Returns false if they have an unknown version.
fn create_tables(db: &Connection) -> rusqlite::Result<bool> {
    let tables = match db.pragma_query_value(None, "user_version", |row| row.get(0))? {
        0 => include_str!("schema.sql"),
        1 => include_str!("upgrade.sql"),
        version => return Ok(version == VERSION),
    };
    db.execute_batch(tables)?;
    db.execute_batch(include_str!("words.sql"))?;
    db.pragma_update(None, "user_version", VERSION)?;
    Ok(true)
}

pub struct Index {
    directory: PathBuf,
    /// `None` before it is opened and after it is closed.
    writer: Mutex<Option<Connection>>,
    /// Whether the files must be deleted and rebuilt.
    pub discarded: watch::Sender<bool>,
}

impl Index {
    pub fn new(directory: &Path) -> Arc<Self> {
        Arc::new(Self {
            directory: directory.to_owned(),
            writer: Mutex::new(None),
            discarded: watch::Sender::new(false),
        })
    }

    pub async fn open(self: &Arc<Self>) -> std::result::Result<(), ApiError> {
        self.run(|this| {
            if !this.directory.exists() {
                let created = DirBuilder::new().mode(0o700).create(&this.directory);
                created.map_err(|error| Error::Other(unavailable(error)))?;
            }
            let mut connection = Connection::open(this.directory.join(FILE))?;
            connection.busy_timeout(Duration::from_secs(2))?;
            // Freed pages are overwritten, and then returned to the file system.
            connection.execute_batch(
                "PRAGMA auto_vacuum = FULL; PRAGMA secure_delete = ON; PRAGMA journal_mode = WAL;
                 PRAGMA synchronous = NORMAL; PRAGMA journal_size_limit = 4194304; PRAGMA temp_store = MEMORY;
                 PRAGMA cache_size = -8192;",
            )?;
            connection.set_prepared_statement_cache_capacity(64);
            let transaction = connection.transaction()?;
            if !create_tables(&transaction)? {
                this.discarded.send_replace(true);
                return Err(Error::Other(unavailable("another release wrote it")));
            }
            transaction.commit()?;
            *this.writer.lock() = Some(connection);
            Ok(())
        })
        .await
    }

    /// Waits for a running write, and deletes the files if they were discarded.
    pub async fn close(self: &Arc<Self>) -> std::result::Result<(), ApiError> {
        self.run(|this| {
            this.writer.lock().take();
            if *this.discarded.borrow() && this.directory.exists() {
                std::fs::remove_dir_all(&this.directory).map_err(|error| Error::Other(unavailable(error)))?;
            }
            Ok(())
        })
        .await
    }

    /// Runs one transaction on the writer's connection.
    pub async fn update<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Transaction<'_>) -> Result<T> + Send + 'static,
    ) -> std::result::Result<T, ApiError> {
        self.with_writer(|_, connection| {
            let transaction = connection.transaction()?;
            let value = work(&transaction)?;
            transaction.commit()?;
            Ok(value)
        })
        .await
    }

    /// Erases the text and vectors that no document needs. Returns false if a reader still holds old pages.
    pub async fn sweep(self: &Arc<Self>) -> std::result::Result<bool, ApiError> {
        self.with_writer(|this, connection| {
            let erase = |connection: &mut Connection| {
                let transaction = connection.transaction()?;
                passages::sweep(&transaction)?;
                transaction.commit()?;
                connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0))
            };
            let is_busy: bool = erase(connection).inspect_err(|error| {
                // Erasure must not wait for disk space.
                if error.sqlite_error_code() == Some(ErrorCode::DiskFull) {
                    this.discarded.send_replace(true);
                }
            })?;
            Ok(!is_busy)
        })
        .await
    }

    /// Reads a snapshot on a connection of its own, so it never waits for the writer.
    pub async fn read<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Connection) -> Result<T> + Send + 'static,
    ) -> std::result::Result<T, ApiError> {
        self.run(|this| {
            let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
            let connection = Connection::open_with_flags(this.directory.join(FILE), flags)?;
            connection.execute_batch("PRAGMA temp_store = MEMORY; BEGIN")?;
            work(&connection)
        })
        .await
    }

    async fn with_writer<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self, &mut Connection) -> Result<T> + Send + 'static,
    ) -> std::result::Result<T, ApiError> {
        self.run(|this| match &mut *this.writer.lock() {
            Some(connection) => work(this, connection),
            None => Err(Error::Other(unavailable("it is closed"))),
        })
        .await
    }

    async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> std::result::Result<T, ApiError> {
        let this = self.clone();
        blocking(move || work(&this)).await.map_err(|error| match error {
            Error::Other(error) => error,
            Error::Sqlite(error) => {
                if let Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) = error.sqlite_error_code()
                {
                    self.discarded.send_replace(true);
                }
                unavailable(error)
            }
        })
    }
}
