//! The encoding of records, on disk and between nodes.
//!
//! A frame is the payload's length, a CRC-32C and the payload. The checksum also covers the length and the sequence
//! number, so a frame is valid only at its own position. Integers are little-endian.

use bytes::{BufMut, Bytes};
use crc_fast::{CrcAlgorithm, Digest};

pub(crate) const HEADER_BYTES: usize = 8;
/// The size limit of one record.
pub const MAX_RECORD_BYTES: usize = 2 << 20;

fn checksum(sequence: u64, payload: &[u8]) -> u32 {
    let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
    digest.update(&sequence.to_le_bytes());
    digest.update(&(payload.len() as u32).to_le_bytes());
    digest.update(payload);
    digest.finalize() as u32
}

/// Frames the concatenation of `parts`.
pub(crate) fn encode(sequence: u64, parts: &[&[u8]]) -> Bytes {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    assert!((1..=MAX_RECORD_BYTES).contains(&length), "invalid record length {length}");
    let mut frame = Vec::with_capacity(HEADER_BYTES + length);
    frame.put_u32_le(length as u32);
    frame.put_u32_le(0);
    parts.iter().for_each(|part| frame.extend_from_slice(part));
    let crc = checksum(sequence, &frame[HEADER_BYTES..]);
    frame[4..HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
    frame.into()
}

/// Follows the length fields, starting at sequence number `first`. Yields each frame, and whether it is valid.
pub(crate) fn walk(mut input: Bytes, first: u64) -> impl Iterator<Item = (Bytes, bool)> {
    (first..u64::MAX).map_while(move |sequence| {
        let (length, rest) = input.split_first_chunk()?;
        let (crc, rest) = rest.split_first_chunk()?;
        let payload =
            rest.get(..u32::from_le_bytes(*length) as usize).filter(|payload| !payload.is_empty())?;
        let valid = checksum(sequence, payload) == u32::from_le_bytes(*crc);
        let size = HEADER_BYTES + payload.len();
        Some((input.split_to(size), valid))
    })
}

/// Yields whole frames, starting at sequence number `first`, until the input ends or is invalid.
pub(crate) fn split(input: Bytes, first: u64) -> impl Iterator<Item = Bytes> {
    walk(input, first).map_while(|(frame, valid)| valid.then_some(frame))
}

/// Panics unless the frames that are accepted from `input` encode to the same bytes.
pub fn fuzz_frames(input: &[u8]) {
    let frames = split(Bytes::copy_from_slice(input), 0).zip(0..);
    let encoded = frames.map(|(frame, sequence)| encode(sequence, &[&frame[HEADER_BYTES..]]));
    assert!(crate::segments::Extent::of(Bytes::copy_from_slice(input), 0).bytes <= input.len());
    assert!(input.starts_with(&encoded.collect::<Vec<_>>().concat()));
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_runtime::Rng;

    #[test]
    fn the_format_is_stable() {
        assert_eq!(hex::encode(encode(7, &[b"ab", b"c"])), "0300000073b8608e616263");
    }

    #[test]
    fn damage_ends_the_input_at_the_damaged_frame() {
        let rng = Rng::seeded(1);
        for _ in 0..500 {
            let frame = |sequence| encode(sequence, &[&rng.bytes::<40>()[..1 + rng.below(40) as usize]]);
            let frames: Vec<_> = (0..8).map(frame).collect();
            let mut bytes = frames.concat();
            assert_eq!(split(bytes.clone().into(), 0).collect::<Vec<_>>(), frames);
            assert_eq!(split(bytes.clone().into(), 1).count(), 0);
            let victim = rng.below(8) as usize;
            let at = frames[..victim].concat().len() + rng.below(frames[victim].len() as u64) as usize;
            match rng.below(2) {
                0 => bytes[at] ^= 1 << rng.below(8),
                _ => bytes.truncate(at),
            }
            fuzz_frames(&bytes);
            assert_eq!(split(bytes.into(), 0).collect::<Vec<_>>(), frames[..victim]);
        }
    }
}
