//! Builds the nodes over a file's extents.
//!
//! Each node covers an aligned cell of 1 MiB times a power of eight. A change therefore leaves the nodes of all
//! other cells as they are.

use super::{Extent, Target, invalid, node};
use crate::unixfs::LEAF_BYTES;
use crate::{Block, BlockError};
use stead_event::Cid;

const FAN_OUT: u64 = 8;
/// A cell of at most 1 MiB is divided only if it has more extents.
const MAX_EXTENTS: usize = 12;

/// Returns the root, and the new nodes with children before their parents.
///
/// The extents must be adjacent and start at offset 0. A subtree among them must keep its place in the file, and must be
/// [expanded](super::expand) if it held the last byte of a file that has grown.
pub fn build(extents: impl IntoIterator<Item = Extent>) -> Result<(Cid, Vec<Block>), BlockError> {
    let mut merged: Vec<Extent> = extents.into_iter().collect();
    merged.dedup_by(|next, previous| previous.merge(next));
    let mut builder = Builder { size: merged.last().map_or(0, Extent::end), nodes: Vec::new() };
    let mut span = LEAF_BYTES as u64;
    while span < builder.size {
        span = span.checked_mul(FAN_OUT).ok_or(BlockError::TooLarge(builder.size))?;
    }
    let top = builder.cell(&merged, 0, span)?;
    let root = top.node().unwrap_or_else(|| builder.store(&[top]));
    Ok((root, builder.nodes))
}

struct Builder {
    size: u64,
    nodes: Vec<Block>,
}

impl Builder {
    /// One extent that stands for a cell.
    fn cell(&mut self, all: &[Extent], start: u64, span: u64) -> Result<Extent, BlockError> {
        let range = start..self.size.min(start + span);
        let all = &all[all.partition_point(|extent| extent.end() <= start)..];
        let inside = &all[..all.partition_point(|extent| extent.start < range.end)];
        let is_small = span <= LEAF_BYTES as u64 && inside.len() <= MAX_EXTENTS;
        let children: Vec<_> = match is_small || inside.len() == 1 {
            true => inside.iter().map(|extent| extent.clip(&range)).collect(),
            false => {
                let span = span / FAN_OUT;
                let starts = range.clone().step_by(span as usize);
                starts.map(|start| self.cell(inside, start, span)).collect::<Result<_, _>>()?
            }
        };
        let len = range.end - start;
        if children.iter().map(|child| child.len).sum::<u64>() != len {
            let node = children.iter().find_map(Extent::node).unwrap_or_default();
            return Err(invalid(node, "its extents are not aligned"));
        }
        if let [only] = children[..] {
            return Ok(only);
        }
        let target = Target::Node {
            digest: super::digest(&self.store(&children))?,
            is_plain: children.iter().all(|child| child.is_plain(self.size)),
        };
        Ok(Extent { start, len, target })
    }

    fn store(&mut self, children: &[Extent]) -> Cid {
        let block = node::encode(children);
        let cid = block.cid;
        self.nodes.push(block);
        cid
    }
}
