//! The buffer budget that all uploads and downloads of a node share.
//!
//! The budget has three pools:
//!
//! - The *client pool* pays for blocks that wait for a client. A transfer that finds it empty does not queue. It keeps
//!   its block in a temporary file instead, so stalled clients cannot block anybody.
//! - The *fast pool* extends the client pool for downloads that have proven fast, so they avoid the temporary files.
//!   It also pays for the complete blocks of uploads that wait to be hashed together.
//! - The *work pool* pays for blocks that the node is reading, hashing, encrypting or erasure coding. Transfers queue for
//!   it in FIFO order, one block at a time. This queue is the backpressure.
//!
//! A holder of a work lease waits neither for a client nor for a second work lease, so a copy cannot deadlock between
//! its reader and its writer. The one exception has a timeout: a download waits for the client pool if the disk is full.

mod chunk;
mod download;
mod spool;

pub use chunk::Chunk;
pub use download::{Batch, Download};

use crate::ObjectError;
use bytes::Bytes;
use prometheus_client::metrics::gauge::Gauge;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use stead_metrics::Metrics;
use stead_metrics::TransferMetrics;
use stead_runtime::{Buffers, Space};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The default size of the budget.
pub const DEFAULT_MIB: usize = 64;
/// The largest buffer that a connection may hold outside the budget.
pub const FRAME_BYTES: usize = 64 << 10;
/// The size of the blocks that Stead writes.
pub const BLOCK_BYTES: usize = stead_block::unixfs::LEAF_BYTES;
/// Idle block buffers kept for reuse.
const IDLE_BUFFERS: usize = 4;
/// Enough to keep the threads of the temporary files busy.
const SPOOL_TURNS: usize = 16;
/// How long a download waits for memory when it cannot use a temporary file.
const CLIENT_POOL_TIMEOUT: Duration = Duration::from_secs(60);

/// A limit on the memory of client transfers. Clones share it.
#[derive(Clone)]
pub struct Budget(Arc<Inner>);

struct Inner {
    client: Pool,
    fast: Pool,
    work: Pool,
    /// Limits reads from other nodes to half of the work pool: an offline peer must not block local reads.
    remote: Pool,
    /// See [`Budget::resolve`].
    resolving: Pool,
    /// See [`Budget::spool_turn`].
    spooling: Pool,
    directory: Box<Path>,
    space: Space,
    buffers: Buffers,
    metrics: TransferMetrics,
}

/// A fair semaphore that counts KiB.
struct Pool {
    free: Arc<Semaphore>,
    total_kib: usize,
    used: Gauge,
}

/// Memory taken from the budget. Dropping the lease returns it.
pub struct Lease {
    permit: OwnedSemaphorePermit,
    used: Gauge,
}

impl Pool {
    fn new(bytes: usize, used: Gauge) -> Self {
        let total_kib = (bytes >> 10).max(1);
        Self { free: Arc::new(Semaphore::new(total_kib)), total_kib, used }
    }

    /// A request larger than the pool takes the whole pool instead of waiting forever.
    fn permits(&self, bytes: usize) -> u32 {
        bytes.div_ceil(1024).min(self.total_kib) as u32
    }

    fn lease(&self, permit: OwnedSemaphorePermit) -> Lease {
        self.used.inc_by(permit.num_permits() as i64 * 1024);
        Lease { permit, used: self.used.clone() }
    }

    fn try_acquire(&self, bytes: usize) -> Option<Lease> {
        let permit = self.free.clone().try_acquire_many_owned(self.permits(bytes));
        Some(self.lease(permit.ok()?))
    }

    async fn acquire(&self, bytes: usize) -> Lease {
        let permit = self.free.clone().acquire_many_owned(self.permits(bytes)).await;
        self.lease(permit.expect("the semaphore is never closed"))
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.used.dec_by(self.permit.num_permits() as i64 * 1024);
    }
}

