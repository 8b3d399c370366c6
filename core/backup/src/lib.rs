//! Backups: numbered snapshots of a cluster in one deduplicated block store.
//!
//! A snapshot is a small manifest. It points to pages of the log and to pages of [`Root`]s, which are blocks like the
//! content itself. Snapshots share unchanged blocks, and hashes cover every byte. The manifest is written last, so an
//! interrupted backup leaves earlier snapshots intact. `docs/reference/backup.md` describes the files.
//!
//! All functions block. The crate reaches a cluster only through a [`Source`].
// Block errors carry a CID, which makes them large.
#![allow(clippy::result_large_err)]

mod catalog;
mod create;
mod directory;
mod error;
mod log;
mod prune;
mod repository;
mod restore;
mod snapshot;
mod state_restore;
mod verify;
mod walk;

pub use catalog::Catalog;
pub use create::{Created, Source};
pub use error::BackupError;
pub use prune::Pruned;
pub use repository::Repository;
pub use restore::RestoreSize;
pub use snapshot::{Root, Snapshot};
pub use state_restore::StateRestore;
pub use verify::Verification;
pub use walk::{Missing, Totals};

/// Receives the amount of data copied or checked so far.
pub type Progress<'a> = &'a dyn Fn(Totals);

type Result<T> = std::result::Result<T, BackupError>;
