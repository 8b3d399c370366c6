//! The place of a backup's manifests.

use crate::Result;

/// Stores the manifests of a backup, and what is known about its blocks.
pub trait Catalog: Send + Sync {
    /// The numbers of all snapshots, in any order.
    fn numbers(&self) -> Result<Vec<u64>>;

    /// The highest number that was ever used, if that snapshot may be gone.
    fn last_used(&self) -> u64 {
        0
    }

    /// Whether the next snapshot may have a log that does not continue that of the last one.
    fn accepts_other_log(&self) -> bool {
        false
    }

    /// Reads a manifest. `None` if it does not exist.
    fn read(&self, number: u64) -> Result<Option<Vec<u8>>>;

    /// Adds a manifest durably.
    fn write(&self, number: u64, manifest: &[u8]) -> Result<()>;

    /// Removes a manifest durably.
    fn remove(&self, number: u64) -> Result<()>;

    /// Whether a verification has failed, so that the next backup must reread all blocks.
    fn needs_recheck(&self) -> bool;

    /// Sets [`Self::needs_recheck`].
    fn set_recheck(&self, needed: bool);

    /// Keeps releases without modules from opening the backup.
    fn require_module_support(&self) -> Result<()> {
        Ok(())
    }
}
