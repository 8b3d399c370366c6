//! Incremental compaction: empties a pack of any size from its end, within the reserve.
//!
//! Each step makes these changes durable, in order:
//!
//! 1. Copy the last few live records to another pack. A crash leaves duplicates, which startup resolves.
//! 2. Commit the index. Nothing refers to the tail any more.
//! 3. Erase the tail's dead entries. After a crash the tail is garbage for the next collection.
//! 4. Truncate the pack at a record boundary.
//! 5. Commit the new length. After a crash before this, startup logs a shortened pack and does not append to it.
//!
//! A step returns at least as much space as it used. The pack format is unchanged, and sparse files are not needed.

use super::compact::LOW_SPACE_PERCENT;
use super::sweep::{LiveBytes, count_live};
use super::sync::FLUSH_MARGIN_BYTES;
use super::{Inner, PackStore};
use crate::key::Key;
use crate::pack::Pack;
use crate::pack::record::PACK_HEADER_BYTES;
use crate::pack::scan::{Found, Scan};
use crate::{BlockError, MAX_BLOCK_BYTES};
use std::collections::BTreeMap;
use std::ops::Range;
use stead_runtime::free_bytes;

/// A pack of full size takes at least this many steps, however large the reserve is.
const MIN_STEPS: u64 = 8;
/// The free space with which a step can copy a record of any size.
const WORKING_BYTES: u64 = FLUSH_MARGIN_BYTES + 2 * (MAX_BLOCK_BYTES as u64 + 4096);

impl PackStore {
    /// If the disk is too full for a step, returns the last live records of the pack with the most garbage, last one
    /// first. Once they are removed, truncating that pack frees enough space for further steps.
    pub(crate) fn records_blocking_compaction(&self) -> Result<Vec<Key>, BlockError> {
        let inner = &self.0;
        if inner.space.has(WORKING_BYTES) {
            return Ok(Vec::new());
        }

        let _exclusive = inner.maintenance.lock();
        let ends = inner.prepare_sweep(false)?;
        let mut live = LiveBytes::new();
        inner.index.walk(None, &mut |_, loc| {
            count_live(&mut live, loc);
            true
        })?;

        let garbage =
            |pack: u32, end: u64| end.saturating_sub(PACK_HEADER_BYTES + live.get(&pack).unwrap_or(&0));
        let candidates = ends
            .into_iter()
            .filter(|(pack, end)| garbage(*pack, *end) * 100 > end * u64::from(LOW_SPACE_PERCENT));
        let Some((pack, end)) = candidates.max_by_key(|(pack, end)| garbage(*pack, *end)) else {
            return Ok(Vec::new());
        };

        let mut tail = BTreeMap::new();
        inner.index.walk(None, &mut |key, loc| {
            if loc.pack == pack && loc.end() + WORKING_BYTES > end {
                tail.insert(loc.offset, key);
            }
            true
        })?;
        Ok(tail.into_values().rev().collect())
    }
}

impl Inner {
    /// Shrinks a closed pack as far as possible, and adds each step's net gain to `freed`.
    /// Stops at a damaged live record, which stays in place for scrub to report.
    pub(super) fn shrink_pack(&self, pack: &Pack, freed: &mut u64) -> Result<(), BlockError> {
        let mut live = self.live_records(pack, PACK_HEADER_BYTES)?;
        let floor = keep_dense_prefix(&mut live, pack.len()?);
        loop {
            let len = pack.len()?;
            if len <= floor {
                return Ok(());
            }
            // Half of the free space is left for the log and the index.
            let space = free_bytes(&self.dir).unwrap_or(0).saturating_sub(FLUSH_MARGIN_BYTES) / 2;
            self.take_step(&mut live, space);
            let cut = live.last().map_or(floor, |record| record.end);
            if cut == len {
                return Err(BlockError::Full);
            }
            let Some(copied) = self.copy_live(pack, cut)? else {
                return Ok(());
            };
            self.flush()?;
            self.truncate_tail(pack, cut)?;
            *freed += (len - cut).saturating_sub(copied);
            self.flush()?;
        }
    }

    /// Byte ranges of the live records at or after `from`, in file order.
    fn live_records(&self, pack: &Pack, from: u64) -> Result<Vec<Range<u64>>, BlockError> {
        let mut live = Vec::new();
        for found in Scan::new(pack, from, pack.len()?) {
            if let Found::Record { offset, record, .. } = found?
                && let Ok(key) = Key::of(&record.cid)
                && let Some(loc) = self.index.lookup(&key)?
                && (loc.pack, u64::from(loc.offset)) == (pack.number(), offset)
            {
                live.push(offset..offset + record.bytes());
            }
        }
        Ok(live)
    }

    /// Removes the records for one step from the end of `live`.
    fn take_step(&self, live: &mut Vec<Range<u64>>, space: u64) {
        // Clients may take everything above the reserve while the step runs.
        let target = (self.space.reserve() / 2).min(self.options.pack_bytes / MIN_STEPS);
        let mut bytes = 0;
        for _ in 0..self.index_batch() {
            let Some(record) = live.pop_if(|record| bytes + (record.end - record.start) <= space) else {
                return;
            };
            bytes += record.end - record.start;
            if bytes >= target {
                return;
            }
        }
    }

    fn truncate_tail(&self, pack: &Pack, cut: u64) -> Result<(), BlockError> {
        // An index rebuild sees both copies of a moved block and may choose the old one.
        let _no_rebuild = self.flushing.lock();
        if !self.live_records(pack, cut)?.is_empty() {
            return Err(BlockError::IndexRebuilding);
        }
        pack.prepare_shrink(cut)?;
        pack.truncate(cut)?;
        self.sync()
    }
}

/// Removes the records before the first garbage from `live`, since moving them gains nothing, and returns the offset
/// to shrink to. A short prefix is moved anyway, so that tiny packs do not accumulate.
fn keep_dense_prefix(live: &mut Vec<Range<u64>>, len: u64) -> u64 {
    let (mut count, mut end) = (0, PACK_HEADER_BYTES);
    while let Some(record) = live.get(count).filter(|record| record.start == end) {
        (count, end) = (count + 1, record.end);
    }
    if end < len / 4 {
        return PACK_HEADER_BYTES;
    }
    live.drain(..count);
    end
}

#[cfg(test)]
mod tests;
