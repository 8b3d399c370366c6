//! The operations that a [pool](crate::pool) needs from the pack store on each of its disks.

use super::append::Size;
use super::compact::Compaction;
use super::open::last_number;
use super::slots::slot_of;
use super::sweep::{LiveBytes, count_live};
use super::{LocalOptions, PackStore};
use crate::index::{Loc, Totals};
use crate::key::Key;
use crate::{BlockError, CollectOptions, CollectReport};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use stead_runtime::Space;
use stead_runtime::durable;

/// The state of a stored record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordState {
    Intact,
    /// Readable until the next start, because its pack was deleted.
    Unlinked,
    Damaged,
}

impl PackStore {
    /// Opens a store on another disk. Its index is kept beside this store's, so that lookups never wait for that disk.
    pub(crate) fn open_member(&self, packs: &Path, index: &Path, space: Space) -> Result<Self, BlockError> {
        let options = LocalOptions { cache_bytes: self.0.options.cache_bytes / 2, ..self.0.options.clone() };
        let lock = |path: &Path| -> std::io::Result<File> {
            let directory = File::open(path)?;
            directory.try_lock()?;
            Ok(directory)
        };
        let mut locks = Vec::new();
        if !options.read_only {
            // The parent may be new as well. An index that a power cut removes costs a read of the whole disk.
            durable::create_dir_all(index, 0o777, 2)
                .map_err(|error| BlockError::io("creating the index", error))?;
            for path in [packs, index] {
                locks.push(
                    lock(path)
                        .map_err(|error| BlockError::io(format!("locking {}", path.display()), error))?,
                );
            }
        }

        // Until its migration, a directory of `storage.blocks` shares the index of this store.
        let slot = slot_of(last_number(packs)?);
        let is_shared = options.read_only && slot != 0 && !index.exists();
        let index = if is_shared { self.index_directory() } else { index.to_owned() };

        let mut inner = super::open::open(packs, &index, options, space)?;
        inner.slot = slot;
        inner.index_space = self.0.space.clone();
        inner.directory_locks = locks;
        Ok(Self(Arc::new(inner)))
    }

    pub(crate) fn own_space(&self) -> &Space {
        &self.0.space
    }

    pub(crate) fn own_directory(&self) -> &Path {
        &self.0.dir
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.0.options.read_only
    }

    pub(crate) fn totals(&self) -> Totals {
        self.0.index.totals()
    }

    /// Looks a record up. It touches the disk only for a pack that is known to be corrupt.
    pub(crate) fn record(&self, key: &Key) -> Result<Option<(Loc, RecordState)>, BlockError> {
        let inner = &self.0;
        // Held across the lookup, so that compaction cannot remove the pack in between. A plain read lock would queue
        // behind a writer that waits for a stalled disk.
        let packs = inner.packs.read_recursive();
        let Some(loc) = inner.index.lookup(key).inspect_err(|_| inner.request_rebuild())? else {
            return Ok(None);
        };
        let Some(pack) = packs.get(&loc.pack).filter(|_| !loc.bad) else {
            return Ok(Some((loc, RecordState::Damaged)));
        };
        let condition = pack.condition();
        let is_cut_off = condition.truncated && !pack.len().is_ok_and(|len| loc.end() <= len);
        let state = if condition.overwritten || is_cut_off {
            RecordState::Damaged
        } else if condition.unlinked {
            RecordState::Unlinked
        } else {
            RecordState::Intact
        };
        Ok(Some((loc, state)))
    }

    /// Stores a record. An existing record is kept only if it can be read.
    pub(crate) fn store_record(&self, key: Key, bytes: &Bytes, stored_at: u64) -> Result<(), BlockError> {
        self.0.append(Size::Large, &[(key, bytes)], stored_at)
    }

    /// Marks a readable record as damaged unless it has these bytes.
    pub(crate) fn expect_record(&self, key: &Key, expected: &Bytes) -> Result<(), BlockError> {
        if let Some(loc) = self.0.index.lookup(key)?
            && self.0.read_at(key, loc)? != *expected
        {
            self.0.mark_bad(key, loc);
        }
        Ok(())
    }

    pub(crate) fn begin_writeback(&self) {
        self.0.begin_writeback();
    }

    /// Notices if a pack that is open for appends was deleted or changed.
    pub(crate) fn inspect_active_packs(&self) {
        for lane in &self.0.lanes {
            let active = lane.lock().active.clone();
            if let Some((pack, _)) = active {
                self.0.inspect(&pack, false);
            }
        }
    }

    /// Removes a record from the index, unless a slow write holds its lock. Pass the result to [`Self::record_removals`].
    pub(crate) fn unindex(&self, key: &Key) -> Result<Option<Loc>, BlockError> {
        let Some(_claim) = self.0.key_locks.lock_briefly(key) else {
            return Ok(None);
        };
        let loc = self.0.index.lookup(key)?;
        self.0.index.set(*key, loc, None);
        Ok(loc)
    }

    /// Makes removals from the index durable.
    pub(crate) fn record_removals(&self, records: &[(Key, Loc)]) -> Result<(), BlockError> {
        let mut by_pack: BTreeMap<u32, Vec<_>> = BTreeMap::new();
        for (key, loc) in records {
            by_pack.entry(loc.pack).or_default().push((loc.offset, key.cid()));
        }
        self.0.settle_removals(&by_pack)?;
        self.0.request_flush();
        Ok(())
    }

    /// Frees the space of removed records.
    pub(crate) fn compact(
        &self,
        options: &CollectOptions,
        is_reclaiming: bool,
    ) -> Result<CollectReport, BlockError> {
        let inner = &self.0;
        let _exclusive = inner.maintenance.lock();
        let ends = inner.prepare_sweep(is_reclaiming)?;
        let mut live = LiveBytes::new();
        inner.index.walk(None, &mut |_, loc| {
            count_live(&mut live, loc);
            true
        })?;
        let mut report = CollectReport::default();
        Compaction::new(inner, options, &mut report).run(&ends, &live)?;
        Ok(report)
    }
}
