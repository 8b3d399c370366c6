//! The interface to replicas on other nodes. The cluster implements it.

use crate::stripe::{Quorum, Stripe};
use crate::{BlockError, BlockStore};
use bytes::Bytes;
use stead_event::Cid;
use tokio::sync::oneshot;

/// Resolves when a quorum has stored a batch durably, or fails with [`BlockError::TooFewReplicas`] within a timeout.
/// A dropped sender counts as a failure.
pub type PendingReplication = oneshot::Receiver<Result<(), BlockError>>;

/// A block fetched from a peer.
#[derive(Clone, Debug)]
pub struct Fetched {
    /// Its bytes, verified against its CID.
    pub bytes: Bytes,
    /// Whether this node should store a replica.
    pub keep: bool,
}

/// Blocks to replicate.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// Blocks that are not erasure coded.
    pub names: Vec<Cid>,
    /// Their replica count, or `None` for the default.
    pub copies: Option<u8>,
    /// The write quorum.
    pub quorum: Quorum,
    /// Stripes, each with the CID of its descriptor.
    pub stripes: Vec<(Cid, Stripe)>,
}

impl Batch {
    /// Whether the batch has no blocks or stripes.
    pub fn is_empty(&self) -> bool {
        self.names.is_empty() && self.stripes.is_empty()
    }
}

/// Sends blocks to peers and fetches blocks from them.
pub trait Replicator: Send + Sync + 'static {
    /// Fetches a block, or returns `None` if no online peer has it. Blocking, with a timeout.
    fn fetch(&self, cid: &Cid) -> Option<Fetched>;

    /// The names of the offline nodes that may store a block which [`Self::fetch`] did not find.
    fn offline_holders(&self, _cid: &Cid) -> Vec<String> {
        Vec::new()
    }

    /// Starts replicating blocks that are readable from `store` but may not be durable yet.
    fn replicate(&self, store: &BlockStore, batch: Batch) -> PendingReplication;

    /// Like [`Self::replicate`], but uses the peers' disk reserves if there is no quorum without them.
    fn replicate_with_reserve(&self, store: &BlockStore, batch: Batch) -> PendingReplication {
        self.replicate(store, batch)
    }
}
