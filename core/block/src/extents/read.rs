//! Walks from a root to extents. No entry is empty and the depth is limited, so each result takes bounded work.

use super::{Extent, invalid, is_tree};
use crate::BlockError;
use crate::unixfs::Leaves;
use bytes::Bytes;
use std::ops::Range;
use stead_event::Cid;

/// A file of 1 TiB needs at most 14 levels.
const MAX_DEPTH: usize = 32;

/// The slices and holes in a range of a file, in order and clipped to the range. Reads only inner nodes, and ends after an
/// error.
pub struct Extents<R>(Source<R>);

enum Source<R> {
    UnixFs(Leaves<R>),
    Tree(Walk<R>),
    Failed(Option<BlockError>),
}

/// Replaces the subtrees that overlap a range with their entries.
struct Walk<R> {
    read: R,
    range: Range<u64>,
    /// With their depths; the next one is last.
    ahead: Vec<(Extent, usize)>,
}

impl<R: FnMut(&Cid) -> Result<Bytes, BlockError>> Extents<R> {
    /// Reads a file of `size` bytes, which may be an extent tree or UnixFS.
    pub fn new(read: R, root: Cid, size: u64, range: Range<u64>) -> Self {
        if !is_tree(&root) {
            return Self(Source::UnixFs(Leaves::new(read, root, size, Some(range))));
        }
        match Extent::tree(&root, size) {
            Ok(tree) => Self::below(read, vec![tree], range),
            Err(error) => Self(Source::Failed(Some(error))),
        }
    }

    /// Reads a list of extents that may contain subtrees.
    pub fn below(read: R, extents: Vec<Extent>, range: Range<u64>) -> Self {
        Self(Source::Tree(Walk::new(read, extents, range)))
    }
}

impl<R: FnMut(&Cid) -> Result<Bytes, BlockError>> Iterator for Extents<R> {
    type Item = Result<Extent, BlockError>;

    fn next(&mut self) -> Option<Self::Item> {
        match &mut self.0 {
            Source::Failed(error) => error.take().map(Err),
            Source::UnixFs(leaves) => Some(leaves.next()?.and_then(|leaf| {
                let range = leaf.offset + leaf.slice.start..leaf.offset + leaf.slice.end;
                Ok(Extent::block(leaf.offset, &leaf.cid, leaf.size)?.clip(&range))
            })),
            Source::Tree(walk) => loop {
                match walk.next()? {
                    Ok(extent) if extent.start >= walk.range.end => return None,
                    Ok(extent) if !extent.overlaps(&walk.range) => {}
                    next => return Some(next.map(|extent| extent.clip(&walk.range))),
                }
            },
        }
    }
}

/// Opens the subtrees that overlap a range. The result covers the same bytes as `extents`.
pub fn expand(
    read: impl FnMut(&Cid) -> Result<Bytes, BlockError>,
    extents: Vec<Extent>,
    range: Range<u64>,
) -> Result<Vec<Extent>, BlockError> {
    Walk::new(read, extents, range).collect()
}

impl<R: FnMut(&Cid) -> Result<Bytes, BlockError>> Walk<R> {
    fn new(read: R, extents: Vec<Extent>, range: Range<u64>) -> Self {
        let ahead = extents.into_iter().rev().map(|extent| (extent, 0)).collect();
        Self { read, range, ahead }
    }

    fn open(&mut self, extent: &Extent, node: Cid, depth: usize) -> Result<(), BlockError> {
        if depth >= MAX_DEPTH {
            return Err(invalid(node, "the tree is too deep"));
        }
        let children = extent.children(&(self.read)(&node)?)?;
        self.ahead.extend(children.into_iter().rev().map(|child| (child, depth + 1)));
        Ok(())
    }
}

impl<R: FnMut(&Cid) -> Result<Bytes, BlockError>> Iterator for Walk<R> {
    type Item = Result<Extent, BlockError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let (extent, depth) = self.ahead.pop()?;
            let Some(node) = extent.node().filter(|_| extent.overlaps(&self.range)) else {
                return Some(Ok(extent));
            };
            if let Err(error) = self.open(&extent, node, depth) {
                self.ahead.clear();
                return Some(Err(error));
            }
        }
    }
}
