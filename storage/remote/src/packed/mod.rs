//! A block backend on object storage, with its index in memory: about 100 bytes for each block.
//!
//! Only one process may write at a time. Nothing is overwritten, and an object is deleted only after its replacement is
//! durable, so an interrupted operation leaves at most some garbage.

mod index;
mod read;
mod sweep;
mod write;

pub use index::fuzz_index;

use crate::{Codec, MAX_OBJECT_BYTES, Storage, StorageError};
use bytes::Bytes;
use index::Index;
use parking_lot::Mutex;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use stead_block::backend::{BlockInfo, Key, Properties, Sweep, SyncMode};
use stead_block::{Backend, BlockError, Stat};
use stead_runtime::{Buffers, Rng, Tasks};
use tokio::runtime::Handle;

/// The first bytes of object names. A name keeps 80 random bits, which make the key of its pack unique.
pub type NameTag = [u8; 6];

/// Stores blocks in packs on a [`Storage`]. Its methods block, so call them outside of async tasks.
pub struct PackedBackend {
    remote: Remote,
    runtime: Handle,
    tasks: Tasks,
    rng: Rng,
    tag: Option<NameTag>,
    buffers: Buffers,
    state: Mutex<State>,
}

#[derive(Clone)]
struct Remote {
    storage: Arc<dyn Storage>,
    codec: Codec,
}

struct State {
    index: Index,
    writer: write::Writer,
    cache: read::Cache,
}

impl Remote {
    /// Reads an object, or a range given as offset and length. `None` if it does not exist.
    async fn get(&self, name: &str, range: Option<(u32, u32)>) -> Result<Option<Bytes>, StorageError> {
        let range = range.map(|(offset, length)| {
            u64::from(offset)..u64::from(offset) + u64::from(length).min(MAX_OBJECT_BYTES as u64)
        });
        match self.storage.get(name, range).await {
            Err(StorageError::NotFound) => Ok(None),
            result => result.map(Some),
        }
    }
}

fn unavailable(error: StorageError) -> BlockError {
    BlockError::unavailable("the storage failed", error)
}

impl PackedBackend {
    /// Loads the index.
    pub async fn open(storage: Arc<dyn Storage>, codec: Codec, tasks: Tasks) -> Result<Self, StorageError> {
        let remote = Remote { storage, codec };
        let state = State {
            index: Index::load(&remote).await?,
            writer: Default::default(),
            cache: Default::default(),
        };
        Ok(Self {
            remote,
            runtime: Handle::current(),
            tasks,
            rng: Rng::system(),
            tag: None,
            buffers: Buffers::new(4),
            state: Mutex::new(state),
        })
    }

    /// Starts the names of new objects with a tag, for storage that several backends share. Each must list
    /// only its own objects, because a sweep deletes those that it cannot decode.
    #[must_use]
    pub fn with_tag(self, tag: Option<NameTag>) -> Self {
        Self { tag, ..self }
    }

    fn new_name(&self) -> [u8; 16] {
        let mut name: [u8; 16] = self.rng.bytes();
        if let Some(tag) = &self.tag {
            name[..tag.len()].copy_from_slice(tag);
        }
        name
    }

    /// The number of indexed packs that the storage did not list when it was opened.
    pub fn missing_packs(&self) -> usize {
        self.state.lock().index.missing_packs
    }

    /// Reads up to `count` blocks, chosen at random from the packs that exist. Returns how many it read, and how many of those were damaged.
    pub fn spot_check(&self, count: usize) -> Result<(usize, usize), BlockError> {
        let keys: Vec<Key> = {
            let blocks = &self.state.lock().index.blocks;
            let step = blocks.len().div_ceil(count.max(1)).max(1);
            let sample = blocks.iter().skip(self.rng.below(step as u64) as usize).step_by(step);
            sample.filter(|(_, entry)| !entry.damaged).map(|(key, _)| *key).collect()
        };
        let mut damaged = 0;
        for key in &keys {
            match self.read(key, false) {
                Err(BlockError::Damaged { .. }) => damaged += 1,
                result => drop(result?),
            }
        }
        Ok((keys.len(), damaged))
    }
}

impl Backend for PackedBackend {
    fn properties(&self) -> Properties {
        let mut properties = Properties::new("remote packs");
        properties.verifies_reads = true;
        properties
    }

    fn put(&self, blocks: &[(Key, &Bytes)], stored_at: u64) -> Result<(), BlockError> {
        let mut state = self.state.lock();
        let stored_at = u32::try_from(stored_at).unwrap_or(u32::MAX);
        for (key, bytes) in blocks {
            match state.index.blocks.get_mut(key).filter(|entry| !entry.damaged) {
                Some(entry) => entry.stored_at = entry.stored_at.max(stored_at),
                None => self.append(&mut state, *key, bytes, stored_at)?,
            }
        }
        Ok(())
    }

    fn get(&self, key: &Key) -> Result<Bytes, BlockError> {
        self.read(key, true)
    }

    fn head(&self, key: &Key) -> Result<Option<BlockInfo>, BlockError> {
        let entry = self.state.lock().index.blocks.get(key).copied();
        let intact = entry.filter(|entry| !entry.damaged);
        Ok(intact.map(|entry| BlockInfo { size: entry.length.into(), at_risk: false }))
    }

    fn stored_at(&self, key: &Key) -> Result<Option<u64>, BlockError> {
        Ok(self.state.lock().index.blocks.get(key).map(|entry| entry.stored_at.into()))
    }

    fn list(&self, after: Option<Key>, max: usize) -> Result<Vec<Key>, BlockError> {
        let state = self.state.lock();
        let entries = state.index.blocks.range((after.map_or(Unbounded, Excluded), Unbounded));
        Ok(entries.take(max).map(|(key, _)| *key).collect())
    }

    fn delete(&self, key: &Key) -> Result<bool, BlockError> {
        let mut state = self.state.lock();
        let removed = state.index.set(*key, None);
        let duplicates = state.index.duplicates.remove(key).unwrap_or_default();
        state.index.dirty.extend(removed.iter().chain(&duplicates).map(|entry| entry.pack));
        self.save(&mut state, &Default::default())?;
        Ok(removed.is_some())
    }

    fn sync(&self, _mode: SyncMode) -> Result<(), BlockError> {
        self.save(&mut self.state.lock(), &Default::default())
    }

    fn stat(&self) -> Stat {
        let index = &self.state.lock().index;
        Stat {
            blocks: index.blocks.len() as u64,
            bytes: index.bytes,
            disk_bytes: index.packs.iter().map(|pack| u64::from(pack.size)).sum(),
            packs: index.packs.iter().filter(|pack| pack.size > 0).count() as u64,
        }
    }

    /// The capacity is unknown; a full storage fails the write.
    fn space(&self) -> (u64, u64) {
        (u64::MAX, u64::MAX)
    }

    fn check(&self) -> Result<(), BlockError> {
        self.state.lock().writer.check()
    }

    fn sweep(&self, sweep: &mut Sweep<'_>) -> Result<(), BlockError> {
        self.sweep_packs(sweep)
    }
}