/// Ties a lease to bytes: it lasts until the last slice of them is dropped.
fn leased(bytes: Bytes, lease: Arc<Lease>) -> Bytes {
    struct Owner {
        bytes: Bytes,
        _lease: Arc<Lease>,
    }
    impl AsRef<[u8]> for Owner {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }
    Bytes::from_owner(Owner { bytes, _lease: lease })
}

impl Budget {
    /// A budget of `bytes`. Temporary files go to `directory`, as long as `space` admits them.
    pub fn new(bytes: usize, directory: &Path, space: Space, metrics: &Metrics) -> Self {
        let metrics = metrics.transfers().clone();
        metrics.limit.set(bytes as i64);
        Self(Arc::new(Inner {
            client: Pool::new(bytes / 8 * 3, metrics.used.clone()),
            fast: Pool::new(bytes / 8, metrics.used.clone()),
            work: Pool::new(bytes / 2, metrics.used.clone()),
            remote: Pool::new(bytes / 4, Gauge::default()),
            resolving: Pool::new(bytes / 2, Gauge::default()),
            spooling: Pool::new(SPOOL_TURNS * FRAME_BYTES, Gauge::default()),
            directory: directory.into(),
            space,
            buffers: Buffers::new(IDLE_BUFFERS),
            metrics,
        }))
    }

    /// The default size and the system's temporary directory, for programs that configure no budget.
    pub fn fallback(metrics: &Metrics) -> Self {
        let directory = std::env::temp_dir();
        Self::new(DEFAULT_MIB << 20, &directory, Space::new(&directory, 0), metrics)
    }

    /// Limits concurrent requests that hold a block before their download starts, as an IPFS path lookup does.
    /// `lookup` must not wait for a client.
    pub async fn resolve<T>(&self, lookup: impl Future<Output = T>) -> T {
        let _slot = self.0.resolving.acquire(BLOCK_BYTES).await;
        lookup.await
    }

    /// Waits for memory from the work pool.
    pub async fn work(&self, bytes: usize) -> Lease {
        if let Some(lease) = self.0.work.try_acquire(bytes) {
            return lease;
        }
        self.0.metrics.waits.inc();
        self.0.work.acquire(bytes).await
    }

    /// Waits for a turn to read from another node. Call it before [`Self::work`].
    pub async fn remote(&self, bytes: usize) -> Lease {
        self.0.remote.acquire(bytes).await
    }

    /// Waits for a turn to move a frame of an upload to a temporary file.
    ///
    /// A connection reads its next frame as soon as one is taken, so an upload that queued after that would hold two.
    pub(crate) async fn spool_turn(&self) -> Lease {
        self.0.spooling.acquire(FRAME_BYTES).await
    }

    async fn wait_for_client_pool(&self, bytes: usize) -> Result<Lease, ObjectError> {
        self.0.metrics.waits.inc();
        let lease = tokio::time::timeout(CLIENT_POOL_TIMEOUT, self.0.client.acquire(bytes));
        lease.await.map_err(|_| ObjectError::Busy)
    }

    /// Leases memory for a block that no client has asked for yet, if there is plenty.
    pub fn try_read_ahead(&self, bytes: usize) -> Option<Lease> {
        self.allows_read_ahead().then(|| self.0.client.try_acquire(bytes))?
    }

    /// Whether the budget is large enough for uploads to queue this many blocks.
    pub(crate) fn fits_batch(&self, blocks: usize) -> bool {
        self.0.fast.total_kib << 10 >= blocks * BLOCK_BYTES
    }

    /// Whether an upload that has queued blocks may queue another.
    pub(crate) fn allows_queueing(&self) -> bool {
        self.0.fast.free.available_permits() << 10 >= BLOCK_BYTES || self.allows_read_ahead()
    }

    /// Read-ahead may only use the first half of the client pool.
    fn allows_read_ahead(&self) -> bool {
        self.0.client.free.available_permits() > self.0.client.total_kib / 2
    }
}

#[cfg(test)]
mod tests;
