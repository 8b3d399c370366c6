//! Reads from external stores, which hold data blocks in place of the nodes.

use super::BlockStore;
use crate::BlockError;
use crate::key::Key;
use bytes::Bytes;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use stead_event::{Cid, cids};

/// A verified read from an external store.
pub type ExternalRead = Pin<Box<dyn Future<Output = Result<Bytes, BlockError>> + Send>>;

/// Storage that all members share. It holds only raw blocks, so walking a tree never waits for it.
pub trait External: Send + Sync + 'static {
    /// The size of a block that is stored and not known to be damaged. Does not use the network.
    fn size_of(&self, key: &Key) -> Result<Option<u64>, BlockError>;

    /// Starts a read. Returns `None` if no store has the block.
    fn read(self: Arc<Self>, key: Key) -> Option<ExternalRead>;

    /// Runs a read to completion on the calling thread.
    fn wait(&self, read: ExternalRead) -> Result<Bytes, BlockError>;
}

impl BlockStore {
    /// Connects the store to external stores. Only the first call has an effect.
    pub fn set_external(&self, external: Weak<dyn External>) {
        let _ = self.0.external.set(external);
    }

    fn external_for(&self, cid: &Cid) -> Option<(Arc<dyn External>, Key)> {
        let external = self.0.external.get().filter(|_| cid.codec() == cids::RAW)?;
        external.upgrade().zip(Key::of(cid).ok())
    }

    /// The size of a block that is in an external store.
    pub fn external_size(&self, cid: &Cid) -> Result<Option<u64>, BlockError> {
        self.external_for(cid).map_or(Ok(None), |(external, key)| external.size_of(&key))
    }

    /// The size of a block on this node or in an external store. An error counts as absence.
    pub fn stored_size(&self, cid: &Cid) -> Option<u64> {
        self.size_of(cid).or_else(|| self.external_size(cid).ok()?)
    }

    /// Starts reading a block that is in an external store.
    pub fn read_external(&self, cid: &Cid) -> Option<ExternalRead> {
        let (external, key) = self.external_for(cid)?;
        external.read(key)
    }

    pub(super) fn read_external_blocking(&self, cid: &Cid) -> Option<Result<Bytes, BlockError>> {
        let (external, key) = self.external_for(cid)?;
        Some(external.wait(external.clone().read(key)?))
    }
}
