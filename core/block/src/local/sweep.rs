//! The sweep phase of GC for packs: deletes garbage from the index, then compacts.
//!
//! A crash is safe at any point. Each dead-list entry identifies one record at one offset. A pack is retired
//! (renamed) only when the copies of its live records are durable, and removed only when the saved index no longer
//! refers to it. Startup removes retired packs and marks the older of two copies dead.

use super::Inner;
use super::compact::Compaction;
use crate::BlockError;
use crate::backend::{Key, Sweep};
use crate::index::Loc;
use crate::pack::record::RECORD_HEADER_BYTES;
use std::collections::{BTreeMap, HashMap};
use stead_event::Cid;

/// Blocks deleted per batch.
const SWEEP_BLOCKS: usize = 16 * 1024;

/// Together, these bound the number of packs that are closed before they are full.
const MIN_GENERATION_BYTES: u64 = 16 << 20;
const GENERATIONS: u64 = 16;

/// Bytes of live records, by pack number.
pub(super) type LiveBytes = HashMap<u32, u64>;

impl Inner {
    pub(super) fn sweep(&self, sweep: &mut Sweep<'_>) -> Result<(), BlockError> {
        let _exclusive = self.maintenance.lock();
        let ends = self.prepare_sweep(sweep.is_reclaiming())?;
        let live = self.delete_garbage(sweep)?;
        sweep.release_marks();
        Compaction::new(self, sweep.options, &mut sweep.report).run(&ends, &live)
    }

    /// Saves the index, and returns the length of each pack.
    pub(super) fn prepare_sweep(&self, is_reclaiming: bool) -> Result<BTreeMap<u32, u64>, BlockError> {
        if is_reclaiming {
            self.start_generation()?;
        }
        // The walk sees only the saved index, and dead entries may only refer to durable records.
        self.flush()?;
        let covered = self.covered()?.into_iter();
        Ok(covered.map(|(number, covered)| (number, covered.pack)).collect())
    }

    /// Closes the packs that are large for this store. Rewritten blocks of one age tend to become garbage together, so
    /// their pack can then be removed with little copying.
    fn start_generation(&self) -> Result<(), BlockError> {
        let limit = MIN_GENERATION_BYTES.max(self.index.totals().bytes / GENERATIONS);
        for (number, covered) in self.covered()? {
            if covered.pack >= limit {
                self.close_pack(number);
            }
        }
        Ok(())
    }

    fn delete_garbage(&self, sweep: &mut Sweep<'_>) -> Result<LiveBytes, BlockError> {
        let (mut live, mut after) = (LiveBytes::new(), None);
        loop {
            let batch = self.index_batch().min(SWEEP_BLOCKS);
            let mut garbage = Vec::new();
            self.index.walk(after, &mut |key, loc| {
                if sweep.retains(&key, loc.seconds.into()) {
                    count_live(&mut live, loc);
                } else {
                    garbage.push((key, loc));
                }
                garbage.len() < batch
            })?;
            // A short batch means that the walk reached the end of the index.
            after = garbage.get(batch - 1).map(|(last, _)| *last);
            let mut by_pack: BTreeMap<u32, Vec<(u32, Cid)>> = BTreeMap::new();
            for (key, loc) in garbage {
                if !self.delete_if_unchanged(sweep, &key, loc)? {
                    count_live(&mut live, loc);
                } else if !sweep.options.dry_run {
                    by_pack.entry(loc.pack).or_default().push((loc.offset, key.cid()));
                }
            }
            for (pack, records) in by_pack {
                self.mark_dead(pack, &records)?;
            }
            if self.flush_due() {
                self.flush()?;
            }
            if after.is_none() {
                return self.sync().map(|()| live);
            }
        }
    }

    fn delete_if_unchanged(&self, sweep: &mut Sweep<'_>, key: &Key, loc: Loc) -> Result<bool, BlockError> {
        let _claim = self.key_locks.lock(key);
        if !sweep.options.dry_run && self.index.lookup(key)? != Some(loc) {
            sweep.report.protected += 1;
            return Ok(false);
        }
        sweep.delete(key, loc.len.into(), || {
            self.index.set(*key, Some(loc), None);
            Ok(())
        })
    }
}

pub(super) fn count_live(live: &mut LiveBytes, loc: Loc) {
    *live.entry(loc.pack).or_default() += RECORD_HEADER_BYTES as u64 + u64::from(loc.len);
}
