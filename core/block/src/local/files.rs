//! Chooses the next pack to append to.

use super::Inner;
use crate::BlockError;
use crate::pack::Pack;
use crate::pack::file::sync_dir;
use std::sync::Arc;

/// The source of the next active pack.
#[derive(Default)]
pub(crate) struct Supply {
    /// Existing packs that have space, and their ends.
    pub spare: Vec<(Arc<Pack>, u64)>,
    /// The next new pack's number.
    pub next: u32,
}

impl Inner {
    pub(super) fn pack(&self, number: u32) -> Option<Arc<Pack>> {
        self.packs.read().get(&number).cloned()
    }

    /// All open packs, by number.
    pub(super) fn open_packs(&self) -> Vec<Arc<Pack>> {
        let mut packs: Vec<Arc<Pack>> = self.packs.read().values().cloned().collect();
        packs.sort_unstable_by_key(|pack| pack.number());
        packs
    }

    /// Whether the pack may grow to `end`. An append to a truncated file would leave a hole that hides the loss.
    pub(super) fn can_append(&self, pack: &Pack, end: u64) -> bool {
        self.inspect(pack, true);
        !pack.had_fault() && end <= self.pack_limit()
    }

    /// Compaction copies whole packs, so a store that needs it keeps each pack a small part of its size.
    fn pack_limit(&self) -> u64 {
        const FIRST_BYTES: u64 = 16 << 20;
        const PACKS_PER_DOUBLING: usize = 24;
        if !self.has_compacted.load(std::sync::atomic::Ordering::Relaxed) {
            return self.options.pack_bytes;
        }
        let doublings = (self.packs.read().len() / PACKS_PER_DOUBLING).min(16);
        self.options.pack_bytes.min(FIRST_BYTES << doublings)
    }

    /// Returns a pack to append to, and its end. The caller holds the lane.
    pub(super) fn next_pack(&self, room: u64) -> Result<(Arc<Pack>, u64), BlockError> {
        let mut supply = self.supply.lock();
        while let Some((pack, end)) = supply.spare.pop() {
            if self.can_append(&pack, end + room) && self.pack(pack.number()).is_some() {
                return Ok((pack, end));
            }
        }
        // The directory may have been deleted with its packs, and the log cannot advance without it.
        if std::fs::create_dir(&self.dir).is_ok() {
            self.dir.parent().map_or(Ok(()), sync_dir)?;
        }
        let salt = u64::from_le_bytes(self.options.rng.bytes());
        let pack = Arc::new(Pack::create(&self.dir, supply.next, salt)?);
        supply.next += 1;
        let end = pack.len()?;
        self.packs.write().insert(pack.number(), pack.clone());
        Ok((pack, end))
    }

    /// Closes a pack for appends.
    pub(super) fn close_pack(&self, number: u32) {
        // Spares first: otherwise a lane that was already checked could still pick the pack up.
        self.supply.lock().spare.retain(|(pack, _)| pack.number() != number);
        for lane in &self.lanes {
            let mut lane = lane.lock();
            if lane.active.as_ref().is_some_and(|(pack, _)| pack.number() == number) {
                lane.active = None;
            }
        }
    }
}
