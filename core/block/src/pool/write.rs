//! Writes the pieces of blocks, and syncs the disks.

use super::plan::{Piece, SYSTEM, Stored, spare};
use super::{Disk, Layout, Pool};
use crate::BlockError;
use crate::backend::{Backend, Key, SyncMode, Upload};
use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Layout {
    /// Writes all pieces in parallel, or verifies and renews those that exist. Returns the disks that failed.
    pub(super) fn write(
        &self,
        block: &Stored,
        bytes: &Bytes,
        plan: &[Piece],
    ) -> Result<Vec<(usize, BlockError)>, BlockError> {
        // A block from before the pool can still move.
        if block.key.is_shard() && block.pieces.is_empty() {
            return Err(BlockError::Unsupported(block.key.cid()));
        }
        let encoded = plan.first().ok_or(BlockError::Full)?.code.encode(bytes)?;
        let stored_at = block.stored_at;
        let mut writes = Vec::new();
        for &Piece { disk, key, index, .. } in plan {
            let bytes = encoded[usize::from(index)].clone();
            let write = self.disks[disk].start_write(move |disk| {
                let result = disk.packs.store_record(key, &bytes, stored_at);
                disk.record_write(bytes.len() as u64);
                result
            });
            writes.push((disk, write));
        }
        Ok(writes.into_iter().filter_map(|(disk, write)| Some((disk, write.wait().err()?))).collect())
    }
}

impl Pool {
    fn note_spare(&self, spare: u8) {
        self.weakest_write.fetch_min(spare, Ordering::SeqCst);
    }

    /// Copies blocks that the system disk already has. The log has acknowledged them, so this cannot refuse them.
    pub(super) fn copy_batch(&self, layout: &Layout, blocks: &[(Key, &Bytes)], stored_at: u64) {
        let supported = blocks.iter().filter(|(key, _)| !key.is_shard());
        let batch: Arc<[(Key, Bytes)]> = supported.map(|(key, bytes)| (*key, Bytes::clone(bytes))).collect();
        let size = batch.iter().map(|(_, bytes)| bytes.len() as u64).sum();
        let is_copied = |disk: &usize| {
            let batch = batch.clone();
            let write = layout.disks[*disk].start_write(move |disk| {
                let blocks: Vec<_> = batch.iter().map(|(key, bytes)| (*key, bytes)).collect();
                disk.packs.put(&blocks, stored_at)
            });
            write.wait().is_ok()
        };
        let candidates = layout.planner(true).candidates(size, &[SYSTEM]).into_iter();
        self.note_spare(candidates.filter(is_copied).take(layout.parity.into()).count() as u8);
    }

    /// Syncs all disks in parallel, and returns for each whether it succeeded. Fails only with the system disk.
    pub(super) fn sync_disks(&self, layout: &Layout, mode: SyncMode) -> Result<Vec<bool>, BlockError> {
        let sync = move |disk: &Disk| {
            disk.packs.sync(mode)?;
            disk.packs.inspect_active_packs();
            Ok(())
        };
        let others = layout.disks[SYSTEM + 1..].iter();
        let others: Vec<_> = others.map(|disk| disk.is_healthy().then(|| disk.start_write(sync))).collect();
        sync(&self.system)?;
        let synced = others.into_iter().map(|sync| sync.is_some_and(|sync| sync.wait().is_ok()));
        Ok([true].into_iter().chain(synced).collect())
    }
}

pub(super) struct PoolUpload {
    pool: Arc<Pool>,
    /// Takes the blocks while the pool has no configuration.
    plain: Box<dyn Upload>,
    keys: Vec<Key>,
    uses_reserve: bool,
}

impl PoolUpload {
    pub fn new(pool: Arc<Pool>) -> Self {
        Self {
            plain: Arc::new(pool.system.packs.clone()).upload(),
            pool,
            keys: Vec::new(),
            uses_reserve: false,
        }
    }
}

impl Upload for PoolUpload {
    fn put(&mut self, key: Key, bytes: &Bytes, stored_at: u64) -> Result<(), BlockError> {
        self.keys.push(key);
        let _lock = self.pool.key_locks.lock(&key);
        let Some(layout) = self.pool.layout() else {
            return self.plain.put(key, bytes, stored_at);
        };
        let mut failed: Vec<(usize, BlockError)> = Vec::new();
        loop {
            let mut planner = layout.planner(self.uses_reserve);
            let required = if self.uses_reserve { 0 } else { planner.required_spare() };
            for (disk, _) in &failed {
                planner.sites[*disk].is_in_use = false;
            }
            let block = Stored { size: bytes.len() as u64, stored_at, ..layout.find(&key)? };
            let plan = planner.plan(&block);
            if spare(&plan) < Some(required) {
                return Err(failed.pop().map_or(BlockError::Full, |(_, error)| error));
            }
            let errors = layout.write(&block, bytes, &plan)?;
            if errors.is_empty() {
                return Ok(());
            }
            failed.extend(errors);
        }
    }

    fn use_reserve(&mut self) {
        self.uses_reserve = true;
        self.plain.use_reserve();
    }

    fn commit(&mut self) -> Result<(), BlockError> {
        let Some(layout) = self.pool.layout() else {
            return self.plain.commit();
        };
        let synced = self.pool.sync_disks(&layout, SyncMode::Checkpoint)?;
        let planner = layout.planner(false);
        for key in &self.keys {
            let block = layout.find(key)?;
            if block.is_restorable(|piece, state| synced[piece.disk] && state.is_durable()) {
                self.pool.note_spare(spare(&planner.current(&block)).unwrap_or(0));
            } else if self.pool.is_current(&layout) {
                let reason = std::io::Error::other("too many disks failed during the write; try again");
                return Err(BlockError::io("storing blocks", reason));
            } else {
                // Repair may have moved the block to a disk that was added meanwhile.
                return self.commit();
            }
        }
        Ok(())
    }
}
