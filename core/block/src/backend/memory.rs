//! A backend that keeps blocks in memory.

use super::{Backend, BlockInfo, Key, Properties, SyncMode};
use crate::{BlockError, Stat};
use bytes::Bytes;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::OnceLock;

/// Keeps blocks until it is dropped. For tests and temporary nodes.
pub struct MemoryBackend {
    capacity: u64,
    contents: RwLock<Contents>,
    owner: OnceLock<String>,
}

#[derive(Default)]
struct Contents {
    blocks: BTreeMap<Key, Entry>,
    bytes: u64,
}

struct Entry {
    bytes: Bytes,
    stored_at: u64,
}

impl MemoryBackend {
    /// An empty backend that holds at most `capacity` bytes of block data.
    pub fn new(capacity: u64) -> Self {
        Self { capacity, contents: RwLock::default(), owner: OnceLock::new() }
    }

    fn with_entry<T>(&self, key: &Key, read: impl FnOnce(&Entry) -> T) -> Option<T> {
        self.contents.read().blocks.get(key).map(read)
    }
}

impl Backend for MemoryBackend {
    fn properties(&self) -> Properties {
        Properties::new("memory")
    }

    fn put(&self, blocks: &[(Key, &Bytes)], stored_at: u64) -> Result<(), BlockError> {
        // Copy, because a slice would keep the caller's whole buffer alive.
        let blocks: BTreeMap<_, _> =
            blocks.iter().map(|(key, bytes)| (*key, Bytes::copy_from_slice(bytes))).collect();
        let mut contents = self.contents.write();
        let added: usize = blocks.values().map(Bytes::len).sum();
        let existing = blocks.keys().filter_map(|key| contents.blocks.get(key));
        let replaced: usize = existing.map(|old| old.bytes.len()).sum();
        let total = contents.bytes + added as u64 - replaced as u64;
        if total > self.capacity {
            return Err(BlockError::Full);
        }
        contents.bytes = total;
        for (key, bytes) in blocks {
            let stored_at = contents.blocks.get(&key).map_or(0, |old| old.stored_at).max(stored_at);
            contents.blocks.insert(key, Entry { bytes, stored_at });
        }
        Ok(())
    }

    fn get(&self, key: &Key) -> Result<Bytes, BlockError> {
        self.with_entry(key, |entry| entry.bytes.clone()).ok_or_else(|| BlockError::NotFound(key.cid()))
    }

    fn head(&self, key: &Key) -> Result<Option<BlockInfo>, BlockError> {
        Ok(self.with_entry(key, |entry| BlockInfo { size: entry.bytes.len() as u64, at_risk: false }))
    }

    fn stored_at(&self, key: &Key) -> Result<Option<u64>, BlockError> {
        Ok(self.with_entry(key, |entry| entry.stored_at))
    }

    fn list(&self, after: Option<Key>, max: usize) -> Result<Vec<Key>, BlockError> {
        let contents = self.contents.read();
        let entries = contents.blocks.range((after.map_or(Unbounded, Excluded), Unbounded));
        Ok(entries.take(max).map(|(key, _)| *key).collect())
    }

    fn delete(&self, key: &Key) -> Result<bool, BlockError> {
        let mut contents = self.contents.write();
        let Some(entry) = contents.blocks.remove(key) else {
            return Ok(false);
        };
        contents.bytes -= entry.bytes.len() as u64;
        Ok(true)
    }

    fn sync(&self, _mode: SyncMode) -> Result<(), BlockError> {
        Ok(())
    }

    fn stat(&self) -> Stat {
        let contents = self.contents.read();
        Stat {
            blocks: contents.blocks.len() as u64,
            bytes: contents.bytes,
            disk_bytes: contents.bytes,
            packs: 0,
        }
    }

    fn space(&self) -> (u64, u64) {
        (self.capacity - self.contents.read().bytes, self.capacity)
    }

    fn check(&self) -> Result<(), BlockError> {
        self.has_space_for(1).then_some(()).ok_or(BlockError::Full)
    }

    fn owner(&self) -> Result<Option<String>, BlockError> {
        Ok(self.owner.get().cloned())
    }

    fn claim(&self, owner: &str) -> Result<(), BlockError> {
        self.owner.get_or_init(|| owner.to_owned());
        Ok(())
    }
}
