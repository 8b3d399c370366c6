//! Splits a body into blocks, hashes it, and verifies the declared digests.
//!
//! A body of up to 64 KiB becomes one block inside the append. Up to 16 KiB, it is hashed on the receiving thread,
//! because a thread switch (10 to 20 µs) would cost more. A larger body is split into chunks of 1 MiB, and three stages
//! run as a pipeline: receiving, the sequential digests (MD5 and the checksum), and [hashing and writing the
//! leaves](super::leaves). Every chunk counts against the node's [transfer budget](crate::transfer).

use super::cipher::Cipher;
use super::digest::{Claims, Digester, Digests};
use super::lanes::Lanes;
use super::leaf_hasher::LeafHasher;
use super::leaves::{self, Plaintext, Sink};
use super::{BodyError, ObjectError, Reservation, Verify};
use crate::ReadContext;
use crate::SizeLimit;
use crate::stores::DataUpload;
use crate::transfer::{BLOCK_BYTES, Budget, Chunk, FRAME_BYTES, Lease};
use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::future::OptionFuture;
use futures::{FutureExt, Stream, StreamExt};
use std::pin::Pin;
use stead_block::Durability;
use stead_block::unixfs::DagBuilder;
use stead_event::body::Checksum;
use stead_event::{Body, Cid, cids};
use stead_log::Draft;
use stead_log::command::INLINE_MAX;
use stead_runtime::blocking;
use tokio::sync::mpsc;

/// Bodies up to this size are hashed on the receiving thread.
const HASH_IN_PLACE: usize = 16 * 1024;

/// An incoming body. The caller pins it, which avoids an allocation.
pub(super) type Incoming<'a> = Pin<&'a mut (dyn Stream<Item = Result<Bytes, BodyError>> + Send + 'a)>;

/// The hashing threads that a service's large uploads share. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct UploadHashers {
    /// For partial and for whole chunks. Only the latter are hashed at a low priority.
    lanes: [Lanes; 2],
    leaves: LeafHasher,
}

/// A body that is blocks now, all claims about it found true. Its blocks are durable or attached.
pub(super) struct Ingested {
    pub(super) cid: Cid,
    pub(super) size: u64,
    pub(super) md5: [u8; 16],
    pub(super) checksum: Checksum,
    pub(super) attached: Attached,
    /// The stripe list, if the blocks are erasure coded.
    pub(super) stripes: Option<Cid>,
    /// Protects the blocks from GC. Hold it until the append completes.
    pub(super) pin: Option<stead_block::Pin>,
}

/// Data that must be in the same append as an object's event.
#[derive(Default)]
pub(super) struct Attached {
    /// Small blocks.
    pub blocks: Vec<(Cid, Bytes)>,
    /// Events of modules, such as the index of a typed object's links.
    pub events: Vec<Draft>,
    /// The record of blocks in an external store, which precedes the object's event, and the upload that keeps GC from
    /// deleting them.
    pub external: Option<(Body, Box<dyn DataUpload>)>,
}

/// The encryption, durability and destination of a new body.
pub(super) struct StorageOptions {
    /// Encrypts the data, if set.
    pub cipher: Option<Cipher>,
    /// The redundancy and write quorum of its blocks.
    pub durability: Durability,
    /// Takes the data blocks of a large body, in place of the nodes.
    pub external: Option<Box<dyn DataUpload>>,
}

/// Takes a body of at most `max` bytes in. The reservation grows with a body whose length was not announced.
pub(super) fn ingest<'a, 'body: 'a>(
    context: &'a ReadContext,
    hashers: &'a UploadHashers,
    mut body: Incoming<'body>,
    verify: Verify,
    max: u64,
    reservation: &'a mut Reservation,
    storage_options: StorageOptions,
) -> BoxFuture<'a, Result<Ingested, ObjectError>> {
    Box::pin(async move {
        let claims = Claims::new(verify)?;
        let limit = Limit { announced: claims.length, max };
        limit.admits(claims.length.unwrap_or(0))?;
        let announced_small = claims.length.is_none_or(|length| length <= INLINE_MAX as u64);
        let start =
            if announced_small { gather(&mut body, &limit).await? } else { Start::Large(Bytes::new()) };
        match start {
            Start::Whole(bytes) if context.store.is_pool_full(bytes.len() as u64) => Err(ObjectError::Full),
            Start::Whole(bytes) => small(bytes, claims, storage_options.cipher).await,
            Start::Large(head) => {
                if storage_options.external.is_none() && !context.make_space(claims.length.unwrap_or(0)).await
                {
                    return Err(ObjectError::Full);
                }
                large(context, hashers, (head, body), claims, limit, reservation, storage_options).await
            }
        }
    })
}

