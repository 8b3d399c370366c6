//! Wipes the garbage that compaction leaves in packs, so that an erasure never has to copy live data.
//!
//! A record is wiped only if a durable entry of the dead list names it and the index does not. A crash is safe at any
//! point, because the progress is saved after the zeros are durable.

use super::Inner;
use crate::BlockError;
use crate::key::Key;
use crate::pack::Pack;
use crate::pack::record::{PACK_HEADER_BYTES, RECORD_HEADER_BYTES, Record};
use crate::pack::scan::{Found, Scan};
use crate::pack::wipe::WipeProgress;
use std::collections::{BTreeMap, HashSet};

impl Inner {
    /// Wipes the dead records of a pack that has `garbage_bytes` before `end`. The caller holds `maintenance`.
    pub(super) fn wipe(&self, pack: &Pack, end: u64, garbage_bytes: u64) -> Result<(), BlockError> {
        let saved = pack.wipe_progress()?;
        // An index rebuild that has read the dead list already would take a wiped record for a damaged block.
        let _no_rebuild = self.flushing.lock();
        let mut progress = self.wipe_listed(pack, saved)?;

        // A crash, a full disk or the repair of a damaged block leaves garbage that the dead list lacks.
        if u64::from(progress.pack_bytes) < garbage_bytes {
            let found_bytes = self.list_garbage(pack, end)?;
            progress = self.wipe_listed(pack, progress)?;
            progress.pack_bytes = u32::try_from(found_bytes).unwrap_or(u32::MAX);
        }

        if progress != saved {
            self.sync()?;
            pack.save_wipe_progress(progress)?;
        }
        Ok(())
    }

    /// Wipes the records that were added to the dead list after `progress`, and returns the new progress.
    fn wipe_listed(&self, pack: &Pack, mut progress: WipeProgress) -> Result<WipeProgress, BlockError> {
        let (entries, list_bytes) = pack.read_dead(progress.list_bytes.into())?;
        if entries.is_empty() {
            return Ok(progress);
        }
        // The entries must be durable, and so must the copies that have replaced their records.
        self.sync()?;

        for (offset, prefix) in BTreeMap::from_iter(entries) {
            let offset = u64::from(offset);
            let mut header = Vec::new();
            pack.read_into(&mut header, offset, RECORD_HEADER_BYTES)?;
            // Scrub reports a damaged header, and then rewrites the pack.
            let Ok(record) = Record::parse(&pack.header, offset, &header) else { continue };
            let Ok(key) = Key::of(&record.cid) else { continue };

            if key.prefix() == prefix && !self.is_live(pack, &key, offset)? {
                pack.wipe_data(offset, record.len)?;
                progress.pack_bytes = progress.pack_bytes.saturating_add(record.bytes() as u32);
            }
        }
        progress.list_bytes = u32::try_from(list_bytes).unwrap_or(u32::MAX);
        Ok(progress)
    }

    /// Adds the unindexed records before `end` to the dead list. Returns the bytes of all garbage before `end`.
    fn list_garbage(&self, pack: &Pack, end: u64) -> Result<u64, BlockError> {
        let listed: HashSet<(u32, u64)> = pack.read_dead(0)?.0.into_iter().collect();
        let mut garbage_bytes = end.saturating_sub(PACK_HEADER_BYTES);
        let mut unlisted = Vec::new();
        for found in Scan::new(pack, PACK_HEADER_BYTES, end) {
            let Found::Record { offset, record, .. } = found? else { continue };
            let Ok(key) = Key::of(&record.cid) else { continue };
            if self.is_live(pack, &key, offset)? {
                garbage_bytes -= record.bytes();
            } else if !listed.contains(&(offset as u32, key.prefix())) {
                unlisted.push((offset as u32, record.cid));
            }
        }

        if !unlisted.is_empty() {
            // A dead entry may only name a durable record whose replacement is durable too.
            self.sync()?;
            pack.mark_dead(&unlisted)?;
        }
        Ok(garbage_bytes)
    }

    /// A record that has left the index never returns to it: a block that is stored again gets a new record.
    fn is_live(&self, pack: &Pack, key: &Key, offset: u64) -> Result<bool, BlockError> {
        let loc = self.index.lookup(key)?;
        Ok(loc.is_some_and(|loc| (loc.pack, u64::from(loc.offset)) == (pack.number(), offset)))
    }
}
