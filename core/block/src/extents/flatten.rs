//! Converts an extent tree to the UnixFS file that an upload of the same bytes would give.

use super::{Extent, Extents};
use crate::unixfs::pb::Link;
use crate::unixfs::{DagBuilder, LEAF_BYTES};
use crate::{Block, BlockError};
use bytes::Bytes;
use std::collections::hash_map::{Entry, HashMap};
use std::ops::Range;
use stead_event::Cid;

/// The largest file that is converted. It bounds the work for a tree that is mostly holes.
const MAX_BYTES: u64 = 1 << 40;

/// Passes the blocks that the UnixFS form adds to `out`, children first. Whole leaves are reused without being read.
/// Encrypted blocks are not decrypted.
pub fn flatten<E: From<BlockError>>(
    read: impl Fn(&Cid) -> Result<Bytes, BlockError>,
    root: Cid,
    size: u64,
    mut out: impl FnMut(Block) -> Result<(), E>,
) -> Result<Link, E> {
    if size > MAX_BYTES {
        return Err(BlockError::TooLarge(size).into());
    }
    let (mut extents, mut window) = (Extents::new(&read, root, size, 0..size), Vec::<Extent>::new());
    let (mut tree, mut zeros, mut total_size) = (DagBuilder::new(), None, size);
    for start in (0..size).step_by(LEAF_BYTES) {
        let range = start..size.min(start + LEAF_BYTES as u64);
        window.retain(|extent| extent.overlaps(&range));
        while window.last().is_none_or(|last| last.end() < range.end)
            && let Some(extent) = extents.next()
        {
            window.push(extent?);
        }
        let is_zeros = window.iter().all(Extent::is_hole) && range.end - start == LEAF_BYTES as u64;
        let reused = match &window[..] {
            [only] if only.is_plain(size) => only.slice().map(|slice| slice.cid()),
            _ => zeros.filter(|_| is_zeros),
        };
        let leaf = match reused {
            Some(leaf) => leaf,
            None => {
                let block = assemble(&read, &window, &range)?;
                let cid = block.cid;
                out(block)?;
                cid
            }
        };
        zeros = zeros.or(is_zeros.then_some(leaf));
        for node in tree.push(leaf, range.end - start) {
            total_size += node.bytes.len() as u64;
            out(node)?;
        }
    }
    let finished = tree.finish();
    for node in finished.blocks {
        total_size += node.bytes.len() as u64;
        out(node)?;
    }
    Ok(Link { cid: finished.root, total_size })
}

fn assemble(
    read: impl Fn(&Cid) -> Result<Bytes, BlockError>,
    extents: &[Extent],
    range: &Range<u64>,
) -> Result<Block, BlockError> {
    let (mut bytes, mut blocks) = (Vec::with_capacity(LEAF_BYTES), HashMap::new());
    for extent in extents.iter().map(|extent| extent.clip(range)) {
        let Some(cid) = extent.slice().map(|slice| slice.cid()) else {
            bytes.resize(bytes.len() + extent.len as usize, 0);
            continue;
        };
        let block = match blocks.entry(cid) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(read(&cid)?),
        };
        bytes.extend_from_slice(&extent.bytes(block)?);
    }
    Ok(Block::raw(bytes.into()))
}
