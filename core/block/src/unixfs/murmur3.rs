//! MurmurHash3 x64, of which IPFS takes the first 64 bits for directory shards (multihash 0x22).
//!
//! It is not cryptographic, so chosen names can collide. A shard that runs out of hash bits is therefore an expected
//! result.

/// The first 64 bits of the 128-bit hash with seed 0.
pub(super) fn murmur3_x64_64(data: &[u8]) -> u64 {
    murmur3::murmur3_x64_128_of_slice(data, 0) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    /// First halves of the 128-bit hashes that the reference implementation gives.
    #[test]
    fn known_hashes() {
        assert_eq!(murmur3_x64_64(b""), 0);
        assert_eq!(murmur3_x64_64(b"hello"), 0xcbd8_a7b3_41bd_9b02);
        assert_eq!(murmur3_x64_64(b"hello, world"), 0x342f_ac62_3a5e_bc8e);
        assert_eq!(murmur3_x64_64(b"The quick brown fox jumps over the lazy dog."), 0xcd99_481f_9ee9_02c9);
    }
}
