//! AES-256 in counter mode.
//!
//! The cipher is generic code, which is compiled in the crate that uses it. This crate is optimised in every profile.

use aes::Aes256;
use aes::cipher::{KeyIvInit, StreamCipher, StreamCipherSeek};
use ctr::Ctr64BE;

/// Encrypts or decrypts the bytes at `offset` of a stream. The counter starts at zero, so use each key for one stream.
#[inline(never)]
pub fn apply(key: &[u8; 32], offset: u64, bytes: &mut [u8]) {
    let mut stream = Ctr64BE::<Aes256>::new(key.into(), &[0; 16].into());
    stream.seek(offset);
    stream.apply_keystream(bytes);
}
