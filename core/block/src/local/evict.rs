//! Eviction: removes blocks from the index at once, and writes the dead lists later.

use super::Inner;
use crate::backend::{Key, Pins};
use crate::{BlockError, Evicted};
use std::collections::BTreeMap;
use std::sync::Arc;
use stead_event::Cid;

impl Inner {
    pub(super) fn evict(self: Arc<Self>, keys: &[Key], pins: &Pins) -> Result<Evicted, BlockError> {
        let mut by_pack: BTreeMap<u32, Vec<(u32, Cid)>> = BTreeMap::new();
        for key in keys {
            let Some(_claim) = self.key_locks.try_lock(key) else {
                continue;
            };
            let Some(loc) = self.index.lookup(key)? else {
                continue;
            };
            if pins.unless_pinned(key, || self.index.set(*key, Some(loc), None)).is_some() {
                by_pack.entry(loc.pack).or_default().push((loc.offset, key.cid()));
            }
        }
        Ok(Evicted::new(move || self.settle_removals(&by_pack)))
    }

    /// Durably marks records as dead, and returns their number.
    pub(super) fn settle_removals(
        &self,
        by_pack: &BTreeMap<u32, Vec<(u32, Cid)>>,
    ) -> Result<u64, BlockError> {
        // A dead entry may only refer to a durable record.
        self.sync()?;
        for (pack, records) in by_pack {
            self.mark_dead(*pack, records)?;
        }
        self.sync()?;
        Ok(by_pack.values().map(|records| records.len() as u64).sum())
    }
}