/// The size limits of a body.
struct Limit {
    announced: Option<u64>,
    max: u64,
}

impl Limit {
    /// Fails if `size` received bytes already exceed a limit.
    fn admits(&self, size: u64) -> Result<(), ObjectError> {
        if size > self.max {
            return Err(ObjectError::TooLarge { what: SizeLimit::Body, size, max: self.max });
        }
        match self.announced {
            Some(expected) if size > expected => Err(ObjectError::Length { expected, got: size }),
            _ => Ok(()),
        }
    }
}

enum Start {
    Whole(Bytes),
    Large(Bytes),
}

/// Reads until the end, or until it is too much to go inline. One frame that is the whole body is not
/// copied.
async fn gather(body: &mut Incoming<'_>, limit: &Limit) -> Result<Start, ObjectError> {
    let mut first = Bytes::new();
    let mut buffer = BytesMut::new();
    while let Some(frame) = body.next().await {
        let frame = frame?;
        let size = first.len() + buffer.len() + frame.len();
        limit.admits(size as u64)?;
        if first.is_empty() && buffer.is_empty() {
            first = frame;
        } else {
            if buffer.is_empty() {
                buffer.reserve(limit.announced.map_or(2 * size, |length| length as usize).max(size));
                buffer.extend_from_slice(&std::mem::take(&mut first));
            }
            buffer.extend_from_slice(&frame);
        }
        if size > INLINE_MAX {
            return Ok(Start::Large(whole(first, buffer)));
        }
    }
    Ok(Start::Whole(whole(first, buffer)))
}

fn whole(first: Bytes, buffer: BytesMut) -> Bytes {
    if buffer.is_empty() { first } else { buffer.freeze() }
}

async fn small(bytes: Bytes, claims: Claims, cipher: Option<Cipher>) -> Result<Ingested, ObjectError> {
    let algorithm = claims.algorithm;
    let hash = move |bytes: Bytes| {
        let sha256 = cids::sha256(&bytes);
        let digests = Digests::of_block(&bytes, sha256, algorithm);
        match cipher {
            None => (cids::from_digest(cids::RAW, sha256), bytes, digests),
            Some(cipher) => {
                let stored = encrypted(&cipher, 0, &bytes);
                (cids::raw(&stored), stored, digests)
            }
        }
    };
    let (cid, bytes, digests) =
        if bytes.len() <= HASH_IN_PLACE { hash(bytes) } else { blocking(move || hash(bytes)).await };
    let checksum = claims.check(&digests)?;
    let Digests { size, md5, .. } = digests;
    Ok(Ingested {
        cid,
        size,
        md5,
        checksum,
        attached: Attached { blocks: vec![(cid, bytes)], ..Attached::default() },
        stripes: None,
        pin: None,
    })
}

pub(super) fn encrypted(cipher: &Cipher, offset: u64, bytes: &[u8]) -> Bytes {
    let mut bytes = bytes.to_vec();
    cipher.apply(offset, &mut bytes);
    bytes.into()
}

