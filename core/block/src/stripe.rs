//! Erasure coding across nodes: any `k` of a stripe's `k + m` shards restore all of them.
//!
//! Data shards are ordinary blocks, and parity shards are extra blocks. A stripe descriptor is a small DAG-CBOR block
//! that links to both, and a stripe list links to an object's descriptors. A descriptor is therefore enough to find
//! and verify every shard, and GC follows the links. A restored block is always verified against its CID. This module
//! does not place shards on nodes.
//!
//! The code is systematic Reed–Solomon (I. Reed, G. Solomon, "Polynomial codes over certain finite fields", 1960)
//! over GF(2^16), from the crate `reed-solomon-simd`. Shorter shards are padded with zeros, which are not stored.
//!
//! | block | DAG-CBOR |
//! |---|---|
//! | stripe | `{"stead-stripe": 1, "k": k, "m": m, "data": [[CID, bytes], …], "parity": [CID, …], "bytes": shard size}` |
//! | stripes | `{"stead-stripes": 1, "k": k, "m": m, "of": [CID of a stripe or of stripes, …]}` |

use crate::{Block, BlockError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;
use stead_event::{Cid, cids};

/// The maximum number of data shards. An upload holds that many MiB in memory.
pub const MAX_DATA: u8 = 12;
/// The maximum number of parity shards.
pub const MAX_PARITY: u8 = 4;
/// The maximum number of replicas.
pub const MAX_COPIES: u8 = 5;
/// The maximum number of links in a stripe list. Longer lists are nested.
const MAX_LIST_LINKS: usize = 4_096;
/// The maximum nesting of lists.
const MAX_LIST_DEPTH: usize = 4;

/// An erasure coding scheme.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Scheme {
    /// The number of data shards.
    pub k: u8,
    /// The number of parity shards.
    pub m: u8,
}

impl Scheme {
    /// Returns `None` unless `k` is from 2 to 12, and `m` from 1 to 4.
    pub fn new(k: u8, m: u8) -> Option<Self> {
        let fits = (2..=MAX_DATA).contains(&k) && (1..=MAX_PARITY).contains(&m);
        fits.then_some(Self { k, m })
    }

    /// The total number of shards.
    pub fn pieces(self) -> usize {
        usize::from(self.k) + usize::from(self.m)
    }
}

/// The redundancy of data blocks across nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Redundancy {
    /// From 1 to 5 full replicas.
    Replicas(u8),
    /// Erasure coding. Data that is too small for two shards gets `m + 1` replicas.
    Erasure(Scheme),
}

impl Redundancy {
    /// The number of replicas of a block that is not in a stripe.
    pub fn copies(self) -> u8 {
        match self {
            Self::Replicas(copies) => copies,
            Self::Erasure(scheme) => scheme.m + 1,
        }
    }
}

impl fmt::Display for Redundancy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replicas(copies) => write!(f, "{copies}"),
            Self::Erasure(Scheme { k, m }) => write!(f, "{k}+{m}"),
        }
    }
}

/// The replicas that must be durable before a write is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Quorum {
    /// A majority, on any nodes.
    #[default]
    Majority,
    /// Two nodes at the writer's site, or its only one. Other sites receive theirs asynchronously.
    Local,
    /// A majority that includes a node at another site, if the cluster has one.
    AcrossSites,
}

impl fmt::Display for Quorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Majority => "majority",
            Self::Local => "local",
            Self::AcrossSites => "across-sites",
        })
    }
}

/// The text is not `majority`, `local` or `across-sites`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid write quorum {0:?}: expected majority, local or across-sites")]
pub struct QuorumError(pub String);

impl FromStr for Quorum {
    type Err = QuorumError;

    fn from_str(text: &str) -> Result<Self, QuorumError> {
        let all = [Self::Majority, Self::Local, Self::AcrossSites];
        let found = all.into_iter().find(|quorum| quorum.to_string() == text);
        found.ok_or_else(|| QuorumError(text.chars().take(40).collect()))
    }
}

/// The redundancy and write quorum of one object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Durability {
    /// `None` selects the cluster's default.
    pub redundancy: Option<Redundancy>,
    /// The write quorum.
    pub quorum: Quorum,
}

impl From<Redundancy> for Durability {
    fn from(redundancy: Redundancy) -> Self {
        Self { redundancy: Some(redundancy), quorum: Quorum::default() }
    }
}

/// The text is neither a replica count nor an erasure coding scheme.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid redundancy {0:?}: expected a replica count from 1 to {MAX_COPIES}, or data and parity shards \
     such as 4+2 (2 to {MAX_DATA} data, 1 to {MAX_PARITY} parity)"
)]
pub struct RedundancyError(pub String);

impl FromStr for Redundancy {
    type Err = RedundancyError;

