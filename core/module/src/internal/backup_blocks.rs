//! Gives scrub access to the blocks in backup targets.

use crate::Failure;
use futures::future::BoxFuture;
use stead_block::BlockStore;

/// The service that lists the backups to repair from, in order of preference.
pub struct BackupSources(pub Box<dyn Fn() -> Vec<BackupSource> + Send + Sync>);

/// A backup that has not been contacted yet.
pub struct BackupSource {
    /// The name of its target.
    pub target: String,
    /// Connects and loads the index. The store is only for reading.
    pub open: BoxFuture<'static, Result<BlockStore, Failure>>,
}
