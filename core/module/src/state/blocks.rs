//! Stores the blocks of a transaction, protects them from GC until it commits, and reads them back.

use super::{State, StateError, Transaction};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt};
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::ops::Range;
use stead_block::unixfs::{DagBuilder, LEAF_BYTES, Leaf, Leaves};
use stead_block::{Block, BlockError, BlockWriter, ipld};
use stead_event::{Cid, Position, cids};
use stead_log::command::INLINE_MAX;
use stead_runtime::{Buffers, blocking};
use tokio::io::{AsyncRead, AsyncReadExt};

/// Blocks that one transaction may send inside its Raft entry. Their total size is at most [`INLINE_MAX`].
const MAX_INLINE_BLOCKS: usize = 64;
/// Leaf buffers that one blob reuses. A new buffer costs a page fault for every 4 KiB.
const IDLE_BUFFERS: usize = 4;

/// A byte string of any size, stored as a UnixFS file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blob {
    /// The root block.
    pub cid: Cid,
    /// The length in bytes.
    pub size: u64,
}

/// The blocks of one transaction.
#[derive(Default)]
pub(super) struct Staged {
    pub inline: Vec<(Cid, Bytes)>,
    /// Replicates and pins all other blocks.
    pub writer: Option<BlockWriter>,
    /// Set while a write runs. If it fails or is cancelled, earlier blocks may be unreplicated or unpinned.
    pub interrupted: bool,
    /// Blocks that GC cannot free before the commit.
    protected: HashSet<Cid>,
}

impl Staged {
    pub fn require_protected(&self, links: &[Cid]) -> Result<(), StateError> {
        match links.iter().find(|cid| !self.protected.contains(cid)) {
            Some(cid) => Err(StateError::Invalid(format!(
                "block {cid} was neither stored nor reused in this transaction"
            ))),
            None => Ok(()),
        }
    }
}

impl Transaction {
    /// Sends the following blocks only to their replicas. Otherwise small ones travel with the event, which saves a sync
    /// but passes them through the write-ahead logs of witnesses, encrypted.
    pub fn keep_blocks_off_witnesses(&mut self) {
        let store = &self.state.host.context().store;
        self.blocks.writer.get_or_insert_with(|| store.writer());
    }

    /// Lets the following blocks [use disk reserves](BlockWriter::use_reserve), and keeps them off witnesses.
    pub fn use_reserve(&mut self) {
        self.keep_blocks_off_witnesses();
        self.blocks.writer.iter_mut().for_each(BlockWriter::use_reserve);
    }

    /// Stores content of any size, reading 1 MiB at a time.
    pub async fn put_blob(&mut self, mut content: impl AsyncRead + Unpin) -> Result<Blob, StateError> {
        let (mut tree, buffers) = (DagBuilder::new(), Buffers::new(IDLE_BUFFERS));
        loop {
            let mut bytes = buffers.take();
            if self.blocks.writer.is_some() {
                bytes.reserve_exact(LEAF_BYTES);
            }
            let read = (&mut content).take(LEAF_BYTES as u64).read_to_end(&mut bytes).await;
            let size = read.map_err(|error| BlockError::io("read the content", error))?;
            if size == 0 {
                break;
            }
            let leaf = blocking(move || Block::raw(bytes.share())).await;
            let parents = tree.push(leaf.cid, size as u64);
            for block in [leaf].into_iter().chain(parents) {
                self.stage(block).await?;
            }
        }
        let finished = tree.finish();
        for block in finished.blocks {
            self.stage(block).await?;
        }
        Ok(Blob { cid: finished.root, size: finished.size })
    }

    /// Stores one block of up to 2 MiB, for a module that builds its own trees. Store or reuse its children first.
    pub async fn put_block(&mut self, block: Block) -> Result<(), StateError> {
        let codecs = [cids::RAW, cids::DAG_PB, cids::DAG_CBOR, cids::DAG_JSON];
        if cids::digest(&block.cid).is_none() || !codecs.contains(&block.cid.codec()) {
            return Err(StateError::invalid(
                "a block needs a SHA-256 CID and the codec raw, dag-pb, dag-cbor or dag-json",
            ));
        }
        ipld::check(&block.cid, &block.bytes)?;
        self.blocks.require_protected(&ipld::links(&block.cid, &block.bytes)?)?;
        self.stage(block).await
    }

