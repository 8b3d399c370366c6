//! Replicates an upload in batches while it is still being written.

use super::BlockStore;
use crate::stripe::Stripe;
use crate::{Batch, Block, BlockError, Durability, PendingReplication, Redundancy, Replicator};
use std::collections::VecDeque;
use std::sync::Arc;
use stead_event::Cid;

/// A batch is sent when it reaches this size.
const BATCH_BYTES: u64 = 8 * 1024 * 1024;

pub(super) struct Pipeline {
    replicator: Arc<dyn Replicator>,
    batch: Batch,
    batch_bytes: u64,
    in_flight: VecDeque<PendingReplication>,
    pub uses_reserve: bool,
}

impl Pipeline {
    pub fn new(replicator: Arc<dyn Replicator>, durability: Durability) -> Self {
        Self {
            replicator,
            batch: Batch {
                copies: durability.redundancy.map(Redundancy::copies),
                quorum: durability.quorum,
                ..Batch::default()
            },
            batch_bytes: 0,
            in_flight: VecDeque::new(),
            uses_reserve: false,
        }
    }

    /// Queues a stored block.
    pub fn add(&mut self, store: &BlockStore, block: &Block) {
        self.batch.names.push(block.cid);
        self.grow(store, block.bytes.len() as u64);
    }

    /// Queues a stripe whose shards are stored.
    pub fn add_stripe(&mut self, store: &BlockStore, cid: Cid, stripe: Stripe) {
        let bytes = stripe.bytes * stripe.pieces().count() as u64;
        self.batch.stripes.push((cid, stripe));
        self.grow(store, bytes);
    }

    fn grow(&mut self, store: &BlockStore, bytes: u64) {
        self.batch_bytes += bytes;
        if self.batch_bytes >= BATCH_BYTES {
            self.send(store);
        }
    }

    /// Starts replicating the queued blocks.
    pub fn send(&mut self, store: &BlockStore) {
        self.batch_bytes = 0;
        let next = Batch { copies: self.batch.copies, quorum: self.batch.quorum, ..Batch::default() };
        let batch = std::mem::replace(&mut self.batch, next);
        if !batch.is_empty() {
            self.in_flight.push_back(match self.uses_reserve {
                true => self.replicator.replicate_with_reserve(store, batch),
                false => self.replicator.replicate(store, batch),
            });
        }
    }

    /// Waits until at most `limit` batches are in flight.
    pub async fn wait(&mut self, limit: usize) -> Result<(), BlockError> {
        while self.in_flight.len() > limit
            && let Some(oldest) = self.in_flight.pop_front()
        {
            oldest.await.map_err(|_| stopping())??;
        }
        Ok(())
    }

    /// Blocks until all batches have reached their quorum.
    pub fn wait_blocking(self) -> Result<(), BlockError> {
        for batch in self.in_flight {
            batch.blocking_recv().map_err(|_| stopping())??;
        }
        Ok(())
    }
}

fn stopping() -> BlockError {
    BlockError::TooFewReplicas("this node is stopping".into())
}
