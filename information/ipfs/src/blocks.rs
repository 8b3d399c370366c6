//! The seam to everybody who serves blocks to the public: the HTTP gateway, a bitswap node.

use super::IpfsError;
use super::barrier::Barrier;
use bytes::Bytes;
use std::collections::HashSet;
use std::sync::Arc;
use stead_block::{BlockError, BlockStore, ipld};
use stead_event::Cid;
use stead_objects::{ObjectError, ReadContext};
use stead_runtime::blocking;
use stead_view::published::Index;

/// Blocks of at most this many bytes are read where they are asked for: a hop would cost more (64 KiB).
const IN_PLACE: u64 = 64 << 10;

/// Blocks that may be given to anybody. Cheap to clone.
#[derive(Clone)]
pub struct PublishedBlocks {
    context: ReadContext,
    /// `None` where whoever asks may see everything.
    index: Option<Index>,
    /// Blocks that are withheld although there is no index, as version 1 CIDs.
    denied: Arc<HashSet<Cid>>,
    barrier: Barrier,
}

impl PublishedBlocks {
    /// Over a context and the index of what is public.
    pub fn new(context: ReadContext, index: Index) -> Self {
        Self { context, index: Some(index), denied: Arc::default(), barrier: Barrier::default() }
    }

    /// Every stored block except `denied`, for an authorized caller.
    pub(crate) fn all(context: ReadContext, denied: HashSet<Cid>) -> Self {
        Self { context, index: None, denied: Arc::new(denied), barrier: Barrier::default() }
    }

    /// Waits until recent policy, Block Public Access and tag changes are in effect. Call it once per request.
    ///
    /// # Errors
    /// [`ObjectError::Busy`] on timeout.
    pub async fn wait_for_policy(&self) -> Result<(), ObjectError> {
        match &self.index {
            Some(index) => self.barrier.wait(&self.context, index).await,
            None => Ok(()),
        }
    }

    /// Fails if a file that is being sent is no longer public.
    pub(super) fn check_public(&self, cid: &Cid) -> Result<(), ObjectError> {
        match self.is_public(cid)? {
            true => Ok(()),
            false => Err(IpfsError::Missing(Box::new(*cid)).into()),
        }
    }

    /// What it reads through.
    pub fn context(&self) -> &ReadContext {
        &self.context
    }

    /// Where blocks are; only for what was found to be public.
    pub(crate) fn store(&self) -> &BlockStore {
        &self.context.store
    }

    /// Whether it serves only published blocks, rather than all stored ones.
    pub(crate) fn is_public_only(&self) -> bool {
        self.index.is_some()
    }

    pub(crate) fn is_denied(&self, cid: &Cid) -> bool {
        self.denied.contains(&Cid::new_v1(cid.codec(), *cid.hash()))
    }

    /// Whether a block is public. An identity CID always is: it is its own block.
    pub fn is_public(&self, cid: &Cid) -> Result<bool, ObjectError> {
        if ipld::inline(cid).is_some() {
            return Ok(true);
        }
        let now = self.context.clock.now_micros();
        Ok(match &self.index {
            Some(index) => index.is_public(cid, now)?,
            // The block may be stored only on other nodes.
            None => !self.is_denied(cid),
        })
    }

    /// A block, if it is public. What is not stored and what is not public answer the same, after the same
    /// look.
    pub async fn get(&self, cid: &Cid) -> Result<Option<Bytes>, ObjectError> {
        if let Some(bytes) = ipld::inline(cid) {
            return Ok(Some(bytes));
        }
        if !self.is_public(cid)? {
            return Ok(None);
        }
        let store = &self.context.store;
        let here = if store.size_of(cid).is_some_and(|size| size <= IN_PLACE) {
            store.read_local(cid)
        } else {
            let (store, cid) = (store.clone(), *cid);
            blocking(move || store.read_local(&cid)).await
        };
        found(store.or_fetch(cid, here).await)
    }

    /// As [`Self::get`]; blocks the thread.
    pub fn read(&self, cid: &Cid) -> Result<Option<Bytes>, ObjectError> {
        if let Some(bytes) = ipld::inline(cid) {
            return Ok(Some(bytes));
        }
        if !self.is_public(cid)? {
            return Ok(None);
        }
        found(self.context.store.read(cid))
    }

    /// A block's size in bytes, if it is public.
    pub fn size(&self, cid: &Cid) -> Result<Option<u64>, ObjectError> {
        if let Some(bytes) = ipld::inline(cid) {
            return Ok(Some(bytes.len() as u64));
        }
        if !self.is_public(cid)? {
            return Ok(None);
        }
        Ok(self.context.store.stored_size(cid))
    }
}

fn found(read: Result<Bytes, BlockError>) -> Result<Option<Bytes>, ObjectError> {
    match read {
        Ok(bytes) => Ok(Some(bytes)),
        Err(BlockError::NotFound(_) | BlockError::Unsupported(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
