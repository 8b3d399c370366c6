//! SHA-256 of several messages at once, for processors without SHA instructions.
//!
//! This crate is optimised in every profile.

#[cfg(target_arch = "x86_64")]
mod avx512;
mod lanes;
mod vector;

use fearless_simd::{Level, Simd, SimdFrom, u32x4};
use std::sync::LazyLock;

/// A SHA-256 digest.
pub type Digest = [u8; 32];

/// A pass over all lanes costs less than hashing this many messages one by one.
const MIN_FILLED_LANES: usize = 3;

struct Kernel {
    lanes: usize,
    hash: Box<HashLanes>,
}

type HashLanes = dyn Fn(&[&[u8]]) -> Vec<Digest> + Send + Sync;

static FASTEST: LazyLock<Option<Kernel>> =
    LazyLock::new(|| kernels().pop().filter(|_| !has_sha_instructions()));

/// How many messages of one size [`digests`] hashes at once. With 1, batches gain nothing.
pub fn lanes() -> usize {
    FASTEST.as_ref().map_or(1, |kernel| kernel.lanes)
}

/// The digest of each message.
pub fn digests(messages: &[&[u8]]) -> Vec<Digest> {
    digests_with(FASTEST.as_ref(), messages)
}

fn digests_with(kernel: Option<&Kernel>, messages: &[&[u8]]) -> Vec<Digest> {
    let mut digests = vec![Digest::default(); messages.len()];
    // A pass takes as long as its longest message, so it combines similar sizes.
    let mut order = Vec::from_iter(0..messages.len());
    order.sort_by_key(|index| std::cmp::Reverse(messages[*index].len()));
    let mut rest = &order[..];
    while let [longest, others @ ..] = rest {
        let group = &rest[..rest.len().min(kernel.map_or(1, |kernel| kernel.lanes))];
        let group_messages = Vec::from_iter(group.iter().map(|index| messages[*index]));
        let bytes: usize = group_messages.iter().map(|message| message.len()).sum();
        match kernel.filter(|_| bytes >= MIN_FILLED_LANES * messages[*longest].len()) {
            Some(kernel) => {
                for (index, digest) in group.iter().zip((kernel.hash)(&group_messages)) {
                    digests[*index] = digest;
                }
                rest = &rest[group.len()..];
            }
            None => {
                let digest = ring::digest::digest(&ring::digest::SHA256, messages[*longest]);
                digests[*longest].copy_from_slice(digest.as_ref());
                rest = others;
            }
        }
    }
    digests
}

fn has_sha_instructions() -> bool {
    #[cfg(target_arch = "x86_64")]
    return std::arch::is_x86_feature_detected!("sha");
    #[cfg(target_arch = "aarch64")]
    return std::arch::is_aarch64_feature_detected!("sha2");
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    false
}

/// The kernels that this processor can run, slowest first.
fn kernels() -> Vec<Kernel> {
    let mut kernels = Vec::new();
    #[cfg(target_arch = "aarch64")]
    kernels.extend(Level::new().as_neon().map(portable::<_, u32x4<_>, 4>));
    #[cfg(target_arch = "x86_64")]
    {
        kernels.extend(Level::new().as_sse4_2().map(portable::<_, u32x4<_>, 4>));
        kernels.extend(Level::new().as_avx2().map(portable::<_, fearless_simd::u32x8<_>, 8>));
        kernels.extend(avx512::kernel());
    }
    kernels
}

fn portable<S: Simd, V: vector::Vector + SimdFrom<u32, S> + 'static, const N: usize>(simd: S) -> Kernel {
    let hash = move |messages: &[&[u8]]| {
        simd.vectorize(
            #[inline(always)]
            || lanes::hash::<V, N>(V::simd_from(simd, 0), messages),
        )
    };
    Kernel { lanes: N, hash: Box::new(hash) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sha2::{Digest as _, Sha256};

    /// Every length around the padding's limits, and some large ones.
    fn messages() -> Vec<Vec<u8>> {
        let lengths = (0..200).chain([4095, 4096, 70_000, 70_001, 70_064, 69_999, 1 << 20]);
        let bytes = |length: usize| (0..length).map(|at| (at * 31 + (at >> 8) + length) as u8).collect();
        lengths.map(bytes).collect()
    }

    fn expected(messages: &[&[u8]]) -> Vec<Digest> {
        messages.iter().map(|message| Sha256::digest(message).into()).collect()
    }

    #[test]
    fn every_kernel_agrees_with_another_implementation() {
        let messages = messages();
        let messages = Vec::from_iter(messages.iter().map(Vec::as_slice));
        assert!(!kernels().is_empty());
        for (number, kernel) in kernels().iter().enumerate() {
            for count in 1..=kernel.lanes {
                for group in messages.chunks(count) {
                    assert_eq!((kernel.hash)(group), expected(group), "kernel {number}");
                }
            }
        }
    }

    #[test]
    fn digests_keep_the_order_of_their_messages() {
        let messages = messages();
        let shuffled = (0..messages.len()).map(|index| &messages[index * 37 % messages.len()][..]);
        let shuffled = Vec::from_iter(shuffled);
        for kernel in kernels().iter().map(Some).chain([None]) {
            for count in [0, 1, 2, 9, shuffled.len()] {
                assert_eq!(digests_with(kernel, &shuffled[..count]), expected(&shuffled[..count]));
            }
        }
    }
}
