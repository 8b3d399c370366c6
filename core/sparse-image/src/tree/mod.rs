//! The content of an image as a copy-on-write tree of blocks. Methods that are not async block.
//!
//! Three levels of branches with up to 256 children each lead to leaves. A leaf maps the 256 pages of a 1 MiB region to
//! pages of raw data blocks, so a small write adds a small block instead of rewriting a large one. Pages of zeros and
//! empty subtrees are absent.

mod cache;
#[cfg(test)]
mod tests;
mod update;

use crate::overlay::{intersect, relative};
use bytes::Bytes;
use cache::Cache;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::Arc;
use stead_block::{BlockError, BlockStore, ReadGuard};
use stead_event::Cid;

/// The unit of allocation.
pub const PAGE_BYTES: usize = 4096;
const FANOUT: usize = 256;
const ROOT_LEVEL: u32 = 3;
/// The size limit of an image: 16 TiB.
pub const MAX_SIZE: u64 = span(ROOT_LEVEL);

/// The bytes that a node covers. Leaves are at level 0.
const fn span(level: u32) -> u64 {
    PAGE_BYTES as u64 * (FANOUT as u64).pow(level + 1)
}

/// A subtree and the bytes of its non-zero pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// The subtree's top block.
    pub cid: Cid,
    /// The allocated size.
    pub bytes: u64,
}

/// A DAG-CBOR block. A branch has `children`; a leaf has `blocks` and `pages`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Node {
    /// Ordered by index.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    children: Vec<(u8, Link)>,
    /// Data blocks with their number of pages.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    blocks: Vec<(Cid, u8)>,
    /// Two bytes per page: its block, counted from 1 or 0 for a hole, and its page in that block.
    #[serde(skip_serializing_if = "Bytes::is_empty")]
    pages: Bytes,
}

/// The location of a page's data.
#[derive(Clone, Copy, PartialEq)]
struct Page {
    block: (Cid, u8),
    index: u8,
}

impl Node {
    fn child(&self, index: usize) -> Option<Link> {
        let at = self.children.binary_search_by_key(&index, |(index, _)| usize::from(*index));
        at.ok().map(|at| self.children[at].1)
    }

    fn page(&self, page: usize) -> Option<Page> {
        let [block, index] = *self.pages.get(2 * page..)?.first_chunk()?;
        let block = *self.blocks.get(usize::from(block).checked_sub(1)?)?;
        Some(Page { block, index })
    }
}

/// The index and range of each child or page of a node at `level` and offset `base` that overlaps `bounds`.
fn slots(level: u32, base: u64, bounds: &Range<u64>) -> impl Iterator<Item = (usize, Range<u64>)> + use<> {
    let step = span(level) / FANOUT as u64;
    let (first, end) =
        (bounds.start.saturating_sub(base) / step, bounds.end.saturating_sub(base).div_ceil(step));
    (first..end.min(FANOUT as u64))
        .map(move |index| (index as usize, base + index * step..base + (index + 1) * step))
}

/// Reads and updates trees, with a cache.
pub struct Tree {
    store: BlockStore,
    nodes: Cache<Arc<Node>>,
    blocks: Cache<Bytes>,
}

impl Tree {
    /// With a cache of 8 MiB.
    pub fn new(store: BlockStore) -> Self {
        Self::with_cache(store, 8 << 20)
    }

    /// Nodes and data get half of the cache each.
    pub fn with_cache(store: BlockStore, bytes: usize) -> Self {
        Self { store, nodes: Cache::new(bytes / 2), blocks: Cache::new(bytes / 2) }
    }

    fn node(&self, link: Option<Link>) -> Result<Arc<Node>, BlockError> {
        let Some(Link { cid, .. }) = link else {
            return Ok(Arc::default());
        };
        self.nodes.get_or_load(cid, || {
            let bytes = self.store.read(&cid)?;
            let why = "it is not a node of an image";
            let node =
                serde_ipld_dagcbor::from_slice(&bytes).map_err(|_| BlockError::NotAFile { cid, why })?;
            // A decoded CID is about twice as large as an encoded one.
            Ok((Arc::new(node), 2 * bytes.len()))
        })
    }

    fn page(&self, Page { block: (cid, _), index }: Page) -> Result<Bytes, BlockError> {
        let load = || self.store.read(&cid).map(|bytes| (bytes.clone(), bytes.len()));
        let (block, start) = (self.blocks.get_or_load(cid, load)?, usize::from(index) * PAGE_BYTES);
        let why = "it is shorter than the image's page map";
        let page = block.get(start..start + PAGE_BYTES).ok_or(BlockError::NotAFile { cid, why })?;
        Ok(block.slice_ref(page))
    }

