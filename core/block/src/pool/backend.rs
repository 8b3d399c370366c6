//! The [`Backend`] implementation of the pool.

use super::Pool;
use super::remove::Removals;
use super::write::PoolUpload;
use crate::backend::{Backend, BlockInfo, Key, Pins, Properties, Sweep, SyncMode, Upload};
use crate::{BlockError, Evicted, ScrubOptions, ScrubProgress, ScrubReport, Stat};
use bytes::Bytes;
use std::sync::Arc;

impl Backend for Pool {
    fn properties(&self) -> Properties {
        self.system.packs.properties()
    }

    fn put(&self, blocks: &[(Key, &Bytes)], stored_at: u64) -> Result<(), BlockError> {
        self.system.packs.put(blocks, stored_at)?;
        if let Some(layout) = self.layout().filter(|_| !blocks.is_empty()) {
            self.copy_batch(&layout, blocks, stored_at);
        }
        Ok(())
    }

    fn get(&self, key: &Key) -> Result<Bytes, BlockError> {
        // A shard in the data directory is not the block that its key names.
        if key.is_shard() && self.layout().is_some() && self.system.has_shard(key)? {
            return Err(BlockError::NotFound(key.cid()));
        }

        self.system.packs.get(key).or_else(|error| {
            let layout = self.layout().ok_or(error)?;
            // Repair may move the pieces between the lookup and the read.
            self.read(&layout, &layout.find(key)?).or_else(|_| {
                let layout = self.layout().unwrap_or(layout);
                self.read(&layout, &layout.find(key)?)
            })
        })
    }

    fn head(&self, key: &Key) -> Result<Option<BlockInfo>, BlockError> {
        let Some(layout) = self.layout() else {
            return self.system.packs.head(key);
        };
        let block = layout.find(key)?;
        Ok(block.is_restorable(|_, state| state.is_readable()).then(|| BlockInfo {
            size: block.size,
            at_risk: !block
                .is_restorable(|piece, state| state.is_durable() && layout.disks[piece.disk].is_healthy()),
        }))
    }

    fn stored_at(&self, key: &Key) -> Result<Option<u64>, BlockError> {
        let Some(layout) = self.layout() else {
            return self.system.packs.stored_at(key);
        };
        let block = layout.find(key)?;
        Ok((!block.pieces.is_empty()).then_some(block.stored_at))
    }

    fn list(&self, after: Option<Key>, max: usize) -> Result<Vec<Key>, BlockError> {
        match self.layout() {
            Some(layout) => layout.list(after, max),
            None => self.system.packs.list(after, max),
        }
    }

    fn delete(&self, key: &Key) -> Result<bool, BlockError> {
        let Some(layout) = self.layout() else {
            return self.system.packs.delete(key);
        };
        let mut removals = Removals::new(layout);
        let existed = removals.remove_block(key)?;
        removals.settle().map(|()| existed)
    }

    fn sync(&self, mode: SyncMode) -> Result<(), BlockError> {
        match self.layout() {
            Some(layout) => self.sync_disks(&layout, mode).map(drop),
            None => self.system.packs.sync(mode),
        }
    }

    /// Counts every copy and shard.
    fn stat(&self) -> Stat {
        let mut sum = self.system.packs.stat();
        for disk in self.layout().iter().flat_map(|layout| &layout.disks[1..]) {
            let totals = disk.packs.totals();
            let files = disk.measured().stat;
            sum.blocks += totals.blocks;
            sum.bytes += totals.bytes;
            sum.disk_bytes += files.disk_bytes;
            sum.packs += files.packs;
        }
        sum
    }

    /// Excludes the space that parity takes.
    fn space(&self) -> (u64, u64) {
        let Some(layout) = self.layout() else {
            return self.system.packs.space();
        };
        let empty = layout.planner_with(|disk| disk.measured().total);
        (layout.planner(false).usable_bytes(), empty.usable_bytes())
    }

    fn check(&self) -> Result<(), BlockError> {
        self.system.packs.check()
    }

    fn has_space_for(&self, bytes: u64) -> bool {
        match self.layout() {
            // The system disk must still take the event.
            Some(layout) => {
                self.system.packs.own_space().admits(0) && layout.planner(false).usable_bytes() >= bytes
            }
            None => self.system.packs.has_space_for(bytes),
        }
    }

    fn upload(self: Arc<Self>) -> Box<dyn Upload> {
        Box::new(PoolUpload::new(self))
    }

    fn sweep(&self, sweep: &mut Sweep<'_>) -> Result<(), BlockError> {
        match self.layout() {
            Some(layout) => self.sweep_disks(layout, sweep),
            None => self.system.packs.sweep(sweep),
        }
    }

    fn evict(&self, keys: &[Key], pins: &Pins) -> Result<Evicted, BlockError> {
        let Some(layout) = self.layout() else {
            return self.system.packs.evict(keys, pins);
        };
        let mut removals = Removals::new(layout);
        let mut count = 0;
        for key in keys {
            let removed = pins.unless_pinned(key, || removals.remove_block(key));
            count += u64::from(removed.unwrap_or(Ok(false))?);
        }
        Ok(Evicted::new(move || removals.settle().map(|()| count)))
    }

    fn scrub(
        &self,
        options: ScrubOptions,
        progress: &mut dyn FnMut(ScrubProgress),
    ) -> Result<ScrubReport, BlockError> {
        match self.layout() {
            Some(layout) => self.scrub_disks(&layout, &options, progress),
            None => self.system.packs.scrub(options, progress),
        }
    }
}
