//! Streaming writes: pins, stores, erasure codes and replicates the blocks of one object.

use super::replication::Pipeline;
use super::{BlockStore, Pin, validate};
use crate::backend::Upload;
use crate::stripe::{self, Durability, Redundancy, Scheme, Stripe};
use crate::unixfs::LEAF_BYTES;
use crate::{Block, BlockError, Replicator};
use futures::future::BoxFuture;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use stead_event::{Cid, cids};
use stead_runtime::blocking;

/// Replication batches in flight before the writer waits.
const MAX_IN_FLIGHT: usize = 2;

/// Writes the blocks of one object as they arrive. If it is dropped, GC removes them.
pub struct BlockWriter {
    store: BlockStore,
    upload: Box<dyn Upload>,
    pin: Pin,
    replication: Option<Pipeline>,
    coding: Option<Coding>,
    age: Duration,
}

/// A write that is durable on this node and on its quorum.
#[derive(Debug)]
pub struct Written {
    /// Protects the blocks from GC. Hold it until the event that references them is appended.
    pub pin: Pin,
    /// The root of the stripe list, if the blocks were erasure coded.
    pub stripes: Option<Cid>,
}

/// Erasure coding state.
struct Coding {
    scheme: Scheme,
    /// Leaves of the next stripe. They are read back for coding, so a stalled upload holds no blocks in memory.
    leaves: Vec<Cid>,
    /// Descriptors of the finished stripes.
    stripes: Vec<Cid>,
}

impl Coding {
    /// Data and parity, and the encoder's copy of both.
    fn memory(&self) -> usize {
        2 * self.scheme.pieces() * LEAF_BYTES
    }
}

impl BlockWriter {
    pub(super) fn new(
        store: BlockStore,
        replicator: Option<Arc<dyn Replicator>>,
        durability: Durability,
    ) -> Self {
        let mut pin = store.pin(&[]);
        if replicator.is_some() {
            pin.begin_upload();
        }
        let needs_redundancy = !store.properties().redundant;
        Self {
            upload: store.0.backend.clone().upload(),
            store,
            pin,
            replication: replicator
                .filter(|_| needs_redundancy)
                .map(|peers| Pipeline::new(peers, durability)),
            coding: match durability.redundancy {
                Some(Redundancy::Erasure(scheme)) if needs_redundancy => {
                    Some(Coding { scheme, leaves: Vec::new(), stripes: Vec::new() })
                }
                _ => None,
            },
            age: Duration::ZERO,
        }
    }

    /// Lets the following blocks use disk reserves. Only for writes that are already acknowledged, or that free space.
    pub fn use_reserve(&mut self) {
        self.upload.use_reserve();
        if let Some(replication) = &mut self.replication {
            replication.uses_reserve = true;
        }
    }

    /// Backdates the following blocks, so that a replica has the age of its source.
    pub fn set_age(&mut self, age: Duration) {
        self.age = age;
    }

    /// Stores a block. The caller guarantees that the bytes match the CID.
    pub async fn write(&mut self, block: Block) -> Result<(), BlockError> {
        let placeholder = self.store.local_writer();
        let mut writer = std::mem::replace(self, placeholder);
        let (result, writer) = blocking(move || (writer.write_blocking(&block), writer)).await;
        *self = writer;
        result?;
        self.wait_for_replication().await
    }

    /// Waits if replication is lagging. Async callers of [`Self::write_blocking`] use it for backpressure, because
    /// waiting on a pool thread could starve replication.
    pub async fn wait_for_replication(&mut self) -> Result<(), BlockError> {
        match &mut self.replication {
            Some(replication) => replication.wait(MAX_IN_FLIGHT).await,
            None => Ok(()),
        }
    }

    /// The blocking form of [`Self::write`], without backpressure.
    pub fn write_blocking(&mut self, block: &Block) -> Result<(), BlockError> {
        self.put(block)?;
        match &mut self.coding {
            Some(coding) if block.cid.codec() == cids::RAW => {
                coding.leaves.push(block.cid);
                if coding.leaves.len() >= coding.scheme.k.into() {
                    self.end_stripe()?;
                }
            }
            _ => self.replicate(block),
        }
        Ok(())
    }

