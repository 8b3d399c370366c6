//! Views: what the log means, in tables that can be asked.
//!
//! Owns: [`Engine`] (the machine that committed appends are applied to), the [`Projection`] trait and its
//! projections ([`names`], [`keys`], [`locks`], [`segments`]), and [`Views`], their read side.
//! Promises: a view is a function of the log alone (a state checkpoint stands in for archived segments), so that deleting `state/` and folding again gives the
//! same tables byte for byte; an append is in lines, blocks and views together or not at all.
//! Never: the truth. Never knows a protocol, and never answers from data whose checksum is wrong.
// A block store's error names its block, which makes it large; it is met once in a long while.
#![allow(clippy::result_large_err)]

/// A stored value that has no version before.
macro_rules! first_version {
    ($type:ty, $name:literal) => {
        impl stead_event::Migrate for $type {
            const NAME: &'static str = $name;
            const VERSION: u8 = 1;
            type Previous = Self;
            fn lift(previous: Self) -> Self {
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
#[doc(hidden)]
pub mod internal;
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

pub use config::{Config, ConfigRecord};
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
pub use segments::Segments;
pub use views::{RebuildReport, Views, rebuild_offline, rebuild_offline_with};

/// The default tenant, and the only one that has locks and IPFS publications.
pub static DATA_TENANT: std::sync::LazyLock<stead_event::Tenant> =
    std::sync::LazyLock::new(stead_event::Tenant::main);
