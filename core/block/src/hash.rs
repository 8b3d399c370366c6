//! Hashes batches of blocks: several at once, and at a low priority.

use stead_event::{Cid, cids};
use stead_runtime::priority::at_low_priority;
use stead_sha256::Digest;

pub use stead_sha256::lanes;

/// A smaller batch is not worth a thread.
const BULK_BYTES: usize = 1 << 20;
/// The memory that a caller may spend on filling the lanes.
const MAX_BATCH_BYTES: u64 = 8 << 20;

/// The SHA-256 digest of each block. Blocking.
pub fn digests(blocks: &[&[u8]]) -> Vec<Digest> {
    match blocks.iter().map(|block| block.len()).sum::<usize>() >= BULK_BYTES {
        true => at_low_priority(|| stead_sha256::digests(blocks)),
        false => stead_sha256::digests(blocks),
    }
}

/// Whether each block matches its CID. Blocking.
pub fn verify_each<'a>(blocks: impl IntoIterator<Item = (&'a Cid, &'a [u8])>) -> Vec<bool> {
    let (names, blocks): (Vec<_>, Vec<_>) = blocks.into_iter().unzip();
    let pairs = names.into_iter().zip(digests(&blocks));
    pairs.map(|(cid, digest)| cids::digest(cid) == Some(digest)).collect()
}

/// Whether a batch should be hashed without waiting for more blocks.
pub fn is_full_batch(blocks: usize, bytes: u64) -> bool {
    blocks >= lanes() || bytes >= MAX_BATCH_BYTES
}