    /// Estimated bytes that [`Self::end_stripe`] allocates.
    pub fn stripe_memory(&self) -> usize {
        match &self.coding {
            Some(coding) if coding.leaves.len() > 1 => coding.memory(),
            Some(coding) => coding.leaves.len() * LEAF_BYTES,
            None => 0,
        }
    }

    /// Estimated bytes that writing the next leaf allocates. Zero unless it completes a stripe.
    pub fn next_leaf_memory(&self) -> usize {
        match &self.coding {
            Some(coding) if coding.leaves.len() + 1 >= coding.scheme.k.into() => coding.memory(),
            _ => 0,
        }
    }

    /// Codes the leaves written since the last stripe; a single leaf is replicated instead. Blocking.
    pub fn end_stripe(&mut self) -> Result<(), BlockError> {
        let Some(coding) = &mut self.coding else {
            return Ok(());
        };
        // Identical leaves are one block, and so one shard.
        let mut seen = HashSet::new();
        let unique = coding.leaves.drain(..).filter(|cid| seen.insert(*cid));
        let read = |cid| self.store.read(&cid).map(|bytes| Block { cid, bytes });
        let leaves = unique.map(read).collect::<Result<Vec<_>, _>>()?;
        if leaves.len() < 2 {
            leaves.iter().for_each(|block| self.replicate(block));
            return Ok(());
        }
        let (stripe, parity) = Stripe::encode(coding.scheme, &leaves)?;
        let descriptor = stripe.block()?;
        coding.stripes.push(descriptor.cid);
        for block in parity.iter().chain([&descriptor]) {
            self.put(block)?;
        }
        self.replicate(&descriptor);
        if let Some(replication) = &mut self.replication {
            replication.add_stripe(&self.store, descriptor.cid, stripe);
        }
        Ok(())
    }

    /// Waits until all blocks are durable on this node and on the write quorum.
    pub async fn finish(self) -> Result<Written, BlockError> {
        self.finish_boxed().await
    }

    fn finish_boxed(mut self) -> BoxFuture<'static, Result<Written, BlockError>> {
        Box::pin(async move {
            let mut stripes = Ok(None);
            if self.coding.is_some() {
                (stripes, self) = blocking(move || (self.finish_coding(), self)).await;
            }
            let stripes = stripes?;
            let replication = self.send_last_batch();
            let pin = blocking(move || self.commit()).await?;
            if let Some(mut replication) = replication {
                replication.wait(0).await?;
            }
            Ok(Written { pin, stripes })
        })
    }

    /// The blocking form of [`Self::finish`]. Do not call it on an async worker thread.
    pub fn finish_blocking(mut self) -> Result<Written, BlockError> {
        let stripes = self.finish_coding()?;
        let replication = self.send_last_batch();
        let pin = self.commit()?;
        replication.map_or(Ok(()), Pipeline::wait_blocking)?;
        Ok(Written { pin, stripes })
    }

    /// Writes the last stripe and the stripe list, and returns the list's root.
    fn finish_coding(&mut self) -> Result<Option<Cid>, BlockError> {
        self.end_stripe()?;
        let Some(coding) = self.coding.take() else {
            return Ok(None);
        };
        let blocks = stripe::list(coding.scheme, coding.stripes)?;
        for block in &blocks {
            self.put(block)?;
            self.replicate(block);
        }
        Ok(blocks.last().map(|root| root.cid))
    }

    /// Runs before the local commit, so that the two overlap.
    fn send_last_batch(&mut self) -> Option<Pipeline> {
        let mut replication = self.replication.take()?;
        replication.send(&self.store);
        Some(replication)
    }

    fn commit(mut self) -> Result<Pin, BlockError> {
        self.upload.commit()?;
        Ok(self.pin)
    }

    fn put(&mut self, block: &Block) -> Result<(), BlockError> {
        let key = validate(&block.cid, &block.bytes)?;
        self.pin.extend(std::iter::once(key));
        let stored_at = self.store.now_seconds().saturating_sub(self.age.as_secs());
        self.upload.put(key, &block.bytes, stored_at)
    }

    fn replicate(&mut self, block: &Block) {
        if let Some(replication) = &mut self.replication {
            replication.add(&self.store, block);
        }
    }
}

impl std::fmt::Debug for BlockWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BlockWriter").field("pin", &self.pin).finish_non_exhaustive()
    }
}
