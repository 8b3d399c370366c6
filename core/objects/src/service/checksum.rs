//! The checksums of S3 uploads.

use super::ObjectError;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use std::fmt;
use stead_checksum::Sum;

pub use stead_checksum::{Algorithm, UnknownAlgorithm};

/// Returns the trailer's base64 value after the body has ended, or `None` if the trailer is missing.
pub type TrailerValue = Box<dyn FnOnce() -> Option<String> + Send>;

/// Which checksum of a body to compute, and against what to check it.
#[derive(Default)]
pub enum ChecksumSpec {
    /// The request names no algorithm. As in AWS, CRC-64/NVME is computed and stored.
    #[default]
    Default,
    /// Computes and stores this checksum.
    Compute(Algorithm),
    /// Also verifies it against this base64 value.
    Expect(Algorithm, String),
    /// Also verifies it against the trailer.
    Trailer(Algorithm, TrailerValue),
}

impl ChecksumSpec {
    /// The algorithm to compute.
    pub fn algorithm(&self) -> Algorithm {
        match self {
            Self::Default => Algorithm::Crc64Nvme,
            Self::Compute(a) | Self::Expect(a, _) | Self::Trailer(a, _) => *a,
        }
    }
}

impl fmt::Debug for ChecksumSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("Default"),
            Self::Compute(a) => f.debug_tuple("Compute").field(a).finish(),
            Self::Expect(a, value) => f.debug_tuple("Expect").field(a).field(value).finish(),
            Self::Trailer(a, _) => f.debug_tuple("Trailer").field(a).finish(),
        }
    }
}

/// The length and digests that a client declares for a body. They are verified before the append.
#[derive(Debug, Default)]
pub struct Verify {
    /// The decoded length in bytes.
    pub content_length: Option<u64>,
    /// `Content-MD5`.
    pub md5: Option<[u8; 16]>,
    /// The signed `x-amz-content-sha256`, unless the protocol's library verifies it.
    pub sha256: Option<[u8; 32]>,
    /// The checksum.
    pub checksum: ChecksumSpec,
}

/// A checksum that the body must have.
pub(super) enum Expected {
    Nothing,
    Sum(Sum, String),
}

impl Expected {
    /// Reads base64 of the algorithm's width.
    pub(super) fn read(algorithm: Algorithm, text: String) -> Result<Self, ObjectError> {
        match read_sum(algorithm, &text) {
            Some(sum) => Ok(Self::Sum(sum, text)),
            None => Err(ObjectError::ChecksumText { algorithm, value: text.chars().take(100).collect() }),
        }
    }
}

/// Decodes a base64 checksum. Returns `None` unless it has the algorithm's width.
pub(super) fn read_sum(algorithm: Algorithm, text: &str) -> Option<Sum> {
    let bytes = BASE64.decode(text.trim()).ok()?;
    (bytes.len() == algorithm.width()).then(|| Sum::of(&bytes))
}
