//! The sweep phase of GC: deletes empty packs, and rewrites those that are mostly garbage.

use super::PackedBackend;
use super::index::{Entry, Index};
use std::collections::BTreeSet;
use stead_block::BlockError;
use stead_block::backend::{Key, Sweep};

/// Index objects with few packs are merged once there are more than this many.
const MAX_SMALL_INDEXES: usize = 16;

impl PackedBackend {
    pub(super) fn sweep_packs(&self, sweep: &mut Sweep<'_>) -> Result<(), BlockError> {
        self.remove_garbage(sweep)?;
        sweep.release_marks();
        if sweep.options.dry_run {
            return Ok(());
        }
        self.save(&mut self.state.lock(), &BTreeSet::new())?;
        let (before, duplicated) = {
            let index = &self.state.lock().index;
            (stored_bytes(index), Vec::from_iter(index.duplicates.keys().copied()))
        };
        for key in duplicated {
            if self.read_if_intact(&key)?.is_some() {
                let index = &mut self.state.lock().index;
                let surplus = index.duplicates.remove(&key).unwrap_or_default();
                index.dirty.extend(surplus.iter().map(|entry| entry.pack));
            }
        }
        for (key, entry) in self.to_rewrite(sweep.options.compact_percent) {
            if let Some(bytes) = self.read_if_intact(&key)? {
                self.append(&mut self.state.lock(), key, &bytes, entry.stored_at)?;
            }
        }
        let mut state = self.state.lock();
        let live = self.live_bytes(&state.index).into_iter().zip(&state.index.packs);
        let empty = (0..).zip(live).filter(|(_, (live, pack))| *live == 0 && pack.size > 0);
        let empty: BTreeSet<u32> = empty.map(|(number, _)| number).collect();
        let small = state.index.objects.values().filter(|packs| packs.len() < 16);
        let small: Vec<u32> = small.filter_map(|packs| packs.first().copied()).collect();
        if small.len() > MAX_SMALL_INDEXES {
            state.index.dirty.extend(small);
        }
        self.save(&mut state, &empty)?;
        for number in &empty {
            let pack = &mut state.index.packs[*number as usize];
            self.remove(&pack.id.name())?;
            pack.size = 0;
        }
        std::mem::take(&mut state.index.junk).iter().try_for_each(|name| self.remove(name))?;
        sweep.report.packs_removed = empty.len() as u64;
        sweep.report.freed_bytes = before.saturating_sub(stored_bytes(&state.index));
        Ok(())
    }

    fn remove_garbage(&self, sweep: &mut Sweep<'_>) -> Result<(), BlockError> {
        let mut garbage = Vec::new();
        for (key, entry) in &self.state.lock().index.blocks {
            if !sweep.retains(key, entry.stored_at.into()) {
                garbage.push((*key, entry.length));
            }
        }
        for (key, length) in garbage {
            sweep.delete(&key, length.into(), || {
                let index = &mut self.state.lock().index;
                let copies = index.set(key, None).into_iter();
                let copies = copies.chain(index.duplicates.remove(&key).unwrap_or_default());
                index.dirty.extend(copies.map(|entry| entry.pack));
                Ok(())
            })?;
        }
        Ok(())
    }

    /// A damaged block stays where it is, and keeps its pack.
    fn read_if_intact(&self, key: &Key) -> Result<Option<bytes::Bytes>, BlockError> {
        match self.read(key, true) {
            Err(BlockError::Damaged { .. } | BlockError::NotFound(_)) => Ok(None),
            result => result.map(Some),
        }
    }

    /// The size of the live records in each pack.
    fn live_bytes(&self, index: &Index) -> Vec<u64> {
        let mut live = vec![0; index.packs.len()];
        for entry in index.blocks.values().chain(index.duplicates.values().flatten()) {
            live[entry.pack as usize] += u64::from(entry.length + self.remote.codec.overhead());
        }
        live
    }

    /// The blocks in packs with more than `percent` of garbage, in the order in which they are stored.
    fn to_rewrite(&self, percent: u8) -> Vec<(Key, Entry)> {
        let index = &self.state.lock().index;
        let live = self.live_bytes(index);
        let is_sparse = |pack: usize| {
            let size = u64::from(index.packs[pack].size).saturating_sub(super::index::HEADER_BYTES as u64);
            size.saturating_sub(live[pack]) * 100 > size * u64::from(percent)
        };
        let entries = index.blocks.iter().filter(|(_, entry)| is_sparse(entry.pack as usize));
        let mut entries: Vec<_> = entries.map(|(key, entry)| (*key, *entry)).collect();
        entries.sort_by_key(|(_, entry)| (entry.pack, entry.offset));
        entries
    }
}

fn stored_bytes(index: &Index) -> u64 {
    index.packs.iter().map(|pack| u64::from(pack.size)).sum()
}
