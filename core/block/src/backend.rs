//! The interface between [`crate::BlockStore`] and a storage system.
//!
//! A backend maps keys to bytes. It knows nothing of peers, erasure coding, links between blocks or GC roots.
//! Test an implementation with [`crate::backend_conformance`].

mod defaults;
mod memory;

pub use crate::block_store::{Pins, Sweep};
pub use crate::key::Key;
pub use memory::MemoryBackend;

use crate::{BlockError, Evicted, ScrubOptions, ScrubProgress, ScrubReport, Stat};
use bytes::Bytes;
use std::any::Any;
use std::sync::Arc;

/// Stores blocks. Methods run concurrently and may block the thread, but must time out.
///
/// Timestamps are seconds since 1970. The caller has validated block sizes.
pub trait Backend: Any + Send + Sync {
    /// Describes the backend. The result must not change.
    fn properties(&self) -> Properties;

    /// Stores blocks. They are readable on return and durable after the next [`Self::sync`].
    ///
    /// An existing block keeps the later of the two timestamps. A damaged copy is replaced.
    /// The thread that applies the log calls this, so a remote backend should buffer.
    fn put(&self, blocks: &[(Key, &Bytes)], stored_at: u64) -> Result<(), BlockError>;

    /// Reads a block. [`BlockError::NotFound`] means that it does not exist, never that the backend is offline.
    fn get(&self, key: &Key) -> Result<Bytes, BlockError>;

    /// Looks a block up without reading it. Returns `None` if it is missing or known to be damaged.
    fn head(&self, key: &Key) -> Result<Option<BlockInfo>, BlockError>;

    /// The timestamp of a block, including a damaged one.
    fn stored_at(&self, key: &Key) -> Result<Option<u64>, BlockError>;

    /// The first `max` keys greater than `after`, in ascending order.
    fn list(&self, after: Option<Key>, max: usize) -> Result<Vec<Key>, BlockError>;

    /// Deletes a block durably, and returns whether it existed.
    fn delete(&self, key: &Key) -> Result<bool, BlockError>;

    /// Makes all earlier writes durable, including those of unfinished uploads.
    fn sync(&self, mode: SyncMode) -> Result<(), BlockError>;

    /// Usage counters. Must not wait for the network.
    fn stat(&self) -> Stat;

    /// Free and total bytes. Must not wait for the network.
    fn space(&self) -> (u64, u64);

    /// Fails if the backend cannot accept writes. Health checks poll it, so a remote backend should return the
    /// result of its latest probe.
    fn check(&self) -> Result<(), BlockError>;

    /// Whether an upload of this size fits.
    fn has_space_for(&self, bytes: u64) -> bool {
        self.space().0 >= bytes
    }

    /// Starts a streaming write, without I/O. The default uses [`Self::put`] and [`Self::sync`].
    fn upload(self: Arc<Self>) -> Box<dyn Upload> {
        Box::new(defaults::PutUpload(self))
    }

    /// Deletes the blocks that `sweep` does not retain, and reclaims their space. The default lists all keys.
    fn sweep(&self, sweep: &mut Sweep<'_>) -> Result<(), BlockError> {
        defaults::sweep(self, sweep)
    }

    /// Removes the unpinned blocks among `keys`, and may skip busy ones. The default deletes them one by one;
    /// a slow backend should hide them and defer the I/O to [`Evicted::settle`].
    fn evict(&self, keys: &[Key], pins: &Pins) -> Result<Evicted, BlockError> {
        defaults::evict(self, keys, pins)
    }

    /// Verifies the hash of every block. The default makes one pass and ignores [`ScrubOptions::single_pack_from`].
    fn scrub(
        &self,
        options: ScrubOptions,
        progress: &mut dyn FnMut(ScrubProgress),
    ) -> Result<ScrubReport, BlockError> {
        defaults::scrub(self, &options, progress)
    }

    /// The token that [`Self::claim`] recorded.
    fn owner(&self) -> Result<Option<String>, BlockError> {
        Ok(None)
    }

    /// Atomically and durably records `owner` with the blocks, unless the backend already has an owner.
    ///
    /// A node requires this of a custom backend, to recognize the storage that holds its data.
    fn claim(&self, _owner: &str) -> Result<(), BlockError> {
        Err(BlockError::io("recording the backend's owner", std::io::ErrorKind::Unsupported.into()))
    }
}

/// One streaming write. If it is dropped, GC removes its blocks.
pub trait Upload: Send + Sync {
    /// Stores a block, with the guarantees of [`Backend::put`].
    fn put(&mut self, key: Key, bytes: &Bytes, stored_at: u64) -> Result<(), BlockError>;

    /// Syncs the backend. Fails if any block of this upload may have been lost.
    fn commit(&mut self) -> Result<(), BlockError>;

    /// Lets the following blocks use the space that the backend keeps from client writes, if it has any.
    fn use_reserve(&mut self) {}
}

/// The capabilities of a backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Properties {
    /// The type of backend, for messages.
    pub name: &'static str,
    /// The backend provides its own redundancy. Writes create no replicas or shards, and nothing is evicted.
    pub redundant: bool,
    /// [`Backend::get`] detects corruption. Otherwise the block store hashes every block that it reads.
    pub verifies_reads: bool,
}

impl Properties {
    /// A backend that provides neither redundancy nor checksums.
    pub const fn new(name: &'static str) -> Self {
        Self { name, redundant: false, verifies_reads: false }
    }
}

/// A readable block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockInfo {
    /// Its size in bytes.
    pub size: u64,
    /// A fault, such as a deleted file that is still open, will lose the block at the next restart.
    pub at_risk: bool,
}

/// The sync mode for derived state, such as an index. All modes make the blocks durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncMode {
    /// Leaves it unsaved.
    Data,
    /// May start saving it in the background.
    Checkpoint,
    /// Saves it before returning.
    Full,
}
