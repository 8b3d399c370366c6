//! Merges an overlay into a tree.

use super::{FANOUT, Link, MAX_SIZE, Node, PAGE_BYTES, Page, ROOT_LEVEL, Tree, slots, span};
use crate::overlay::{Overlay, relative};
use bytes::Bytes;
use std::sync::Arc;
use stead_block::{BlockWriter, Written};
use stead_runtime::Threads;

use stead_block::{Block, BlockError};
use stead_event::cids;

/// A read fetches a whole block, so blocks are smaller than a region.
const BLOCK_PAGES: usize = 64;
/// A region with more blocks is compacted.
const MAX_BLOCKS: usize = 64;
/// A region is also compacted if its blocks hold more than this percentage of its live pages. Regions use the limits in
/// turn, so that evenly spread writes do not compact all of them in one checkpoint.
const MAX_SPACE_PERCENT: [usize; 7] = [200, 190, 180, 170, 160, 150, 140];

type Sink<'a> = dyn FnMut(Block) -> Result<(), BlockError> + 'a;

#[derive(Clone)]
enum Content {
    Zero,
    Stored(Page),
    New(Bytes),
}

/// Limits the CPU and disk time that all checkpoints and imports take from other work. Waiters are served in order.
static MERGERS: Threads = Threads::new(2);

impl Tree {
    /// Stores `overlay` on top of `root`. Hold the result until the commit, because it pins the new blocks.
    pub async fn store(
        self: Arc<Self>,
        root: Option<Link>,
        overlay: Overlay,
    ) -> Result<(Option<Link>, Written), BlockError> {
        let writer = self.store.writer();
        let (root, writer) = self.merge(root, overlay, writer).await?;
        Ok((root, writer.finish().await?))
    }

    /// Like [`Self::store`], but [may use disk reserves](BlockWriter::use_reserve).
    pub async fn checkpoint(
        self: Arc<Self>,
        root: Option<Link>,
        overlay: Overlay,
    ) -> Result<(Option<Link>, Written), BlockError> {
        let mut writer = self.store.writer();
        writer.use_reserve();
        let (root, writer) = self.merge(root, overlay, writer).await?;
        Ok((root, writer.finish().await?))
    }

    /// Like [`Self::store`], but the new blocks are durable only once the writer finishes.
    pub async fn merge(
        self: Arc<Self>,
        root: Option<Link>,
        overlay: Overlay,
        mut writer: BlockWriter,
    ) -> Result<(Option<Link>, BlockWriter), BlockError> {
        let runtime = tokio::runtime::Handle::current();
        let merge = move || {
            let root = self.update(root, &overlay, &mut |block| {
                writer.write_blocking(&block)?;
                runtime.block_on(writer.wait_for_replication())
            })?;
            Ok((root, writer))
        };
        MERGERS.run(merge).await
    }

    /// Returns the new root. Passes each new block to `sink`, children first.
    pub fn update(
        &self,
        root: Option<Link>,
        overlay: &Overlay,
        sink: &mut Sink<'_>,
    ) -> Result<Option<Link>, BlockError> {
        self.update_node(root, ROOT_LEVEL, 0, overlay, sink)
    }

    fn update_node(
        &self,
        link: Option<Link>,
        level: u32,
        base: u64,
        overlay: &Overlay,
        sink: &mut Sink<'_>,
    ) -> Result<Option<Link>, BlockError> {
        let range = base..base + span(level);
        match overlay.within(range.clone()).next() {
            None => return Ok(link),
            Some(extent) if extent.data.is_none() && extent.range == range => return Ok(None),
            Some(_) => {}
        }
        let (old, mut node, mut bytes) = (self.node(link)?, Node::default(), 0);
        if level == 0 {
            let mut pages = self.apply(&old, base, overlay)?;
            self.compact((base / span(0)) as usize, &mut pages)?;
            bytes = (pages.iter().filter(|page| !matches!(page, Content::Zero)).count() * PAGE_BYTES) as u64;
            node = leaf(pages, sink)?;
        } else {
            for (index, range) in slots(level, base, &(0..MAX_SIZE)) {
                if let Some(child) =
                    self.update_node(old.child(index), level - 1, range.start, overlay, sink)?
                {
                    bytes += child.bytes;
                    node.children.push((index as u8, child));
                }
            }
        }
        if bytes == 0 {
            return Ok(None);
        }
        let encoded = serde_ipld_dagcbor::to_vec(&node).expect("links, numbers and bytes encode");
        let cid = cids::dag_cbor(&encoded);
        sink(Block { cid, bytes: encoded.into() })?;
        Ok(Some(Link { cid, bytes }))
    }

