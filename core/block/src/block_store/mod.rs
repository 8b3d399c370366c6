//! The handle that services use. It adds streaming writes, erasure coding, replication, read repair, pins and
//! GC marking to a [`Backend`].

mod async_store;
mod collected;
mod disks;
mod evict;
mod external;
mod gc;
mod mark;
mod marks;
mod partitions;
mod pin;
mod read;
mod reclaim;
mod replication;
mod whole;
mod writer;

pub use evict::Evicted;
pub use external::{External, ExternalRead};
pub use gc::{CollectOptions, CollectReport, Sweep};
pub use mark::{RequiredCopy, StoreContains};
pub use marks::{Mark, Marks};
pub use pin::{Pin, Pins, WriteGuard};
pub use reclaim::{InUse, ReadGuard, WeakReadGuard};
pub use writer::{BlockWriter, Written};

use crate::backend::{Backend, Key, Properties, SyncMode};
use crate::{BlockError, Durability, LocalOptions, MAX_BLOCK_BYTES, PackStore, Replicator, Stat};
use bytes::Bytes;
use parking_lot::Mutex;
use std::path::Path;
use std::sync::{Arc, OnceLock, Weak};
use stead_event::Cid;
use stead_runtime::{Clock, Space};

/// Block storage on any [`Backend`]. Cheap to clone.
#[derive(Clone)]
pub struct BlockStore(Arc<Shared>);

struct Shared {
    backend: Arc<dyn Backend>,
    properties: Properties,
    clock: Clock,
    pins: Arc<Pins>,
    readers: reclaim::Readers,
    /// Serializes GC runs.
    collecting: Mutex<()>,
    collected: collected::Collected,
    replicator: OnceLock<Arc<dyn Replicator>>,
    external: OnceLock<Weak<dyn External>>,
}

impl std::fmt::Debug for BlockStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("BlockStore").field(&self.0.properties.name).finish()
    }
}

impl BlockStore {
    /// Wraps a backend. `clock` timestamps blocks for the GC grace period.
    ///
    /// Use one store and its clones per backend: GC does not see the pins of another store.
    pub fn new(backend: Arc<dyn Backend>, clock: Clock) -> Self {
        Self(Arc::new(Shared {
            properties: backend.properties(),
            backend,
            clock,
            pins: Arc::default(),
            readers: Default::default(),
            collecting: Mutex::default(),
            collected: Default::default(),
            replicator: OnceLock::new(),
            external: OnceLock::new(),
        }))
    }

    /// Opens a store on the default backend. See [`PackStore::open`].
    pub fn open(packs: &Path, state: &Path, options: LocalOptions, space: Space) -> Result<Self, BlockError> {
        let clock = options.clock.clone();
        Ok(Self::new(Arc::new(PackStore::open(packs, state, options, space)?), clock))
    }

    /// The backend's properties.
    pub fn properties(&self) -> Properties {
        self.0.properties
    }

    /// Connects the store to its peers. Only the first call has an effect.
    pub fn set_replicator(&self, replicator: Arc<dyn Replicator>) {
        let _ = self.0.replicator.set(replicator);
    }

    /// Stores blocks on this node. They are durable only after [`Self::sync`] or [`Self::checkpoint`].
    /// Hold the pin until a GC root references them.
    pub fn append_unsynced(&self, blocks: &[(Cid, Bytes)]) -> Result<Pin, BlockError> {
        let mut keyed = Vec::with_capacity(blocks.len());
        for (cid, bytes) in blocks {
            keyed.push((validate(cid, bytes)?, bytes));
        }
        let pin = self.0.pins.pin(keyed.iter().map(|(key, _)| *key));
        self.0.backend.put(&keyed, self.now_seconds())?;
        Ok(pin)
    }

    /// A streaming writer with the default replication policy.
    pub fn writer(&self) -> BlockWriter {
        self.writer_for(Durability::default())
    }

    /// A streaming writer with this policy. Erasure coding applies even without peers.
    /// The policy is ignored if the backend provides its own redundancy.
    pub fn writer_for(&self, durability: Durability) -> BlockWriter {
        BlockWriter::new(self.clone(), self.0.replicator.get().cloned(), durability)
    }

    /// A streaming writer that does not replicate.
    pub fn local_writer(&self) -> BlockWriter {
        BlockWriter::new(self.clone(), None, Durability::default())
    }

    /// Protects existing or future blocks from GC while the pin lives, and until the end of any GC run that is
    /// in progress when it is dropped. Unsupported CIDs are ignored.
    pub fn pin(&self, cids: &[Cid]) -> Pin {
        self.0.pins.pin(cids.iter().filter_map(|cid| Key::of(cid).ok()))
    }

    /// Makes all earlier writes durable. Blocking.
    pub fn sync(&self) -> Result<(), BlockError> {
        self.0.backend.sync(SyncMode::Data)
    }

    /// Syncs, and lets the backend save its index in the background. Blocking.
    pub fn checkpoint(&self) -> Result<(), BlockError> {
        self.0.backend.sync(SyncMode::Checkpoint)
    }

    /// Syncs and saves the backend's index, for a fast restart. The store remains usable. Blocking.
    pub fn close(&self) -> Result<(), BlockError> {
        self.0.backend.sync(SyncMode::Full)
    }

    /// Usage counters.
    pub fn stat(&self) -> Stat {
        self.0.backend.stat()
    }

    /// Free and total bytes.
    pub fn space(&self) -> (u64, u64) {
        self.0.backend.space()
    }

    /// Whether an upload of this size fits.
    pub fn has_space_for(&self, bytes: u64) -> bool {
        self.0.backend.has_space_for(bytes)
    }

    /// Fails if the backend cannot accept writes.
    pub fn check_writable(&self) -> Result<(), BlockError> {
        self.0.backend.check()
    }

    /// Capped at the largest timestamp that a pack can hold, so that a new block never appears old.
    fn now_seconds(&self) -> u64 {
        (self.0.clock.now_micros() / 1_000_000).clamp(0, u32::MAX.into()) as u64
    }
}

/// Checks that a block can be stored, and returns its key.
fn validate(cid: &Cid, bytes: &[u8]) -> Result<Key, BlockError> {
    if bytes.len() > MAX_BLOCK_BYTES {
        return Err(BlockError::TooLarge(bytes.len() as u64));
    }
    Key::of(cid)
}
