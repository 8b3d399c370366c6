//! Replaces packs whose damage no upload or replica repair can clear.

use super::{Inner, PackStore};
use crate::BlockError;
use crate::pack::Pack;
use crate::pack::file::remove_retired;
use std::path::PathBuf;

impl PackStore {
    /// Copies the blocks of damaged packs to other packs and removes the old files, whose paths it returns. Call it
    /// after a scrub. It covers the packs in `numbers` and all truncated or overwritten packs. Blocking.
    ///
    /// `nothing_lost` states that all referenced data is available. Otherwise the packs stay, so that the operator can
    /// restore them, and only the blocks that a restart would lose are copied.
    pub fn rewrite_damaged_packs(&self, numbers: &[u32], nothing_lost: bool) -> Vec<PathBuf> {
        let inner = &self.0;
        let mut packs = inner.open_packs();
        packs.retain(|pack| match nothing_lost {
            true => pack.is_corrupt() || numbers.contains(&pack.number()),
            false => pack.condition().overwritten,
        });
        if packs.is_empty() || inner.options.read_only {
            return Vec::new();
        }
        let _exclusive = inner.maintenance.lock();
        packs.iter().for_each(|pack| inner.close_pack(pack.number()));
        packs.retain(|pack| {
            inner.rewrite(pack, nothing_lost).unwrap_or_else(|error| {
                tracing::error!(pack = pack.number(), %error, "cannot rewrite the damaged pack");
                false
            })
        });
        packs.iter().map(|pack| pack.path().to_owned()).collect()
    }
}

impl Inner {
    /// Returns `false` if a damaged block that the index still lists keeps the pack.
    fn rewrite(&self, pack: &Pack, nothing_lost: bool) -> Result<bool, BlockError> {
        if !self.space.admits(pack.len()?) {
            return Err(BlockError::Full);
        }
        if nothing_lost && pack.is_corrupt() {
            self.forget_destroyed_blocks(pack)?;
        }
        if self.move_pack(pack.number())?.is_none() {
            return Ok(false);
        }
        self.flush()?;
        remove_retired(pack.dir(), pack.number())?;
        Ok(true)
    }

    /// Drops the index entries of records that are no longer in the file. Nothing repairs garbage or surplus replicas.
    fn forget_destroyed_blocks(&self, pack: &Pack) -> Result<(), BlockError> {
        self.flush()?;
        let len = if pack.condition().overwritten { 0 } else { pack.len()? };
        let mut destroyed = Vec::new();
        self.index.walk(None, &mut |key, loc| {
            if loc.pack == pack.number() && loc.bad && loc.end() > len {
                destroyed.push((key, loc));
            }
            true
        })?;
        for (key, loc) in destroyed {
            let _claim = self.key_locks.lock(&key);
            if self.index.lookup(&key)? == Some(loc) {
                self.index.set(key, Some(loc), None);
            }
        }
        Ok(())
    }
}