    fn from_str(text: &str) -> Result<Self, RedundancyError> {
        let number = |text: &str| text.trim().parse::<u8>().ok();
        let keep = match text.split_once('+') {
            Some((k, m)) => number(k).zip(number(m)).and_then(|(k, m)| Scheme::new(k, m)).map(Self::Erasure),
            None => number(text).filter(|copies| (1..=MAX_COPIES).contains(copies)).map(Self::Replicas),
        };
        keep.ok_or_else(|| RedundancyError(text.chars().take(40).collect()))
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredStripe {
    #[serde(rename = "stead-stripe")]
    version: u8,
    k: u8,
    m: u8,
    data: Vec<(Cid, u64)>,
    parity: Vec<Cid>,
    bytes: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredStripes {
    #[serde(rename = "stead-stripes")]
    version: u8,
    k: u8,
    m: u8,
    of: Vec<Cid>,
}

/// Data blocks and their parity blocks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stripe {
    /// The scheme. An object's last stripe may have fewer than `k` data shards.
    pub scheme: Scheme,
    /// The data blocks and their sizes.
    pub data: Vec<(Cid, u64)>,
    /// The parity blocks.
    pub parity: Vec<Cid>,
    /// The size of a shard.
    pub bytes: u64,
}

fn block(value: &impl Serialize) -> Result<Block, BlockError> {
    let bytes = serde_ipld_dagcbor::to_vec(value).map_err(|error| BlockError::Stripe(error.to_string()))?;
    let bytes = Bytes::from(bytes);
    Ok(Block { cid: cids::dag_cbor(&bytes), bytes })
}

fn stripe_error(what: impl fmt::Display) -> BlockError {
    BlockError::Stripe(what.to_string())
}

impl Stripe {
    /// Encodes 2 to `k` data blocks, and returns the stripe and its parity blocks. It takes about 1 ms of CPU time
    /// per MiB.
    ///
    /// # Errors
    /// [`BlockError::Stripe`] for any other number of blocks.
    pub fn encode(scheme: Scheme, data: &[Block]) -> Result<(Self, Vec<Block>), BlockError> {
        if data.len() < 2 || data.len() > scheme.k.into() {
            return Err(stripe_error(format!("{} data shards for {scheme:?}", data.len())));
        }
        let longest = data.iter().map(|block| block.bytes.len()).max().unwrap_or(0);
        let bytes = piece_bytes(longest);
        let shards = data.iter().map(|block| &block.bytes[..]);
        let coded = encode(shards, scheme.m.into(), bytes)?;
        let parity: Vec<Block> = coded.into_iter().map(|piece| Block::raw(piece.into())).collect();
        let stripe = Self {
            scheme,
            data: data.iter().map(|block| (block.cid, block.bytes.len() as u64)).collect(),
            parity: parity.iter().map(|block| block.cid).collect(),
            bytes: bytes as u64,
        };
        Ok((stripe, parity))
    }

    /// Encodes its descriptor block.
    pub fn block(&self) -> Result<Block, BlockError> {
        block(&StoredStripe {
            version: 1,
            k: self.scheme.k,
            m: self.scheme.m,
            data: self.data.clone(),
            parity: self.parity.clone(),
            bytes: self.bytes,
        })
    }

    /// Decodes a descriptor. Returns `None` for any other block.
    pub fn decode(cid: &Cid, bytes: &[u8]) -> Option<Self> {
        if cid.codec() != cids::DAG_CBOR {
            return None;
        }
        let stored: StoredStripe = serde_ipld_dagcbor::from_slice(bytes).ok()?;
        let scheme = Scheme::new(stored.k, stored.m)?;
        let data = stored.data.len();
        let fits = stored.version == 1
            && (2..=usize::from(scheme.k)).contains(&data)
            && stored.parity.len() == usize::from(scheme.m)
            && stored.bytes <= crate::MAX_BLOCK_BYTES as u64
            && stored.data.iter().all(|(_, bytes)| *bytes <= stored.bytes);
        fits.then_some(Self { scheme, data: stored.data, parity: stored.parity, bytes: stored.bytes })
    }

    /// Its shards with their indexes: data from 0, and parity from `k`.
    pub fn pieces(&self) -> impl Iterator<Item = (usize, Cid)> + '_ {
        let data = self.data.iter().map(|(cid, _)| *cid).enumerate();
        data.chain((usize::from(self.scheme.k)..).zip(self.parity.iter().copied()))
    }

    /// The number of shards that a restore needs.
    pub fn needed(&self) -> usize {
        self.data.len()
    }

    /// Restores one shard from any [`Self::needed`] others. Extra shards are ignored.
    ///
    /// # Errors
    /// If there are too few shards, or the result does not match its CID.
    pub fn restore(&self, wanted: &Cid, pieces: &[(usize, Bytes)]) -> Result<Bytes, BlockError> {
        let number = self.pieces().find(|(_, cid)| cid == wanted).map(|(number, _)| number);
        let number = number.ok_or_else(|| stripe_error(format!("{wanted} is not in the stripe")))?;
        let (k, bytes) = (usize::from(self.scheme.k), self.bytes as usize);
        let data = pieces.iter().filter(|(number, _)| *number < self.data.len());
        let data: Vec<(usize, Vec<u8>)> =
            data.map(|(number, piece)| (*number, zero_padded(piece, bytes))).collect();
        let parity = pieces.iter().filter(|(number, _)| *number >= k);
        let parity: Vec<(usize, &Bytes)> = parity.map(|(number, piece)| (number - k, piece)).collect();
        let restored = reed_solomon_simd::decode(
            self.data.len(),
            self.parity.len(),
            data.iter().map(|(number, piece)| (*number, piece)),
            parity.iter().map(|(number, piece)| (*number, piece)),
        );
        let mut whole: Vec<Vec<u8>> = vec![Vec::new(); self.data.len()];
        for (number, piece) in restored.map_err(stripe_error)?.into_iter().chain(data) {
            whole[number] = piece;
        }
        let piece = match self.data.get(number) {
            Some((_, size)) => {
                let mut piece = std::mem::take(&mut whole[number]);
                piece.truncate(*size as usize);
                piece
            }
            None => {
                let shards = whole.iter().map(Vec::as_slice);
                encode(shards, self.parity.len(), bytes)?.swap_remove(number - k)
            }
        };
        let piece = Bytes::from(piece);
        if cids::verify(wanted, &piece) { Ok(piece) } else { Err(BlockError::Mismatch(*wanted)) }
    }
}

/// The library requires an even, non-zero shard size.
fn piece_bytes(longest: usize) -> usize {
    longest.next_multiple_of(2).max(2)
}

fn zero_padded(piece: &[u8], bytes: usize) -> Vec<u8> {
    let mut zero_padded = Vec::with_capacity(bytes);
    zero_padded.extend_from_slice(piece);
    zero_padded.resize(bytes, 0);
    zero_padded
}

/// Computes `count` parity shards of `bytes` bytes over shards of at most that length.
fn encode<'a>(
    shards: impl ExactSizeIterator<Item = &'a [u8]>,
    count: usize,
    bytes: usize,
) -> Result<Vec<Vec<u8>>, BlockError> {
    if count == 1 {
        return Ok(vec![xor_parity(shards, bytes)]);
    }
    let data_count = shards.len();
    let padded = shards.map(|shard| {
        if shard.len() == bytes { Cow::Borrowed(shard) } else { Cow::Owned(zero_padded(shard, bytes)) }
    });
    reed_solomon_simd::encode(data_count, count, padded).map_err(stripe_error)
}

