//! The stored forms of a block in a pool: whole copies, or Reed-Solomon shards.
//!
//! Only full leaves are cut into shards. A shard is stored under its block's digest with a reserved codec. There are two
//! such codecs, called slots, so that a disk can hold the old and the new shard while a block changes its code.
//!
//! A shard's length identifies it, so the index alone tells whether a block is protected. It is the leaf size divided
//! by the number of data shards and rounded up to 64, plus `8 * (parity - 1) + index` bytes that are ignored.

use crate::BlockError;
use crate::key::{KEY_BYTES, Key};
use crate::stripe::xor_parity;
use crate::unixfs::LEAF_BYTES;
use bytes::Bytes;
use std::collections::BTreeMap;
use stead_event::cids;

/// The most disk failures that a pool can be configured to survive.
pub const MAX_PARITY: u8 = 2;
pub(super) const MAX_DATA: u8 = 6;
const MAX_SHARDS: usize = 8;
/// They sort after all other codecs.
pub(super) const SLOTS: [u16; 2] = [0xfffe, 0xffff];
pub(super) const RAW: u16 = cids::RAW as u16;

/// The numbers of data and parity shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Code {
    pub data: u8,
    pub parity: u8,
}

impl Key {
    /// The last key that sorts before all keys with this codec.
    pub(super) fn before(codec: u16) -> Self {
        Self([0xff; KEY_BYTES]).with_codec(codec - 1)
    }

    pub(super) fn codec(&self) -> u16 {
        u16::from_be_bytes([self.0[0], self.0[1]])
    }

    pub(super) fn with_codec(mut self, codec: u16) -> Self {
        self.0[..2].copy_from_slice(&codec.to_be_bytes());
        self
    }

    pub(crate) fn is_shard(&self) -> bool {
        SLOTS.contains(&self.codec())
    }

    /// The key of the block that a stored record belongs to.
    pub(super) fn of_block(self) -> Self {
        if self.is_shard() { self.with_codec(RAW) } else { self }
    }
}

fn failed(error: reed_solomon_simd::Error) -> BlockError {
    BlockError::Stripe(error.to_string())
}

impl Code {
    /// Whole copies, of which there can be any number.
    pub const COPIES: Self = Self { data: 1, parity: 0 };

    fn shard_bytes(self) -> usize {
        LEAF_BYTES.div_ceil(self.data.into()).next_multiple_of(64)
    }

    fn stored_bytes(self, index: usize) -> usize {
        self.shard_bytes() + MAX_SHARDS * usize::from(self.parity - 1) + index
    }

    /// The code and index of the shard with this length.
    pub fn of_shard(length: usize) -> Option<(Self, u8)> {
        let mut codes =
            (2..=MAX_DATA).flat_map(|data| (1..=MAX_PARITY).map(move |parity| Self { data, parity }));
        codes.find_map(|code| {
            let index = u8::try_from(length.checked_sub(code.stored_bytes(0))?).ok()?;
            (index < code.data + code.parity).then_some((code, index))
        })
    }

    /// The pieces of a block, by index.
    pub fn encode(self, block: &Bytes) -> Result<Vec<Bytes>, BlockError> {
        if self == Self::COPIES {
            return Ok(vec![block.clone()]);
        }
        let size = self.shard_bytes();
        let padded = |bytes: &[u8], index| {
            let mut shard = Vec::with_capacity(self.stored_bytes(index));
            shard.extend_from_slice(bytes);
            shard.resize(self.stored_bytes(index), 0);
            Bytes::from(shard)
        };
        let last = usize::from(self.data) - 1;
        let slice = |index| block.slice(index * size..index * size + self.stored_bytes(index));
        let mut shards: Vec<_> = (0..last).map(slice).collect();
        shards.push(padded(&block[last * size..], last));
        let data = shards.iter().map(|shard| &shard[..size]);
        if self.parity == 1 {
            let parity = xor_parity(data, self.stored_bytes(last + 1));
            shards.push(parity.into());
            return Ok(shards);
        }
        for parity in reed_solomon_simd::encode(self.data.into(), self.parity.into(), data).map_err(failed)? {
            shards.push(padded(&parity, shards.len()));
        }
        Ok(shards)
    }

    /// Appends the block to `out`, given enough of its shards by index.
    pub fn decode(self, shards: &BTreeMap<usize, Bytes>, out: &mut Vec<u8>) -> Result<(), BlockError> {
        let size = self.shard_bytes();
        let count = usize::from(self.data);
        let data = shards.range(..count).map(|(index, shard)| (*index, &shard[..size]));
        let parity = shards.range(count..).map(|(index, shard)| (index - count, &shard[..size]));
        let restored = match data.clone().count() == count {
            true => Default::default(),
            false => reed_solomon_simd::decode(count, self.parity.into(), data, parity).map_err(failed)?,
        };
        out.reserve_exact(count * size);
        for index in 0..count {
            out.extend_from_slice(
                shards.get(&index).map_or_else(|| &restored[&index][..], |shard| &shard[..size]),
            );
        }
        out.truncate(LEAF_BYTES);
        Ok(())
    }
}
