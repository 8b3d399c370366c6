//! Faults of an open store: damaged blocks, failed syncs, and pack files that were changed or deleted while in use.
//!
//! A deleted pack stays readable through its file descriptor, so no read fails until the next start.

use super::{Inner, PackStore};
use crate::BlockError;
use crate::index::Loc;
use crate::key::Key;
use crate::pack::Pack;
use crate::pack::file::remove_retired;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use stead_event::Cid;

impl PackStore {
    /// Increases whenever a block or pack is found damaged. Starts at zero when the store opens.
    pub fn fault_count(&self) -> u64 {
        self.0.index.damage_count() + self.0.pack_faults.load(Ordering::Acquire)
    }

    /// Inspects all pack files, and returns the paths of those that were truncated or overwritten while open.
    pub fn check_packs(&self) -> Vec<PathBuf> {
        let mut packs = self.0.open_packs();
        for pack in &packs {
            self.0.inspect(pack, false);
        }
        packs.retain(|pack| pack.had_fault() && pack.is_corrupt());
        packs.iter().map(|pack| pack.path().to_owned()).collect()
    }

    /// Whether the pack with this number is open.
    pub fn has_pack(&self, number: u32) -> bool {
        self.0.pack(number).is_some()
    }

    /// Whether the index marks the block as damaged.
    pub fn is_damaged(&self, cid: &Cid) -> Result<bool, BlockError> {
        Ok(self.0.index.lookup(&Key::of(cid)?)?.is_some_and(|loc| loc.bad))
    }

    /// Reads a block and checks its hash. A mismatch marks it as damaged, so that the next put replaces it. Blocking.
    pub(crate) fn mark_if_mismatched(&self, cid: &Cid) -> Result<(), BlockError> {
        let key = Key::of(cid)?;
        let Some(loc) = self.0.index.lookup(&key)? else {
            return Ok(());
        };

        if self.0.read_at(&key, loc).is_ok_and(|bytes| !stead_event::cids::verify(cid, &bytes)) {
            self.0.mark_bad(&key, loc);
        }
        Ok(())
    }

    /// Paths of open packs whose files were deleted, moved or replaced.
    pub fn unlinked_packs(&self) -> Vec<PathBuf> {
        self.unlinked().iter().map(|pack| pack.path().to_owned()).collect()
    }

    /// Copies the blocks of unlinked packs into new packs. Returns the paths of the packs that were recovered.
    /// Blocking.
    pub fn recover_unlinked_packs(&self) -> Result<Vec<PathBuf>, BlockError> {
        let inner = &self.0;
        let packs = self.unlinked();
        if packs.is_empty() {
            return Ok(Vec::new());
        }
        let _exclusive = inner.maintenance.lock();
        packs.iter().for_each(|pack| inner.inspect(pack, false));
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
        let mut packs = self.0.open_packs();
        packs.retain(|pack| !pack.is_linked());
        // GC may have removed a pack since the list was taken.
        packs.retain(|pack| self.0.pack(pack.number()).is_some());
        packs
    }
}

impl Inner {
    /// Runs [`Pack::inspect`] and counts a change as a fault.
    pub(super) fn inspect(&self, pack: &Pack, read_header: bool) {
        let changed = pack.inspect(read_header);
        // GC may have removed the pack meanwhile.
        if !pack.had_fault() || self.pack(pack.number()).is_none() {
            return;
        }
        let condition = pack.condition();
        if changed {
            let path = pack.path().display();
            tracing::error!(%path, ?condition, "a pack file changed while in use and is now read-only");
            self.pack_faults.fetch_add(1, Ordering::AcqRel);
        }
    }

    /// Whether an external change to its pack means that a restart would not find the record.
    /// `inspected` holds the packs that this batch has already checked, so each costs one `stat`.
    pub(super) fn is_lost_at_restart(&self, loc: &Loc, inspected: &mut Vec<u32>) -> bool {
        let Some(pack) = self.pack(loc.pack) else {
            return false;
        };
        if !inspected.contains(&loc.pack) {
            inspected.push(loc.pack);
            self.inspect(&pack, false);
        }
        let is_lost = pack.condition().unlinked || pack.is_corrupt() && !self.is_there(loc);
        // If GC removed the pack meanwhile, it copied the record first.
        is_lost && self.pack(loc.pack).is_some()
    }

    /// Fails if a pack fault destroyed one of these blocks, so that the write is not acknowledged.
    pub(super) fn verify_stored(&self, keys: &[Key]) -> Result<(), BlockError> {
        // Writes continue while the index is being rebuilt.
        let mut locations = keys.iter().filter_map(|key| self.index.lookup(key).ok()?);
        let mut inspected = Vec::new();
        if locations.any(|loc| self.is_lost_at_restart(&loc, &mut inspected)) {
            let error =
                std::io::Error::other("a pack file was changed or deleted during the write; try again");
            return Err(BlockError::io("storing blocks", error));
        }
        Ok(())
    }
}
