//! Turns the chunks of a large upload into leaves, and writes them in order.
//!
//! Where [lanes](hash::lanes) are faster, whole chunks wait in a window to be hashed together. They hold no work lease
//! there, because the writer may need one. A chunk that needs one itself, to be read back or encrypted, is hashed alone.

use super::ObjectError;
use super::cipher::Cipher;
use super::ingest::encrypted;
use super::leaf_hasher::LeafHasher;
use crate::stores::DataUpload;
use crate::transfer::{BLOCK_BYTES, Budget, Chunk, Lease};
use bytes::Bytes;
use std::sync::Arc;
use stead_block::hash;
use stead_block::unixfs::DagBuilder;
use stead_block::{Block, BlockWriter};
use stead_event::cids;
use stead_runtime::blocking;
use tokio::sync::{mpsc, oneshot};

/// The most leaves of one upload that wait: one batch is gathered while another is hashed and written.
const WINDOW: usize = 16;

/// A chunk's plaintext, and the work lease that the digests share with the writer.
pub(super) type Plaintext = (Bytes, Arc<Lease>);

/// The destination of an upload's blocks.
pub(super) struct Sink {
    pub writer: BlockWriter,
    pub dag: DagBuilder,
    /// Takes the leaves in place of `writer`.
    pub external: Option<Box<dyn DataUpload>>,
}

enum Pending {
    Queued(oneshot::Receiver<Block>),
    /// The permit keeps later chunks from reaching the digests first.
    Alone(Chunk, mpsc::OwnedPermit<Plaintext>),
}

/// Stores all chunks, and passes their plaintext to `to_digest`, which must have a capacity of one.
pub(super) async fn store(
    budget: &Budget,
    hasher: &LeafHasher,
    cipher: Option<&Cipher>,
    sink: Sink,
    (mut chunks, to_digest): (mpsc::Receiver<Chunk>, mpsc::Sender<Plaintext>),
) -> Result<Sink, ObjectError> {
    let (window, pending) = mpsc::channel(WINDOW);
    let uses_lanes =
        cipher.is_none() && hash::lanes() > 1 && budget.fits_batch(hash::lanes().min(WINDOW / 2));
    let queue = async move {
        let mut has_queued = false;
        while let (Some(slot), Ok(digest), Some(mut chunk)) =
            (reserve(&window, budget).await, to_digest.clone().reserve_owned().await, chunks.recv().await)
        {
            if uses_lanes && chunk.len() == BLOCK_BYTES && !chunk.is_spooled() {
                chunk.move_to_fast_pool(budget);
                let (bytes, work) = chunk.load(budget, 0).await?;
                digest.send((bytes.clone(), Arc::new(work)));
                slot.send(Pending::Queued(hasher.submit(bytes)));
                has_queued = true;
                continue;
            }
            slot.send(Pending::Alone(chunk, digest));
            if std::mem::take(&mut has_queued) {
                hasher.flush();
            }
        }
        if has_queued {
            hasher.flush();
        }
        Ok(())
    };
    let ((), sink) = tokio::try_join!(queue, write_all(budget, cipher, sink, pending))?;
    Ok(sink)
}

/// Waits for a place in the window. While memory is short, that requires an empty window.
async fn reserve<'a>(
    window: &'a mpsc::Sender<Pending>,
    budget: &Budget,
) -> Option<mpsc::Permit<'a, Pending>> {
    while window.capacity() < WINDOW && !budget.allows_queueing() {
        drop(window.reserve_many(window.capacity() + 1).await.ok()?);
    }
    window.reserve().await.ok()
}

async fn write_all(
    budget: &Budget,
    cipher: Option<&Cipher>,
    mut sink: Sink,
    mut pending: mpsc::Receiver<Pending>,
) -> Result<Sink, ObjectError> {
    let mut offset = 0;
    while let Some(next) = pending.recv().await {
        if let Some(upload) = &mut sink.external {
            upload.ready().await?;
        }
        let extra = sink.writer.next_leaf_memory();
        let (cid, bytes, work) = match next {
            Pending::Queued(hashed) => {
                let Block { cid, bytes } = hashed.await.expect("hashing does not fail");
                (Some(cid), bytes, Arc::new(budget.work(extra).await))
            }
            Pending::Alone(chunk, digest) => {
                let (plain, stored, work) = load(budget, cipher, chunk, (offset, extra)).await?;
                let work = Arc::new(work);
                digest.send((plain, work.clone()));
                (None, stored, work)
            }
        };
        offset += bytes.len() as u64;
        sink = blocking(move || {
            let _work = work;
            let cid = cid.unwrap_or_else(|| cids::from_digest(cids::RAW, hash::digests(&[&bytes])[0]));
            sink.write(&Block { cid, bytes }).map(|()| sink)
        })
        .await?;
        sink.writer.wait_for_replication().await?;
    }
    Ok(sink)
}

/// Returns a chunk's plaintext, its stored form, and a work lease that includes `extra` bytes.
async fn load(
    budget: &Budget,
    cipher: Option<&Cipher>,
    chunk: Chunk,
    (offset, extra): (u64, usize),
) -> Result<(Bytes, Bytes, Lease), ObjectError> {
    let (size, spooled) = (chunk.len(), chunk.is_spooled());
    let (bytes, work) = chunk.load(budget, extra + cipher.map_or(0, |_| size)).await?;
    let input = bytes.clone();
    let converted = match cipher.cloned() {
        Some(cipher) => blocking(move || encrypted(&cipher, offset, &input)).await,
        None => input,
    };
    // A spooled chunk is already encrypted, and in counter mode the same operation decrypts.
    Ok(match spooled {
        true => (converted, bytes, work),
        false => (bytes, converted, work),
    })
}

impl Sink {
    fn write(&mut self, leaf: &Block) -> Result<(), ObjectError> {
        match &mut self.external {
            Some(upload) => upload.write(leaf)?,
            None => self.writer.write_blocking(leaf)?,
        }
        for node in self.dag.push(leaf.cid, leaf.bytes.len() as u64) {
            self.writer.write_blocking(&node)?;
        }
        Ok(())
    }
}
