//! Messages of Bitswap 1.2 and 1.1: wants, blocks, and who has what.
//!
//! Format: <https://specs.ipfs.tech/bitswap-protocol/>. Unknown fields and entries with an invalid CID are ignored.

use crate::proto;
use bytes::Bytes;
use prost::Message as _;
use prost::encoding::{decode_varint, encode_varint};
use stead_block::unixfs::pb_message::fields_up_to;
use stead_event::{Cid, cids};

/// Entries, blocks and presences of one message at most, each.
pub const ENTRIES_MAX: usize = 4096;
/// The largest message that is read, in bytes (4 MiB): what the specification asks for.
pub const MESSAGE_MAX: usize = 4 << 20;
/// Fields of one message at most: three lists and a few numbers.
const FIELDS_MAX: usize = 3 * ENTRIES_MAX;

/// Whether a peer wants a block, or to know whether there is one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Want {
    /// The block itself.
    #[default]
    Block,
    /// Only whether it is there.
    Have,
}

/// A line of a wantlist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// What is wanted.
    pub cid: Cid,
    /// More is sooner.
    pub priority: i32,
    /// It is not wanted any more.
    pub cancel: bool,
    /// What of it.
    pub want: Want,
    /// Whether its absence is to be said.
    pub say_absent: bool,
}

/// A block, and the part of its CID that the bytes do not tell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    /// Version, codec, hash function and length of the hash.
    pub prefix: [u64; 4],
    /// The bytes.
    pub data: Bytes,
}

/// Whether a peer has a block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Presence {
    /// Which block.
    pub cid: Cid,
    /// It has it.
    pub have: bool,
}

/// One message. Any part may be empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// The entries are the whole wantlist: what was wanted before is not any more.
    pub full: bool,
    /// Wants.
    pub wants: Vec<Entry>,
    /// Blocks.
    pub blocks: Vec<Block>,
    /// What is there and what is not.
    pub presences: Vec<Presence>,
}

impl Block {
    /// A block as the answer to a want for `cid`.
    pub fn of(cid: &Cid, data: Bytes) -> Self {
        let hash = cid.hash();
        Self { prefix: [cid.version().into(), cid.codec(), hash.code(), u64::from(hash.size())], data }
    }

    /// The CID (version 1) that the bytes have; `None` for a hash function that is not known.
    pub fn cid(&self) -> Option<Cid> {
        let [_, codec, hash, len] = self.prefix;
        if hash != cids::SHA2_256 || len != 32 {
            return None;
        }
        Some(cids::from_digest(codec, cids::digest(&cids::raw(&self.data))?))
    }
}

/// The same CID as version 1: what two nodes mean by it does not depend on how it is written.
pub fn v1(cid: &Cid) -> Cid {
    Cid::new_v1(cid.codec(), *cid.hash())
}

impl Message {
    /// Whether it says nothing.
    pub fn is_empty(&self) -> bool {
        self.wants.is_empty() && self.blocks.is_empty() && self.presences.is_empty() && !self.full
    }

    /// Encodes the message without a length prefix.
    pub fn encode(&self) -> Vec<u8> {
        let entries = self.wants.iter().map(|entry| proto::Entry {
            cid: entry.cid.to_bytes().into(),
            priority: entry.priority,
            cancel: entry.cancel,
            want_have: entry.want == Want::Have,
            send_dont_have: entry.say_absent,
        });
        let presences = self.presences.iter().map(|presence| proto::Presence {
            cid: presence.cid.to_bytes().into(),
            dont_have: !presence.have,
        });
        let message = proto::Message {
            wantlist: (self.full || !self.wants.is_empty())
                .then(|| proto::Wantlist { entries: entries.collect(), full: self.full }),
            legacy_blocks: Vec::new(),
            blocks: self.blocks.iter().map(encode_block).collect(),
            presences: presences.collect(),
        };
        message.encode_to_vec()
    }

    /// Decodes a message without copying its blocks. Returns `None` if it is malformed or exceeds a limit.
    pub fn decode(bytes: &Bytes) -> Option<Self> {
        check_field_count(bytes)?;
        let decoded = proto::Message::decode(bytes.clone()).ok()?;
        let wantlist = decoded.wantlist.unwrap_or_default();
        let prefix = [0, cids::DAG_PB, cids::SHA2_256, 32];
        let legacy = decoded.legacy_blocks.into_iter().map(|data| Some(Block { prefix, data }));
        let blocks = legacy.chain(decoded.blocks.into_iter().map(decode_block));
        let message = Self {
            full: wantlist.full,
            wants: wantlist.entries.iter().filter_map(decode_entry).collect(),
            blocks: blocks.collect::<Option<_>>()?,
            presences: decoded.presences.iter().filter_map(decode_presence).collect(),
        };
        let longest = message.blocks.len().max(message.presences.len());
        (longest.max(message.wants.len()) <= ENTRIES_MAX).then_some(message)
    }
}

/// Bounds repeated fields before prost allocates them: two input bytes can take 64 bytes of memory.
fn check_field_count(bytes: &[u8]) -> Option<()> {
    // Protobuf merges repeated wantlists, so they share one limit.
    let mut remaining = FIELDS_MAX;
    for wantlist in fields_up_to(bytes, FIELDS_MAX)?.iter().filter_map(|field| field.bytes(1)) {
        remaining -= fields_up_to(wantlist, remaining)?.len();
    }
    Some(())
}

fn encode_block(block: &Block) -> proto::Block {
    let mut prefix = Vec::new();
    for part in block.prefix {
        encode_varint(part, &mut prefix);
    }
    proto::Block { prefix: prefix.into(), data: block.data.clone() }
}

fn decode_block(mut block: proto::Block) -> Option<Block> {
    let mut prefix = [0; 4];
    for part in &mut prefix {
        *part = decode_varint(&mut block.prefix).ok()?;
    }
    block.prefix.is_empty().then_some(Block { prefix, data: block.data })
}

fn decode_entry(entry: &proto::Entry) -> Option<Entry> {
    Some(Entry {
        cid: Cid::try_from(&entry.cid[..]).ok()?,
        priority: entry.priority,
        cancel: entry.cancel,
        want: if entry.want_have { Want::Have } else { Want::Block },
        say_absent: entry.send_dont_have,
    })
}

fn decode_presence(presence: &proto::Presence) -> Option<Presence> {
    Some(Presence { cid: Cid::try_from(&presence.cid[..]).ok()?, have: !presence.dont_have })
}
