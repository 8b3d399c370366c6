//! Compaction policy: which packs to rewrite after a sweep, in which order, and by which method.
//!
//! With enough free space, a pack is copied whole and then removed. Otherwise [`super::shrink`] empties it in steps.

use super::Inner;
use crate::pack::Pack;
use crate::pack::file::remove_retired;
use crate::pack::record::PACK_HEADER_BYTES;
use crate::{BlockError, CollectOptions, CollectReport};
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use stead_runtime::free_bytes;

/// Copies need space until their packs are removed, so a pass works in batches of this fraction of the store.
const BATCHES: u64 = 16;
const MIN_BATCH_BYTES: u64 = 16 << 20;
const MAX_BATCH_BYTES: u64 = 4 << 30;
/// A disk is low on space below this multiple of the reserve.
const LOW_SPACE_RESERVES: u64 = 8;
/// Garbage threshold for packs on a disk that is low on space.
pub(super) const LOW_SPACE_PERCENT: u8 = 5;
/// Free space required in addition to a whole-pack copy.
const MARGIN_BYTES: u64 = 16 << 20;

struct Candidate {
    pack: Arc<Pack>,
    live: u64,
    dead: u64,
}

/// One compaction pass.
pub(super) struct Compaction<'a> {
    inner: &'a Inner,
    options: &'a CollectOptions,
    report: &'a mut CollectReport,
    /// Numbers of emptied packs that await an index commit.
    retired: Vec<u32>,
    retired_bytes: u64,
}

impl<'a> Compaction<'a> {
    pub fn new(inner: &'a Inner, options: &'a CollectOptions, report: &'a mut CollectReport) -> Self {
        Self { inner, options, report, retired: Vec::new(), retired_bytes: 0 }
    }

    /// Compacts packs, given their lengths and live bytes by pack number.
    /// Fails with [`BlockError::Full`] if lack of space prevented all progress.
    pub fn run(mut self, ends: &BTreeMap<u32, u64>, live: &HashMap<u32, u64>) -> Result<(), BlockError> {
        let mut candidates: Vec<Candidate> = ends
            .iter()
            .filter_map(|(number, end)| self.candidate(*number, *end, live.get(number).copied().unwrap_or(0)))
            .collect();
        if self.options.dry_run {
            self.report.freed_bytes = candidates.iter().map(|candidate| candidate.dead).sum();
            return Ok(());
        }
        // The emptiest packs return the most space for the least copying.
        candidates.sort_by_key(|it| Reverse(it.dead * 1000 / (it.dead + it.live)));
        // Close them all first, so that no block moves into a pack that is compacted next.
        for candidate in &candidates {
            self.inner.close_pack(candidate.pack.number());
        }
        self.inner.has_compacted.fetch_or(!candidates.is_empty(), Ordering::Relaxed);
        let batch_bytes = (ends.values().sum::<u64>() / BATCHES).clamp(MIN_BATCH_BYTES, MAX_BATCH_BYTES);
        let mut out_of_space = false;
        for candidate in candidates {
            match self.compact(&candidate) {
                Err(BlockError::Full) => {
                    tracing::warn!(pack = candidate.pack.number(), "no space to compact the pack");
                    out_of_space = true;
                }
                done => done?,
            }
            if self.retired_bytes >= batch_bytes || self.inner.flush_due() {
                self.remove_retired()?;
            }
        }
        self.remove_retired()?;
        if self.options.wipe {
            self.wipe_remaining(ends, live);
        }
        if out_of_space && self.report.freed_bytes == 0 {
            return Err(BlockError::Full);
        }
        Ok(())
    }

    /// A failure must not keep the run from freeing space. The next run continues with that pack.
    fn wipe_remaining(&self, ends: &BTreeMap<u32, u64>, live: &HashMap<u32, u64>) {
        for (number, end) in ends {
            let garbage = end.saturating_sub(PACK_HEADER_BYTES + live.get(number).copied().unwrap_or(0));
            // A corrupt pack stays as it is, so that the operator can restore it.
            let Some(pack) = self.inner.pack(*number).filter(|pack| garbage > 0 && !pack.is_corrupt()) else {
                continue;
            };
            // Compaction in steps may have shortened the pack.
            let wiped = pack.len().and_then(|len| self.inner.wipe(&pack, len.min(*end), garbage));
            if let Err(error) = wiped {
                tracing::warn!(pack = number, %error, "cannot wipe the deleted blocks of the pack; will retry");
            }
        }
    }

    fn candidate(&self, number: u32, end: u64, live: u64) -> Option<Candidate> {
        let pack = self.inner.pack(number)?;
        let body = end.saturating_sub(PACK_HEADER_BYTES);
        let dead = body.saturating_sub(live);
        let mut percent = self.options.compact_percent;
        if self.is_low_on_space() {
            percent = percent.min(LOW_SPACE_PERCENT);
        }
        (dead * 100 > body * u64::from(percent)).then_some(Candidate { pack, live, dead })
    }

    fn is_low_on_space(&self) -> bool {
        let limit = self.inner.space.reserve().saturating_mul(LOW_SPACE_RESERVES);
        free_bytes(&self.inner.dir).is_ok_and(|free| free < limit)
    }

    fn compact(&mut self, Candidate { pack, live, .. }: &Candidate) -> Result<(), BlockError> {
        let inner = self.inner;
        let in_steps = self.is_low_on_space() || !inner.space.admits(live + MARGIN_BYTES);
        if in_steps {
            self.remove_retired()?;
            inner.shrink_pack(pack, &mut self.report.freed_bytes)?;
            if pack.len()? > PACK_HEADER_BYTES {
                return Ok(());
            }
        }
        let Some(moved) = inner.move_pack(pack.number())? else {
            return Ok(());
        };
        self.retired.push(pack.number());
        self.retired_bytes += moved.size;
        self.report.packs_removed += 1;
        self.report.freed_bytes += moved.size.saturating_sub(moved.copied);
        Ok(())
    }

    /// Commits the index, then removes the retired packs that it no longer refers to.
    fn remove_retired(&mut self) -> Result<(), BlockError> {
        if self.retired.is_empty() {
            return Ok(());
        }
        self.inner.flush()?;
        self.retired_bytes = 0;
        self.retired.drain(..).try_for_each(|number| remove_retired(&self.inner.dir, number))
    }
}
