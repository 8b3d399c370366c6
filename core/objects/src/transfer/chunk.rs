//! Collects one block of an upload, in memory if the budget allows it and in a temporary file otherwise.

use super::spool::Spool;
use super::{BLOCK_BYTES, Budget, Lease, leased};
use crate::ObjectError;
use bytes::Bytes;
use std::sync::Arc;
use stead_runtime::{Buffer, Buffers};

/// A block that is being received.
pub struct Chunk {
    storage: Storage,
    len: usize,
    capacity: usize,
}

enum Storage {
    Memory(Buffer, Lease),
    File(Spool),
}

impl Chunk {
    /// An empty chunk. Never waits for other transfers.
    pub async fn new(budget: &Budget, capacity: usize) -> Result<Self, ObjectError> {
        let storage = match budget.0.client.try_acquire(capacity) {
            Some(lease) => {
                // Only whole blocks are pooled, so a buffer is never larger than its lease.
                let mut buffer = match capacity {
                    BLOCK_BYTES => budget.0.buffers.take(),
                    _ => Buffers::new(0).take(),
                };
                buffer.reserve_exact(capacity);
                Storage::Memory(buffer, lease)
            }
            None => Storage::File(Spool::create(budget, capacity).await?),
        };
        Ok(Self { storage, len: 0, capacity })
    }

    /// Whether nothing was received yet.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Bytes received so far.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Bytes that still fit.
    pub fn free(&self) -> usize {
        self.capacity - self.len
    }

    /// Whether the bytes go to disk.
    pub fn is_spooled(&self) -> bool {
        matches!(self.storage, Storage::File(_))
    }

    /// Appends at most [`Self::free`] bytes.
    pub async fn push(&mut self, bytes: Bytes) -> Result<(), ObjectError> {
        assert!(bytes.len() <= self.free());
        self.len += bytes.len();
        match &mut self.storage {
            Storage::Memory(buffer, _) => buffer.extend_from_slice(&bytes),
            Storage::File(spool) => spool.write(vec![bytes]).await?,
        }
        Ok(())
    }

    /// Frees the client pool of a complete chunk, if the fast pool has room.
    pub(crate) fn move_to_fast_pool(&mut self, budget: &Budget) {
        if let Storage::Memory(_, lease) = &mut self.storage
            && let Some(fast) = budget.0.fast.try_acquire(self.capacity)
        {
            *lease = fast;
        }
    }

    /// Returns the bytes, with a work lease that includes `extra` bytes for processing them.
    pub async fn load(self, budget: &Budget, extra: usize) -> Result<(Bytes, Lease), ObjectError> {
        match self.storage {
            Storage::Memory(buffer, lease) => {
                Ok((leased(buffer.share(), Arc::new(lease)), budget.work(extra).await))
            }
            Storage::File(mut spool) => {
                let work = budget.work(self.len + extra).await;
                Ok((spool.read(self.len).await?.into(), work))
            }
        }
    }
}
