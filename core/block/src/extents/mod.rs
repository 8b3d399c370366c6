//! Extent trees: files that consist of slices of raw blocks, and of holes.
//!
//! A small change adds one small block and one path of small nodes. The nodes are dag-cbor, so GC, repair and backups
//! follow their links like any others, and a file's root CID tells an extent tree from UnixFS. IPFS clients cannot read
//! such a file; [`flatten`] converts it.

mod build;
mod flatten;
mod node;
mod read;
#[cfg(test)]
mod tests;

pub use build::build;
pub use flatten::flatten;
pub use node::{file_size, is_node};
pub use read::{Extents, expand};

use crate::BlockError;
use crate::unixfs::LEAF_BYTES;
use bytes::Bytes;
use std::ops::Range;
use stead_event::{Cid, cids};

/// Whether the root of a file is an extent node.
pub fn is_tree(root: &Cid) -> bool {
    root.codec() == cids::DAG_CBOR
}

/// The salt of an encrypted block's key stream, and the offset of the block's first byte in that stream.
pub type KeyStream = ([u8; 16], u64);

/// A range of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// Its offset in the file.
    pub start: u64,
    /// Its length in bytes.
    pub len: u64,
    target: Target,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    Hole,
    Data(Slice),
    Node { digest: [u8; 32], is_plain: bool },
}

/// The part of a raw block that an extent holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slice {
    digest: [u8; 32],
    /// The size of the whole block.
    pub size: u32,
    /// The block's bytes before the extent.
    pub skip: u32,
    /// Set if the block is encrypted.
    pub key: Option<KeyStream>,
}

impl Slice {
    /// The block.
    pub fn cid(&self) -> Cid {
        cids::from_digest(cids::RAW, self.digest)
    }
}

fn invalid(cid: Cid, why: &'static str) -> BlockError {
    BlockError::NotAFile { cid, why }
}

fn digest(cid: &Cid) -> Result<[u8; 32], BlockError> {
    cids::digest(cid).ok_or(BlockError::Unsupported(*cid))
}

impl Extent {
    /// Zeros that take no space.
    pub fn hole(range: Range<u64>) -> Self {
        Self { start: range.start, len: range.end - range.start, target: Target::Hole }
    }

    /// A whole raw block.
    pub fn block(start: u64, cid: &Cid, len: u64) -> Result<Self, BlockError> {
        let slice = Slice {
            digest: digest(cid)?,
            size: u32::try_from(len).map_err(|_| BlockError::TooLarge(len))?,
            skip: 0,
            key: None,
        };
        Ok(Self { start, len, target: Target::Data(slice) })
    }

    /// A whole extent tree.
    pub fn tree(root: &Cid, len: u64) -> Result<Self, BlockError> {
        let target = Target::Node { digest: digest(root)?, is_plain: false };
        Ok(Self { start: 0, len, target })
    }

    /// Sets the key stream of the extent's block.
    pub fn with_key(mut self, key: Option<KeyStream>) -> Self {
        if let Target::Data(slice) = &mut self.target {
            slice.key = key;
        }
        self
    }

    /// The same slice of another block of the same size.
    pub fn with_block(mut self, cid: &Cid) -> Result<Self, BlockError> {
        if let Target::Data(slice) = &mut self.target {
            slice.digest = digest(cid)?;
        }
        Ok(self)
    }

    /// The offset after its last byte.
    pub fn end(&self) -> u64 {
        self.start + self.len
    }

    /// Whether it is a hole.
    pub fn is_hole(&self) -> bool {
        self.target == Target::Hole
    }

    /// Its data, unless it is a hole or a subtree.
    pub fn slice(&self) -> Option<&Slice> {
        match &self.target {
            Target::Data(slice) => Some(slice),
            _ => None,
        }
    }

    /// The node, if it is a subtree.
    pub fn node(&self) -> Option<Cid> {
        match self.target {
            Target::Node { digest, .. } => Some(cids::from_digest(cids::DAG_CBOR, digest)),
            _ => None,
        }
    }

    /// Whether it consists of the unencrypted leaves that the UnixFS form of a file of this size has.
    pub fn is_plain(&self, file_size: u64) -> bool {
        const LEAF: u64 = LEAF_BYTES as u64;
        match self.target {
            Target::Hole => false,
            Target::Node { is_plain, .. } => is_plain,
            Target::Data(slice) => {
                slice.key.is_none()
                    && self.len == u64::from(slice.size)
                    && self.start.is_multiple_of(LEAF)
                    && self.len == LEAF.min(file_size - self.start)
            }
        }
    }

    /// Whether it shares a byte with a range.
    pub fn overlaps(&self, range: &Range<u64>) -> bool {
        self.start.max(range.start) < self.end().min(range.end)
    }

    /// Its part of a range that it overlaps. A subtree cannot be cut, and stays whole.
    pub fn clip(mut self, range: &Range<u64>) -> Self {
        let (start, end) = (self.start.max(range.start), self.end().min(range.end));
        match &mut self.target {
            Target::Node { .. } => return self,
            Target::Data(slice) => slice.skip += (start - self.start) as u32,
            Target::Hole => {}
        }
        (self.start, self.len) = (start, end - start);
        self
    }

    /// Cuts its stored bytes out of its block.
    pub fn bytes(&self, block: &Bytes) -> Result<Bytes, BlockError> {
        match self.slice() {
            Some(slice) if block.len() == slice.size as usize => {
                Ok(block.slice(slice.skip as usize..slice.skip as usize + self.len as usize))
            }
            _ => Err(invalid(cids::raw(block), "its size differs from that of its extent")),
        }
    }

    /// Absorbs the next extent if both are holes, or adjacent slices of one block.
    pub fn merge(&mut self, next: &Self) -> bool {
        let continues = match (self.target, next.target) {
            (Target::Hole, Target::Hole) => true,
            (Target::Data(own), Target::Data(other)) => {
                let skip = own.skip + self.len as u32;
                other == Slice { skip, ..own }
            }
            _ => false,
        };
        if continues {
            self.len += next.len;
        }
        continues
    }
}