    /// Allows links to existing blocks, which the rows of `subject` must reach at `revision`. The commit fails if the
    /// subject has changed, because GC may then have freed the blocks. This is safe only if no event of another subject
    /// can remove those rows.
    pub fn reuse(&mut self, subject: &str, revision: Position, blocks: impl IntoIterator<Item = Cid>) {
        self.expect(subject, revision);
        self.blocks.protected.extend(blocks);
    }

    /// Allows links to blocks that the caller keeps pinned until the commit.
    pub fn link_pinned(&mut self, blocks: impl IntoIterator<Item = Cid>) {
        self.blocks.protected.extend(blocks);
    }

    fn stage(&mut self, block: Block) -> BoxFuture<'_, Result<(), StateError>> {
        Box::pin(async move {
            let (staged, cid) = (&mut self.blocks, block.cid);
            let inline_bytes: usize = staged.inline.iter().map(|(_, bytes)| bytes.len()).sum();
            let fits =
                inline_bytes + block.bytes.len() <= INLINE_MAX && staged.inline.len() < MAX_INLINE_BLOCKS;
            if fits && staged.writer.is_none() {
                staged.inline.push((cid, block.bytes));
            } else {
                let interrupted = std::mem::replace(&mut staged.interrupted, true);
                let store = &self.state.host.context().store;
                let writer = staged.writer.get_or_insert_with(|| store.writer());
                // GC follows the links of pinned blocks, so children must reach the store before their parents.
                for (cid, bytes) in std::mem::take(&mut staged.inline) {
                    writer.write(Block { cid, bytes }).await?;
                }
                writer.write(block).await?;
                staged.interrupted = interrupted;
            }
            staged.protected.insert(cid);
            Ok(())
        })
    }
}

impl State {
    /// Reads a block from any member. Fails if its row was removed in the meantime and GC has freed it.
    pub async fn read_block(&self, cid: Cid) -> Result<Bytes, StateError> {
        let store = &self.host.context().store;
        let local = store.clone();
        let local = blocking(move || local.read_local(&cid)).await;
        Ok(store.or_fetch(&cid, local).await?)
    }

    /// Streams a blob, or the part of it within `range`, reading one block ahead.
    pub async fn stream_blob(
        &self,
        blob: Blob,
        range: Option<Range<u64>>,
    ) -> Result<BoxStream<'static, Result<Bytes, StateError>>, StateError> {
        self.stream_blob_boxed(blob, range).await
    }

    fn stream_blob_boxed(
        &self,
        blob: Blob,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'_, Result<BoxStream<'static, Result<Bytes, StateError>>, StateError>> {
        Box::pin(async move {
            let store = self.host.context().store.clone();
            let list = move || Leaves::new(|cid: &Cid| store.read(cid), blob.cid, blob.size, range).collect();
            let (leaves, state): (Result<Vec<_>, _>, _) = (blocking(list).await, self.clone());
            let read = move |leaf: Leaf| {
                let state = state.clone();
                async move {
                    let bytes = state.read_block(leaf.cid).await?;
                    let part = bytes.get(leaf.slice.start as usize..leaf.slice.end as usize);
                    Ok(bytes.slice_ref(
                        part.ok_or_else(|| StateError::invalid("the blob is shorter than its size"))?,
                    ))
                }
            };
            Ok(stream::iter(leaves?).map(read).buffered(2).boxed())
        })
    }

    /// Reads a blob, or the part of it within `range`, into memory.
    pub async fn read_blob(&self, blob: Blob, range: Option<Range<u64>>) -> Result<Vec<u8>, StateError> {
        let (mut parts, mut content) = (self.stream_blob(blob, range).await?, Vec::new());
        while let Some(part) = parts.next().await {
            content.extend_from_slice(&part?);
        }
        Ok(content)
    }
}
