//! Views: queryable tables that are derived from the log.
//!
//! [`Engine`] applies committed appends, each [`Projection`] ([`names`], [`keys`], [`locks`], [`segments`]) folds
//! events into tables, and [`Views`] reads them.
//!
//! The log is the source of truth, with a state checkpoint in place of archived segments. Rebuilding after deleting
//! `state/` gives byte-identical tables. An append changes lines, blocks and views atomically, and data with a wrong
//! checksum is never returned.
// Errors of the block store are large because they name a block, but they are rare.
#![allow(clippy::result_large_err)]

/// A stored value that has no version before.
macro_rules! first_version {
    ($type:ty, $name:literal) => {
        impl stead_event::Migrate for $type {
            const NAME: &'static str = $name;
            const VERSION: u8 = 1;
            type Previous = Self;
            fn upcast(previous: Self) -> Self {
                previous
            }
        }
    };
}

mod applied;
mod archive;
mod config;
mod database;
pub mod engine;
pub mod error;
pub mod folders;
pub mod keys;
pub mod locks;
pub mod modules;
pub mod names;
pub mod projection;
pub mod published;
mod purge;
pub mod segments;
mod shared;
pub mod tables;
mod times;
pub mod views;

pub use archive::{
    LogParts, last_checkpoint, log_bytes, log_parts, number_in_store, segment_number, segments_in_backups,
};
pub use config::{Config, ConfigRecord};
pub use engine::checkpoint::{
    ArchiveReader, LineRules, PendingReader, check_replay, create_checkpoint, install_checkpoint,
    is_sufficient,
};
pub use engine::compact::{Compacted, compact};
pub use engine::purge::{PurgedEvents, purged_events, remove_purged_logs};
pub use engine::{Engine, EngineOptions};
pub use error::ViewError;
pub use keys::{KeyRecord, Keys};
pub use locks::{LockRecord, Locks};
pub use names::{
    BucketRecord, Counts, DirectoryRename, ListQuery, Locations, Names, OBJECT_LOCK, ObjectRecord, Page,
    PartRecord, UploadPage, UploadQuery, UploadRecord, VersionEntry, VersionPage, VersionQuery,
};
pub use projection::Projection;
pub use published::{Pinned, Publication, Published};
pub use purge::pending_purges;
pub use segments::Segments;
pub use views::{RebuildReport, Views, rebuild_offline};

/// The default tenant, and the only one that has locks and IPFS publications.
pub static DATA_TENANT: std::sync::LazyLock<stead_event::Tenant> =
    std::sync::LazyLock::new(stead_event::Tenant::main);
