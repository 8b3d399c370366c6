//! Sixteen lanes with AVX-512. `fearless_simd` offers it only from Ice Lake on, which has SHA instructions.

#![allow(unsafe_code)]

use crate::vector::Vector;
use crate::{Digest, Kernel, lanes};
use std::arch::x86_64::{self as x86, __m512i};
use std::mem::transmute;
use std::ops::{Add, BitAnd, BitOr, BitXor, Shl, Shr};

pub(crate) fn kernel() -> Option<Kernel> {
    // SAFETY: the closure exists only if the processor has the features.
    let hash = |messages: &[&[u8]]| unsafe { hash(messages) };
    let is_supported = is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx512bw");
    is_supported.then(|| Kernel { lanes: 16, hash: Box::new(hash) })
}

#[target_feature(enable = "avx512f,avx512bw")]
fn hash(messages: &[&[u8]]) -> Vec<Digest> {
    lanes::hash::<Wide, 16>(Wide(x86::_mm512_setzero_si512()), messages)
}

#[derive(Clone, Copy)]
struct Wide(__m512i);

// SAFETY, for the rest of this file: every `Wide` derives from the one in `hash`, so the processor has AVX-512.
// A vector has the size of the arrays that it is converted from and to, and all bit patterns are valid for both.

macro_rules! operators {
    ($($operator:ident $method:ident $intrinsic:ident,)*) => {$(
        impl $operator for Wide {
            type Output = Self;

            #[inline(always)]
            fn $method(self, other: Self) -> Self {
                Self(unsafe { x86::$intrinsic(self.0, other.0) })
            }
        }
    )*};
}
operators!(Add add _mm512_add_epi32, BitAnd bitand _mm512_and_epi32, BitOr bitor _mm512_or_epi32, BitXor bitxor _mm512_xor_epi32,);

impl Shl<u32> for Wide {
    type Output = Self;

    #[inline(always)]
    fn shl(self, bits: u32) -> Self {
        Self(unsafe { x86::_mm512_sllv_epi32(self.0, self.splat(bits).0) })
    }
}

impl Shr<u32> for Wide {
    type Output = Self;

    #[inline(always)]
    fn shr(self, bits: u32) -> Self {
        Self(unsafe { x86::_mm512_srlv_epi32(self.0, self.splat(bits).0) })
    }
}

impl Vector for Wide {
    #[inline(always)]
    fn splat(self, word: u32) -> Self {
        Self(unsafe { x86::_mm512_set1_epi32(word.cast_signed()) })
    }

    #[inline(always)]
    fn load(self, bytes: &[u8]) -> Self {
        let bytes = bytes.first_chunk().expect("the caller passes a whole vector");
        Self(unsafe { transmute::<[u8; 64], __m512i>(*bytes) })
    }

    #[inline(always)]
    fn zip(self, other: Self) -> (Self, Self) {
        const LOW: [u32; 16] = [0, 16, 1, 17, 2, 18, 3, 19, 4, 20, 5, 21, 6, 22, 7, 23];
        let low = Self(unsafe { transmute::<[u32; 16], __m512i>(LOW) });
        let high = low + self.splat(8);
        (
            Self(unsafe { x86::_mm512_permutex2var_epi32(self.0, low.0, other.0) }),
            Self(unsafe { x86::_mm512_permutex2var_epi32(self.0, high.0, other.0) }),
        )
    }

    #[inline(always)]
    fn lane(self, index: usize) -> u32 {
        let words = unsafe { transmute::<__m512i, [u32; 16]>(self.0) };
        words[index]
    }
}
