//! The [`Backend`] implementation of the pack store.

use super::append::Size;
use super::{Inner, PackStore};
use crate::backend::{Backend, BlockInfo, Key, Pins, Properties, Sweep, SyncMode, Upload};
use crate::{BlockError, Evicted, ScrubOptions, ScrubProgress, ScrubReport, Stat};
use bytes::Bytes;
use std::sync::Arc;
use stead_runtime::{free_bytes, total_bytes};

/// An upload starts kernel writeback after this many bytes, which shortens its final sync.
const WRITEBACK_BYTES: usize = 4 * 1024 * 1024;

impl Backend for PackStore {
    fn properties(&self) -> Properties {
        Properties { verifies_reads: true, ..Properties::new("packs") }
    }

    fn put(&self, blocks: &[(Key, &Bytes)], stored_at: u64) -> Result<(), BlockError> {
        self.0.append(Size::Small, blocks, stored_at)?;
        self.0.request_flush();
        Ok(())
    }

    fn get(&self, key: &Key) -> Result<Bytes, BlockError> {
        let result = self.0.read(key);
        if matches!(result, Err(BlockError::IndexRebuilding)) {
            self.0.request_rebuild();
        }
        result
    }

    fn head(&self, key: &Key) -> Result<Option<BlockInfo>, BlockError> {
        Ok(self.0.index.lookup(key)?.and_then(|loc| self.0.info(&loc)))
    }

    fn stored_at(&self, key: &Key) -> Result<Option<u64>, BlockError> {
        Ok(self.0.index.lookup(key)?.map(|loc| loc.seconds.into()))
    }

    fn list(&self, after: Option<Key>, max: usize) -> Result<Vec<Key>, BlockError> {
        self.0.index.list(after, max)
    }

    fn delete(&self, key: &Key) -> Result<bool, BlockError> {
        self.0.delete(key)
    }

    fn sync(&self, mode: SyncMode) -> Result<(), BlockError> {
        match mode {
            SyncMode::Data => self.0.sync(),
            SyncMode::Checkpoint => {
                self.0.request_flush();
                self.0.sync()
            }
            SyncMode::Full => self.0.flush(),
        }
    }

    fn stat(&self) -> Stat {
        let (totals, packs) = (self.0.index.totals(), self.0.open_packs());
        Stat {
            blocks: totals.blocks,
            bytes: totals.bytes,
            disk_bytes: packs.iter().map(|pack| pack.len().unwrap_or(0)).sum(),
            packs: packs.len() as u64,
        }
    }

    fn space(&self) -> (u64, u64) {
        (free_bytes(&self.0.dir).unwrap_or(0), total_bytes(&self.0.dir).unwrap_or(0))
    }

    /// After a failed sync, the store refuses writes until it is reopened.
    fn check(&self) -> Result<(), BlockError> {
        self.0.syncer.check()
    }

    fn has_space_for(&self, bytes: u64) -> bool {
        self.0.space.admits(bytes)
    }

    fn upload(self: Arc<Self>) -> Box<dyn Upload> {
        Box::new(PackUpload { inner: self.0.clone(), keys: Vec::new(), dirty_bytes: 0, uses_reserve: false })
    }

    fn sweep(&self, sweep: &mut Sweep<'_>) -> Result<(), BlockError> {
        self.0.sweep(sweep)
    }

    fn evict(&self, keys: &[Key], pins: &Pins) -> Result<Evicted, BlockError> {
        self.0.clone().evict(keys, pins)
    }

    fn scrub(
        &self,
        options: ScrubOptions,
        progress: &mut dyn FnMut(ScrubProgress),
    ) -> Result<ScrubReport, BlockError> {
        self.scrub_packs(options, progress)
    }
}

struct PackUpload {
    inner: Arc<Inner>,
    keys: Vec<Key>,
    /// Bytes written since writeback was last started.
    dirty_bytes: usize,
    uses_reserve: bool,
}

impl Upload for PackUpload {
    fn put(&mut self, key: Key, bytes: &Bytes, stored_at: u64) -> Result<(), BlockError> {
        let (inner, size) = (&self.inner, bytes.len() as u64);
        let fits = inner.space.admits(size) || self.uses_reserve && inner.space.admits_checkpoint(size);
        if !fits {
            return Err(BlockError::Full);
        }
        self.keys.push(key);
        inner.append(Size::Large, &[(key, bytes)], stored_at)?;
        self.dirty_bytes += bytes.len();
        if self.dirty_bytes >= WRITEBACK_BYTES {
            self.dirty_bytes = 0;
            inner.begin_writeback();
        }
        Ok(())
    }

    fn use_reserve(&mut self) {
        self.uses_reserve = true;
    }

    fn commit(&mut self) -> Result<(), BlockError> {
        self.inner.sync()?;
        self.inner.verify_stored(&self.keys)?;
        self.inner.request_flush();
        Ok(())
    }
}
