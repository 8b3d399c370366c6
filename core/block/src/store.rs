//! Blocks, and a minimal async interface for using them.

use crate::BlockError;
use async_trait::async_trait;
use bytes::Bytes;
use std::ops::Range;
use stead_event::Cid;

/// The largest block that is accepted, as between IPFS peers. Stead itself writes leaves of 1 MiB, and much smaller
/// inner nodes.
pub const MAX_BLOCK_BYTES: usize = 2 * 1024 * 1024;

/// Bytes and their CID. The creator guarantees that they match, so imported blocks must be verified first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    /// The CID.
    pub cid: Cid,
    /// The bytes.
    pub bytes: Bytes,
}

impl Block {
    /// A raw block: hashes the bytes.
    pub fn raw(bytes: Bytes) -> Self {
        Self { cid: stead_event::cids::raw(&bytes), bytes }
    }

    /// A dag-pb block: hashes the bytes.
    pub fn dag_pb(bytes: Bytes) -> Self {
        Self { cid: stead_event::cids::dag_pb(&bytes), bytes }
    }
}

/// The usage of a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stat {
    /// Blocks that can be read.
    pub blocks: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Bytes on disk, including dead records that are not compacted yet.
    pub disk_bytes: u64,
    /// Pack files.
    pub packs: u64,
}

/// Async access to blocks, as tested by [`crate::store_conformance`]. To add storage, implement [`crate::Backend`].
#[async_trait]
pub trait Store: Send + Sync + 'static {
    /// Durably stores blocks. Existing ones are not stored again.
    async fn put(&self, blocks: Vec<Block>) -> Result<(), BlockError>;

    /// A block's bytes, or a range of them.
    async fn get(&self, cid: &Cid, range: Option<Range<u64>>) -> Result<Bytes, BlockError>;

    /// Whether the block is stored.
    async fn has(&self, cid: &Cid) -> Result<bool, BlockError>;

    /// Durably deletes a block. Returns whether it existed.
    async fn delete(&self, cid: &Cid) -> Result<bool, BlockError>;

    /// Up to `max` CIDs after `after`, in an order that the store defines.
    async fn list(&self, after: Option<Cid>, max: usize) -> Result<Vec<Cid>, BlockError>;

    /// Usage counters.
    async fn stat(&self) -> Result<Stat, BlockError>;
}
