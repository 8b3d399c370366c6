//! Computes the CIDs of the leaves of large uploads, in batches that fill the vector lanes.

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use std::sync::Arc;
use std::time::Duration;
use stead_block::Block;
use stead_block::hash;
use stead_event::cids;
use stead_runtime::blocking_detached;
use tokio::sync::oneshot;

/// An incomplete batch starts when no leaf has arrived for this long. Hashing two leaves alone takes about as long.
const GATHER_TIMEOUT: Duration = Duration::from_millis(6);
/// The default budget queues about 16 leaves. Uploads would stall during a batch that took them all.
const ENOUGH_LEAVES: usize = 12;

#[derive(Default)]
struct Queue {
    waiting: Vec<(Bytes, oneshot::Sender<Block>)>,
    /// The waiting leaves must not wait for more.
    is_flushed: bool,
    threads: usize,
}

/// Shared by all uploads. Cheap to clone.
#[derive(Clone)]
pub(super) struct LeafHasher {
    queue: Arc<Mutex<Queue>>,
    changed: Arc<Condvar>,
    max_threads: usize,
}

impl Default for LeafHasher {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            queue: Arc::default(),
            changed: Arc::default(),
            // The budget holds no more batches.
            max_threads: cores.div_ceil(2).min(2),
        }
    }
}

impl LeafHasher {
    /// Queues a leaf. It is hashed whether or not the result is awaited.
    pub(super) fn submit(&self, bytes: Bytes) -> oneshot::Receiver<Block> {
        let (sender, receiver) = oneshot::channel();
        let mut queue = self.queue.lock();
        queue.waiting.push((bytes, sender));
        self.changed.notify_all();
        if queue.threads < self.max_threads {
            queue.threads += 1;
            let hasher = self.clone();
            blocking_detached(move || hasher.work());
        }
        receiver
    }

    /// Starts the waiting leaves, because their upload will submit no more until they are stored.
    pub(super) fn flush(&self) {
        let mut queue = self.queue.lock();
        queue.is_flushed = !queue.waiting.is_empty();
        self.changed.notify_all();
    }

    fn work(&self) {
        while let Some(batch) = self.gather() {
            let digests = hash::digests(&Vec::from_iter(batch.iter().map(|(bytes, _)| &bytes[..])));
            for ((bytes, sender), digest) in batch.into_iter().zip(digests) {
                let cid = cids::from_digest(cids::RAW, digest);
                // The upload may have failed meanwhile.
                let _ = sender.send(Block { cid, bytes });
            }
        }
    }

    /// The next batch. After `None`, the thread no longer counts.
    fn gather(&self) -> Option<Vec<(Bytes, oneshot::Sender<Block>)>> {
        let enough = hash::lanes().min(ENOUGH_LEAVES);
        let mut queue = self.queue.lock();
        while (1..enough).contains(&queue.waiting.len()) && !queue.is_flushed {
            if self.changed.wait_for(&mut queue, GATHER_TIMEOUT).timed_out() {
                break;
            }
        }
        if queue.waiting.is_empty() {
            queue.threads -= 1;
            return None;
        }
        let count = queue.waiting.len().min(hash::lanes());
        queue.is_flushed &= count < queue.waiting.len();
        Some(queue.waiting.drain(..count).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_leaf_gets_its_own_cid_in_full_and_partial_batches() {
        let hasher = LeafHasher::default();
        for count in [1, 3 * hash::lanes() + 2] {
            let leaves =
                Vec::from_iter((0..count).map(|number| Bytes::from(vec![number as u8; 100_000 + number])));
            let pending = Vec::from_iter(leaves.iter().map(|leaf| hasher.submit(leaf.clone())));
            // An abandoned leaf delays no other.
            drop(hasher.submit(Bytes::new()));
            for (leaf, block) in leaves.into_iter().zip(pending) {
                assert_eq!(block.await.unwrap().cid, cids::raw(&leaf));
            }
        }
    }
}
