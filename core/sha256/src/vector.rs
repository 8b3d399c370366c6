//! The vector operations that SHA-256 needs, for each instruction set.

use fearless_simd::prelude::*;
use fearless_simd::{u32x4, u32x8};
use std::ops::{Add, BitAnd, BitOr, BitXor, Shl, Shr};

/// Lanes of 32 bits. A value proves that the processor has its instructions, so new ones are made from old ones.
pub(crate) trait Vector:
    Copy
    + Add<Output = Self>
    + BitAnd<Output = Self>
    + BitOr<Output = Self>
    + BitXor<Output = Self>
    + Shl<u32, Output = Self>
    + Shr<u32, Output = Self>
{
    fn splat(self, word: u32) -> Self;
    /// Takes four bytes for each lane.
    fn load(self, bytes: &[u8]) -> Self;
    /// Alternates the lanes of two vectors: first their low halves, then their high ones.
    fn zip(self, other: Self) -> (Self, Self);
    fn lane(self, index: usize) -> u32;
}

macro_rules! portable {
    ($($vector:ident)*) => {$(
        impl<S: Simd> Vector for $vector<S> {
            #[inline(always)]
            fn splat(self, word: u32) -> Self {
                word.simd_into(self.witness())
            }

            #[inline(always)]
            fn load(self, bytes: &[u8]) -> Self {
                Self::from_bytes(SimdBase::from_slice(self.witness(), bytes))
            }

            #[inline(always)]
            fn zip(self, other: Self) -> (Self, Self) {
                (self.zip_low(other), self.zip_high(other))
            }

            #[inline(always)]
            fn lane(self, index: usize) -> u32 {
                self[index]
            }
        }
    )*};
}
portable!(u32x4 u32x8);