    /// The pages of a region after the overlay's changes.
    fn apply(&self, old: &Node, base: u64, overlay: &Overlay) -> Result<Vec<Content>, BlockError> {
        let mut pages: Vec<_> =
            (0..FANOUT).map(|index| old.page(index).map_or(Content::Zero, Content::Stored)).collect();
        for extent in overlay.within(base..base + span(0)) {
            for (index, range) in slots(0, base, &extent.range) {
                let part = extent.clip(&range);
                let data = if part.range == range {
                    part.data
                } else {
                    let mut page = match &pages[index] {
                        Content::Zero => vec![0; PAGE_BYTES],
                        Content::Stored(page) => self.page(*page)?.to_vec(),
                        Content::New(data) => data.to_vec(),
                    };
                    let target = &mut page[relative(&part.range, range.start)];
                    match part.data {
                        Some(data) => target.copy_from_slice(&data),
                        None => target.fill(0),
                    }
                    Some(page.into())
                };
                pages[index] =
                    data.filter(|data| data[..] != [0; PAGE_BYTES]).map_or(Content::Zero, Content::New);
            }
        }
        Ok(pages)
    }

    /// Loads all pages for rewriting if the region is fragmented or its blocks hold too much garbage.
    fn compact(&self, region: usize, pages: &mut [Content]) -> Result<(), BlockError> {
        let (mut blocks, mut live) = (Vec::new(), 0);
        for content in pages.iter() {
            if let Content::Stored(page) = content {
                live += 1;
                if !blocks.contains(&page.block) {
                    blocks.push(page.block);
                }
            }
        }
        let stored: usize = blocks.iter().map(|(_, pages)| usize::from(*pages)).sum();
        let is_wasteful = stored * 100 > MAX_SPACE_PERCENT[region % MAX_SPACE_PERCENT.len()] * live;
        // On a full disk, the copies would take the space that the changes need.
        if blocks.len() >= MAX_BLOCKS || is_wasteful && self.store.has_space_for((live * PAGE_BYTES) as u64) {
            for content in pages {
                if let Content::Stored(page) = content {
                    *content = Content::New(self.page(*page)?);
                }
            }
        }
        Ok(())
    }
}

/// Packs the new pages into blocks, and maps all pages.
fn leaf(mut pages: Vec<Content>, sink: &mut Sink<'_>) -> Result<Node, BlockError> {
    let new = pages.iter().enumerate().filter_map(|(at, content)| match content {
        Content::New(data) => Some((at, data.clone())),
        _ => None,
    });
    for group in new.collect::<Vec<_>>().chunks(BLOCK_PAGES) {
        let data: Vec<&[u8]> = group.iter().map(|(_, data)| &data[..]).collect();
        let raw = Block::raw(data.concat().into());
        let block = (raw.cid, group.len() as u8);
        sink(raw)?;
        for (index, (at, _)) in (0..).zip(group) {
            pages[*at] = Content::Stored(Page { block, index });
        }
    }
    let (mut node, mut map) = (Node::default(), Vec::with_capacity(2 * FANOUT));
    for content in pages {
        let Content::Stored(Page { block, index }) = content else {
            map.extend([0, 0]);
            continue;
        };
        let at = node.blocks.iter().rposition(|known| *known == block).unwrap_or_else(|| {
            node.blocks.push(block);
            node.blocks.len() - 1
        });
        map.extend([at as u8 + 1, index]);
    }
    node.pages = map.into();
    Ok(node)
}