/// The single parity shard of `bytes` bytes over shards of at most that length.
///
/// The library gives the same result, but it copies every shard and keeps a table of 8 MiB from its first use on.
pub(crate) fn xor_parity<'a>(shards: impl Iterator<Item = &'a [u8]>, bytes: usize) -> Vec<u8> {
    let mut parity = vec![0; bytes];
    for shard in shards {
        let (sums, sum_tail) = parity[..shard.len()].as_chunks_mut();
        let (words, tail) = shard.as_chunks();
        for (sum, word) in sums.iter_mut().zip(words) {
            *sum = (u128::from_ne_bytes(*sum) ^ u128::from_ne_bytes(*word)).to_ne_bytes();
        }
        for (sum, byte) in sum_tail.iter_mut().zip(tail) {
            *sum ^= byte;
        }
    }
    parity
}

/// Encodes a stripe list as blocks, the root last. `of` may contain other lists. Returns no blocks if it is empty.
pub fn list(scheme: Scheme, of: Vec<Cid>) -> Result<Vec<Block>, BlockError> {
    let mut blocks = Vec::new();
    let mut level = of;
    while !level.is_empty() {
        let made: Vec<Block> = level
            .chunks(MAX_LIST_LINKS)
            .map(|of| block(&StoredStripes { version: 1, k: scheme.k, m: scheme.m, of: of.to_vec() }))
            .collect::<Result<_, _>>()?;
        level = match made.len() {
            1 => Vec::new(),
            _ => made.iter().map(|block| block.cid).collect(),
        };
        blocks.extend(made);
    }
    Ok(blocks)
}

/// Decodes a block of [`list`] into its scheme and links.
pub fn read_list(cid: &Cid, bytes: &[u8]) -> Option<(Scheme, Vec<Cid>)> {
    if cid.codec() != cids::DAG_CBOR {
        return None;
    }
    let stored: StoredStripes = serde_ipld_dagcbor::from_slice(bytes).ok()?;
    let scheme = Scheme::new(stored.k, stored.m)?;
    (stored.version == 1 && !stored.of.is_empty()).then_some((scheme, stored.of))
}

/// Calls `act` with each stripe of a list, in order.
///
/// # Errors
/// If a block is unreadable, or is neither a descriptor nor a list.
pub fn each(
    root: Cid,
    read: &mut dyn FnMut(&Cid) -> Result<Bytes, BlockError>,
    act: &mut dyn FnMut(Cid, Stripe),
) -> Result<(), BlockError> {
    let mut open = vec![(root, 0)];
    while let Some((cid, depth)) = open.pop() {
        let bytes = read(&cid)?;
        if let Some(stripe) = Stripe::decode(&cid, &bytes) {
            act(cid, stripe);
        } else if let Some((_, of)) = read_list(&cid, &bytes).filter(|_| depth < MAX_LIST_DEPTH) {
            open.extend(of.into_iter().rev().map(|cid| (cid, depth + 1)));
        } else {
            return Err(stripe_error(format!("{cid} is not a stripe manifest")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
