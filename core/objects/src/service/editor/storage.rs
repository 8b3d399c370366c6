//! Stores the new blocks of an edit, and protects its blocks from GC.

use crate::service::{ObjectError, Objects, Redundancy};
use bytes::Bytes;
use std::collections::HashSet;
use stead_block::{Block, BlockStore, BlockWriter, Pin, stripe};
use stead_event::{Cid, cids};
use stead_log::command::INLINE_MAX;
use stead_runtime::blocking;
use stead_view::ObjectRecord;

/// Limits on the blocks that are sent with the event, which saves them their own sync and replication.
const MAX_INLINE_BYTES: usize = 2 * INLINE_MAX;
const MAX_INLINE_BLOCKS: usize = 128;

pub struct Storage {
    pub objects: Objects,
    bucket: String,
    /// Inner nodes that need not be written again.
    pub known: HashSet<Cid>,
    /// The stripe list of the original. Its leaves may have no other redundancy.
    pub stripes: Option<Cid>,
    /// Blocks to send with the event. It is empty while there is a writer, so no stored node links to one of them.
    pub inline: Vec<(Cid, Bytes)>,
    may_inline: bool,
    writer: Option<BlockWriter>,
    pins: Vec<Pin>,
}

impl Storage {
    pub fn new(objects: &Objects, bucket: &str) -> Self {
        Self {
            objects: objects.clone(),
            bucket: bucket.to_owned(),
            known: HashSet::new(),
            stripes: None,
            inline: Vec::new(),
            may_inline: false,
            writer: None,
            pins: Vec::new(),
        }
    }

    /// Holds small blocks back for the event, unless a type check has to read them before the commit.
    pub fn allow_inline(&mut self) -> Result<(), ObjectError> {
        self.may_inline = self.objects.binding(&self.bucket)?.is_none();
        Ok(())
    }

    pub fn store(&self) -> &BlockStore {
        &self.objects.context().store
    }

    pub fn pin(&mut self, root: Cid) {
        self.pins.push(self.store().pin(&[root]));
    }

    pub fn keep_parity_of(&mut self, current: &ObjectRecord) {
        if let Some(list) = current.stripes
            && self.stripes.replace(list) != Some(list)
        {
            self.pin(list);
        }
    }

    pub fn inline_bytes(&self) -> usize {
        self.inline.iter().map(|(_, bytes)| bytes.len()).sum()
    }

    /// Writes replicas. Erasure coding and moves to external stores follow in the background.
    pub async fn put(&mut self, block: Block) -> Result<(), ObjectError> {
        let fits = block.bytes.len() <= INLINE_MAX
            && self.inline.len() < MAX_INLINE_BLOCKS
            && self.inline_bytes() + block.bytes.len() <= MAX_INLINE_BYTES;
        let writer = match &mut self.writer {
            Some(writer) => writer,
            None if self.may_inline && fits => {
                self.inline.push((block.cid, block.bytes));
                return Ok(());
            }
            None => {
                let mut durability = self.objects.durability_for(&self.bucket, None)?;
                durability.redundancy = durability.redundancy.map(|keep| Redundancy::Replicas(keep.copies()));
                self.writer.insert(self.objects.context().store.writer_for(durability))
            }
        };
        for (cid, bytes) in std::mem::take(&mut self.inline) {
            writer.write(Block { cid, bytes }).await?;
        }
        Ok(writer.write(block).await?)
    }

    pub async fn put_nodes(&mut self, nodes: Vec<Block>) -> Result<(), ObjectError> {
        for node in nodes {
            if self.known.insert(node.cid) {
                self.put(node).await?;
            }
        }
        Ok(())
    }

    /// Lists the original's stripes that still contain one of the `used` blocks. New blocks are replicated instead.
    pub async fn stripe_list(&mut self, used: HashSet<[u8; 32]>) -> Result<Option<Cid>, ObjectError> {
        let Some(list) = self.stripes else { return Ok(None) };
        let store = self.store().clone();
        let blocks = blocking(move || {
            let (mut kept, mut scheme) = (Vec::new(), None);
            stripe::each(list, &mut |cid| store.read(cid), &mut |cid, stripe| {
                let mut digests = stripe.data.iter().filter_map(|(leaf, _)| cids::digest(leaf));
                kept.extend(digests.any(|digest| used.contains(&digest)).then_some(cid));
                scheme = Some(stripe.scheme);
            })?;
            scheme.map_or(Ok(Vec::new()), |scheme| stripe::list(scheme, kept))
        })
        .await?;
        let root = blocks.last().map(|block| block.cid);
        if root != Some(list) {
            self.put_nodes(blocks).await?;
        }
        Ok(root)
    }

    /// Waits until the written blocks are durable.
    pub async fn sync(&mut self) -> Result<(), ObjectError> {
        if let Some(writer) = self.writer.take() {
            self.pins.push(writer.finish().await?.pin);
        }
        Ok(())
    }
}