async fn large(
    context: &ReadContext,
    hashers: &UploadHashers,
    (head, body): (Bytes, Incoming<'_>),
    claims: Claims,
    limit: Limit,
    reservation: &mut Reservation,
    storage_options: StorageOptions,
) -> Result<Ingested, ObjectError> {
    let (to_digest, digest_in) = mpsc::channel(1);
    let (to_store, store_in) = mpsc::channel(1);
    let digester = Digester::new(claims.algorithm, claims.sha256.is_some());
    let budget = context.transfers();
    let receiver =
        Receiver { body, frame: head, size: 0, limit, budget, cipher: storage_options.cipher.as_ref() };
    let sink = Sink {
        writer: context.store.writer_for(storage_options.durability),
        dag: DagBuilder::new(),
        external: storage_options.external,
    };
    let (received, digests, stored) = tokio::join!(
        receiver.run(to_store, |size| reservation.advance(size)),
        digest_stage(digester, &hashers.lanes, digest_in),
        leaves::store(budget, &hashers.leaves, storage_options.cipher.as_ref(), sink, (store_in, to_digest)),
    );
    // A storage error also stops the receiver, so report it first.
    let Sink { mut writer, dag, mut external } = stored?;
    received?;
    let checksum = claims.check(&digests)?;
    if writer.stripe_memory() > 0 {
        let _work = budget.work(writer.stripe_memory()).await;
        writer = blocking(move || writer.end_stripe().map(|()| writer)).await?;
    }
    let finished = dag.finish();
    let local = async {
        for block in finished.blocks {
            writer.write(block).await?;
        }
        writer.finish().await
    };
    let remote = OptionFuture::from(external.as_mut().map(|upload| upload.finish()));
    let (written, event) = tokio::join!(local, remote);
    let (written, event) = (written?, event.transpose()?);
    let Digests { size, md5, .. } = digests;
    Ok(Ingested {
        cid: finished.root,
        size,
        md5,
        checksum,
        attached: Attached { external: event.zip(external), ..Attached::default() },
        stripes: written.stripes,
        pin: Some(written.pin),
    })
}

/// Cuts a body into chunks.
struct Receiver<'a, 'body> {
    body: Incoming<'body>,
    /// Received, and not yet in a chunk.
    frame: Bytes,
    /// Bytes in chunks so far.
    size: u64,
    limit: Limit,
    budget: &'a Budget,
    cipher: Option<&'a Cipher>,
}

impl Receiver<'_, '_> {
    /// `reserve` gets the size so far, before a chunk is stored.
    async fn run(
        mut self,
        out: mpsc::Sender<Chunk>,
        mut reserve: impl FnMut(u64) -> Result<(), ObjectError>,
    ) -> Result<(), ObjectError> {
        let mut more = true;
        while more {
            // The slot comes first, so that a waiting upload takes no frame.
            let Ok(slot) = out.reserve().await else {
                // The store stage reports its own error.
                return Ok(());
            };
            if !self.fill().await? {
                break;
            }
            let left = self.limit.announced.map_or(u64::MAX, |length| length - self.size);
            let mut chunk = Chunk::new(self.budget, left.min(BLOCK_BYTES as u64) as usize).await?;
            while more && chunk.free() > 0 {
                more = self.push_frame(&mut chunk).await?;
            }
            // Memory is short, so the wait may be long. The rest of a frame would keep the whole network buffer.
            if chunk.is_spooled() && self.frame.len() < FRAME_BYTES {
                self.frame = Bytes::copy_from_slice(&self.frame);
            }
            reserve(self.size)?;
            slot.send(chunk);
        }
        match self.limit.announced {
            Some(expected) if expected != self.size => Err(ObjectError::Length { expected, got: self.size }),
            _ => Ok(()),
        }
    }

    /// Moves the next bytes into the chunk. Returns false at the end of the body.
    async fn push_frame(&mut self, chunk: &mut Chunk) -> Result<bool, ObjectError> {
        let (more, _turn) = match chunk.is_spooled() {
            true => self.fill_in_turn().await?,
            false => (self.fill().await?, None),
        };
        if !more {
            return Ok(false);
        }
        let mut piece = self.frame.split_to(self.frame.len().min(chunk.free()));
        // The plaintext of an encrypted object must not reach the disk.
        if let Some(cipher) = self.cipher.filter(|_| chunk.is_spooled()) {
            let (cipher, offset) = (cipher.clone(), self.size);
            piece = blocking(move || encrypted(&cipher, offset, &piece)).await;
        }
        self.size += piece.len() as u64;
        chunk.push(piece).await?;
        Ok(true)
    }

    /// Waits for a spooling turn, and then for bytes. Also returns the turn, unless the bytes were late.
    async fn fill_in_turn(&mut self) -> Result<(bool, Option<Lease>), ObjectError> {
        let turn = self.budget.spool_turn().await;
        if let Some(more) = self.fill().now_or_never() {
            return Ok((more?, Some(turn)));
        }
        // A stalled client must not keep its turn.
        drop(turn);
        Ok((self.fill().await?, None))
    }

    /// Waits until `frame` has bytes. Returns false at the end of the body.
    async fn fill(&mut self) -> Result<bool, ObjectError> {
        while self.frame.is_empty() {
            // Even an empty slice keeps its buffer allocated.
            self.frame = Bytes::new();
            let Some(frame) = self.body.next().await else {
                return Ok(false);
            };
            self.frame = frame?;
            self.limit.admits(self.size + self.frame.len() as u64)?;
        }
        Ok(true)
    }
}

async fn digest_stage(
    mut digester: Digester,
    lanes: &[Lanes; 2],
    mut chunks: mpsc::Receiver<Plaintext>,
) -> Digests {
    let body = lanes[1].body();
    while let Some((chunk, _work)) = chunks.recv().await {
        let Digester { md5, mut others } = digester;
        let beside = chunk.clone();
        let others = blocking(move || {
            others.update(&beside);
            others
        });
        let lanes = &lanes[usize::from(chunk.len() == BLOCK_BYTES)];
        let (md5, others) = tokio::join!(lanes.update(body, md5, chunk), others);
        digester = Digester { md5, others };
    }
    digester.finish()
}

#[cfg(test)]
mod tests;