    /// Copies the content at `offset` into a buffer of zeros.
    pub fn read(&self, root: Option<Link>, offset: u64, buffer: &mut [u8]) -> Result<(), BlockError> {
        self.read_node(root, ROOT_LEVEL, 0, offset, buffer)
    }

    /// Like [`Self::read`] for a range within one page, but never blocks. Returns `None` if a block is not in
    /// the cache.
    pub fn read_cached(&self, root: Option<Link>, offset: u64, buffer: &mut [u8]) -> Option<()> {
        let (mut link, mut level) = (root, ROOT_LEVEL);
        while let Some(Link { cid, .. }) = link {
            let node = self.nodes.get(&cid)?;
            let index = (offset % span(level) / (span(level) / FANOUT as u64)) as usize;
            if level > 0 {
                (link, level) = (node.child(index), level - 1);
                continue;
            }
            if let Some(Page { block, index }) = node.page(index) {
                let start = usize::from(index) * PAGE_BYTES + offset as usize % PAGE_BYTES;
                buffer.copy_from_slice(self.blocks.get(&block.0)?.get(start..start + buffer.len())?);
            }
            break;
        }
        Some(())
    }

    fn read_node(
        &self,
        link: Option<Link>,
        level: u32,
        base: u64,
        offset: u64,
        buffer: &mut [u8],
    ) -> Result<(), BlockError> {
        if link.is_none() {
            return Ok(());
        }
        let (node, bounds) = (self.node(link)?, offset..offset + buffer.len() as u64);
        for (index, range) in slots(level, base, &bounds) {
            if level > 0 {
                self.read_node(node.child(index), level - 1, range.start, offset, buffer)?;
            } else if let Some(page) = node.page(index) {
                let part = intersect(&range, &bounds);
                buffer[relative(&part, offset)]
                    .copy_from_slice(&self.page(page)?[relative(&part, range.start)]);
            }
        }
        Ok(())
    }

    /// Keeps a tree readable after a checkpoint has replaced it.
    pub fn guard(&self, root: Option<Link>) -> ReadGuard {
        self.store.guard(root.map(|root| root.cid))
    }

    /// The size of the data blocks that `old` has and `new` no longer has in the same region.
    pub fn superseded_bytes(&self, old: Option<Link>, new: Option<Link>) -> Result<u64, BlockError> {
        if old.is_none() || old == new {
            return Ok(0);
        }
        let (old, new) = (self.node(old)?, self.node(new)?);
        let blocks = old.blocks.iter().filter(|block| !new.blocks.contains(block));
        let data = blocks.map(|(_, pages)| Ok(u64::from(*pages) * PAGE_BYTES as u64));
        let below =
            |(index, child): &(u8, Link)| self.superseded_bytes(Some(*child), new.child(usize::from(*index)));
        data.chain(old.children.iter().map(below)).sum()
    }

    /// The first `limit` ranges of pages from `offset` on whose content differs. Shared subtrees are skipped.
    pub fn diff(
        &self,
        roots: [Option<Link>; 2],
        offset: u64,
        limit: usize,
    ) -> Result<Vec<Range<u64>>, BlockError> {
        let mut ranges: Vec<Range<u64>> = Vec::new();
        let mut stack = vec![(roots, ROOT_LEVEL, 0)];
        while let Some(([a, b], level, base)) = stack.pop() {
            let (a, b) = (self.node(a)?, self.node(b)?);
            let slots = slots(level, base, &(offset..MAX_SIZE));
            if level > 0 {
                let children =
                    slots.map(|(index, range)| ([a.child(index), b.child(index)], level - 1, range.start));
                let changed: Vec<_> = children.filter(|([a, b], ..)| a != b).collect();
                stack.extend(changed.into_iter().rev());
                continue;
            }
            for (index, range) in slots {
                let differs = match (a.page(index), b.page(index)) {
                    // Compaction moves pages without changing them.
                    (Some(a), Some(b)) => a != b && self.page(a)? != self.page(b)?,
                    (a, b) => a != b,
                };
                let full = ranges.len() == limit;
                match ranges.last_mut() {
                    _ if !differs => {}
                    Some(last) if last.end == range.start => last.end = range.end,
                    _ if full => return Ok(ranges),
                    _ => ranges.push(range),
                }
            }
        }
        Ok(ranges)
    }
}
