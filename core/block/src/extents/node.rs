//! The stored form of a node: the dag-cbor map `{"extents": [ENTRY, …]}`. Its entries are adjacent, and have these forms:
//!
//! ```text
//! [length]                                         a hole
//! [length, node, is plain]                         a subtree
//! [length, block, block size, skip]                a slice of a raw block
//! [length, block, block size, skip, salt, offset]  a slice of an encrypted block
//! ```

use super::{Extent, Slice, Target, invalid, is_tree};
use crate::{Block, BlockError, MAX_BLOCK_BYTES, ipld};
use ipld_core::ipld::Ipld;
use stead_event::{Cid, cids};

const FIELD: &str = "extents";
/// A map whose only key is [`FIELD`].
const PREFIX: &[u8] = b"\xa1\x67extents";
/// Several times the size of the largest node that is written.
const MAX_NODE_BYTES: usize = 8 << 10;

/// Whether a block looks like an extent node.
pub fn is_node(cid: &Cid, bytes: &[u8]) -> bool {
    is_tree(cid) && bytes.starts_with(PREFIX)
}

pub(super) fn encode(extents: &[Extent]) -> Block {
    let entry = |extent: &Extent| {
        let mut fields = vec![Ipld::from(extent.len)];
        match extent.target {
            Target::Hole => {}
            Target::Node { digest, is_plain } => {
                fields.extend([Ipld::Link(cids::from_digest(cids::DAG_CBOR, digest)), is_plain.into()]);
            }
            Target::Data(slice) => {
                fields.extend([Ipld::Link(slice.cid()), slice.size.into(), slice.skip.into()]);
                if let Some((salt, offset)) = slice.key {
                    fields.extend([Ipld::Bytes(salt.into()), offset.into()]);
                }
            }
        }
        Ipld::List(fields)
    };
    let node = Ipld::Map([(FIELD.to_owned(), Ipld::List(extents.iter().map(entry).collect()))].into());
    let bytes = ipld::encode(cids::DAG_CBOR, &node).expect("integers, bytes and links always encode");
    Block { cid: cids::dag_cbor(&bytes), bytes }
}

impl Extent {
    /// The entries of a subtree, from the bytes of its [node](Self::node). None is empty, and together they cover it.
    pub fn children(&self, bytes: &[u8]) -> Result<Vec<Self>, BlockError> {
        let cid = self.node().unwrap_or_default();
        let covers = |children: &Vec<Self>| children.last().is_some_and(|last| last.end() == self.end());
        decode(self.start, &cid, bytes)
            .filter(covers)
            .ok_or_else(|| invalid(cid, "it is not a valid extent node"))
    }
}

/// The size of the file whose root this is, if it is a valid extent node.
pub fn file_size(cid: &Cid, bytes: &[u8]) -> Option<u64> {
    decode(0, cid, bytes)?.last().map(Extent::end)
}

fn decode(mut start: u64, cid: &Cid, bytes: &[u8]) -> Option<Vec<Extent>> {
    if !is_node(cid, bytes) || bytes.len() > MAX_NODE_BYTES {
        return None;
    }
    let Ipld::Map(node) = ipld::data(cid, bytes).ok()? else {
        return None;
    };
    let Ipld::List(entries) = node.get(FIELD)? else {
        return None;
    };
    let mut children = Vec::with_capacity(entries.len());
    for entry in entries {
        let Ipld::List(fields) = entry else { return None };
        let (len, fields) = fields.split_first()?;
        let len = number(len).filter(|len| *len > 0)?;
        let target = target(len, fields)?;
        children.push(Extent { start, len, target });
        start = start.checked_add(len)?;
    }
    Some(children)
}

fn target(len: u64, fields: &[Ipld]) -> Option<Target> {
    match fields {
        [] => Some(Target::Hole),
        [Ipld::Link(node), Ipld::Bool(is_plain)] if is_tree(node) => {
            Some(Target::Node { digest: cids::digest(node)?, is_plain: *is_plain })
        }
        [Ipld::Link(block), size, skip, key @ ..] if block.codec() == cids::RAW => {
            let (size, skip) = (number(size)?, number(skip)?);
            let key = match key {
                [] => None,
                [Ipld::Bytes(salt), offset] => {
                    let offset = number(offset).filter(|offset| offset.checked_add(size).is_some())?;
                    Some((salt[..].try_into().ok()?, offset))
                }
                _ => return None,
            };
            let slice = Slice { digest: cids::digest(block)?, size: size as u32, skip: skip as u32, key };
            (size <= MAX_BLOCK_BYTES as u64 && skip.checked_add(len)? <= size).then_some(Target::Data(slice))
        }
        _ => None,
    }
}

fn number(value: &Ipld) -> Option<u64> {
    match value {
        Ipld::Integer(number) => u64::try_from(*number).ok(),
        _ => None,
    }
}
