//! Faults of an open store: damaged blocks, failed syncs, and pack files that were deleted while in use.
//!
//! A deleted pack stays readable through its file descriptor, so no read fails until the next start.

use super::LocalStore;
use crate::BlockError;
use crate::key::Key;
use crate::pack::Pack;
use crate::pack::file::remove_retired;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use stead_event::Cid;

impl LocalStore {
    /// Increases whenever a block is found damaged or a directory fails. Starts at zero when the store opens.
    pub fn fault_count(&self) -> u64 {
        self.0.index.damage_count() + self.0.losses.load(Ordering::Acquire)
    }

    /// Whether the index marks the block as damaged.
    pub fn is_damaged(&self, cid: &Cid) -> Result<bool, BlockError> {
        Ok(self.0.index.lookup(&Key::of(cid)?)?.is_some_and(|loc| loc.bad))
    }

    /// Returns an error if a sync has failed. The store then refuses writes until it is reopened.
    pub fn check_writable(&self) -> Result<(), BlockError> {
        self.0.syncer.check()
    }

    /// Paths of open packs whose files were deleted, moved or replaced.
    pub fn unlinked_packs(&self) -> Vec<PathBuf> {
        self.unlinked()
            .iter()
            .map(|pack| pack.path().to_owned())
            .collect()
    }

    /// Copies the blocks of unlinked packs into new packs. Returns the paths of the packs that were recovered.
    /// Blocking.
    pub fn recover_unlinked_packs(&self) -> Result<Vec<PathBuf>, BlockError> {
        let inner = &self.0;
        let packs = self.unlinked();
        if packs.is_empty() {
            return Ok(Vec::new());
        }
        let _exclusive = inner.collecting.lock();
        // The copies must not go to another unlinked pack, or to the mount point of a disk that is gone.
        for pack in &packs {
            inner.close_pack(pack.number());
            if let Some(at) = inner.further_directory(pack)
                && !pack.dir().join(super::register::MARKER).exists()
            {
                inner.dirs.all[at].set_leaving(true);
            }
        }
        let mut recovered = Vec::new();
        for pack in packs {
            if inner.move_pack(pack.number())?.is_some() {
                inner.flush()?;
                remove_retired(pack.dir(), pack.number())?;
                recovered.push(pack.path().to_owned());
            }
        }
        Ok(recovered)
    }

    fn unlinked(&self) -> Vec<Arc<Pack>> {
        let mut packs: Vec<Arc<Pack>> = self.0.packs.read().values().cloned().collect();
        // GC may have removed a pack since the list was taken.
        packs.retain(|pack| !pack.is_linked() && self.0.pack(pack.number()).is_some());
        packs.sort_unstable_by_key(|pack| pack.number());
        packs
    }
}
