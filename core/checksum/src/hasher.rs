//! Checksum computation.

use crate::Algorithm;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use crc_fast::CrcAlgorithm;
use md5_many::md5;
use sha1::Sha1;
use sha2::{Digest as _, Sha256, Sha512};
use xxhash_rust::xxh3::Xxh3;
use xxhash_rust::xxh64::Xxh64;

/// One running checksum.
#[allow(missing_docs)] // variants are named after their algorithms
pub enum Hasher {
    Crc(crc_fast::Digest),
    /// That of the ETag, which is computed anyway.
    Md5,
    Sha1(Sha1),
    Sha256(Sha256),
    Sha512(Box<Sha512>),
    XxHash64(Xxh64),
    /// Serves both the 64-bit and the 128-bit variant.
    XxHash3(Box<Xxh3>),
}

impl Hasher {
    /// Starts a checksum.
    pub fn new(algorithm: Algorithm) -> Self {
        match algorithm {
            Algorithm::Crc32 | Algorithm::Crc32c | Algorithm::Crc64Nvme => {
                Self::Crc(crc_fast::Digest::new(crc(algorithm).unwrap_or(CrcAlgorithm::Crc64Nvme)))
            }
            Algorithm::Md5 => Self::Md5,
            Algorithm::Sha1 => Self::Sha1(Sha1::new()),
            Algorithm::Sha256 => Self::Sha256(Sha256::new()),
            Algorithm::Sha512 => Self::Sha512(Box::default()),
            Algorithm::XxHash64 => Self::XxHash64(Xxh64::new(0)),
            Algorithm::XxHash3 | Algorithm::XxHash128 => Self::XxHash3(Box::default()),
        }
    }

    /// Adds bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        match self {
            Self::Crc(crc) => crc.update(bytes),
            Self::Md5 => {}
            Self::Sha1(sha1) => sha1.update(bytes),
            Self::Sha256(sha256) => sha256.update(bytes),
            Self::Sha512(sha512) => sha512.update(bytes),
            Self::XxHash64(hash) => hash.update(bytes),
            Self::XxHash3(hash) => hash.update(bytes),
        }
    }

    /// The result. The caller supplies the MD5, which it computes for the ETag anyway.
    pub fn finish(self, algorithm: Algorithm, md5: &[u8; 16]) -> Sum {
        match self {
            Self::Crc(crc) => Sum::of_crc(algorithm, crc.finalize()),
            Self::Md5 => Sum::of(md5),
            Self::Sha1(sha1) => Sum::of(&sha1.finalize()),
            Self::Sha256(sha256) => Sum::of(&sha256.finalize()),
            Self::Sha512(sha512) => Sum::of(&sha512.finalize()),
            // In the order that xxHash calls canonical.
            Self::XxHash64(hash) => Sum::of(&hash.digest().to_be_bytes()),
            Self::XxHash3(hash) if algorithm == Algorithm::XxHash128 => {
                Sum::of(&hash.digest128().to_be_bytes())
            }
            Self::XxHash3(hash) => Sum::of(&hash.digest().to_be_bytes()),
        }
    }
}

/// A checksum's bytes: at most 64, as many as its algorithm has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Sum {
    bytes: [u8; 64],
    width: usize,
}

impl Sum {
    /// From a CRC value.
    pub fn of_crc(algorithm: Algorithm, value: u64) -> Self {
        let all = value.to_be_bytes();
        Self::of(&all[all.len() - algorithm.width()..])
    }

    /// From at most 64 bytes.
    pub fn of(slice: &[u8]) -> Self {
        let mut bytes = [0; 64];
        bytes[..slice.len()].copy_from_slice(slice);
        Self { bytes, width: slice.len() }
    }

    /// The bytes.
    pub fn as_slice(&self) -> &[u8] {
        &self.bytes[..self.width]
    }

    /// The bytes in base64.
    pub fn text(&self) -> String {
        BASE64.encode(self.as_slice())
    }
}

/// The CRC parameters, if the algorithm is a CRC.
pub fn crc(algorithm: Algorithm) -> Option<CrcAlgorithm> {
    match algorithm {
        Algorithm::Crc32 => Some(CrcAlgorithm::Crc32IsoHdlc),
        Algorithm::Crc32c => Some(CrcAlgorithm::Crc32Iscsi),
        Algorithm::Crc64Nvme => Some(CrcAlgorithm::Crc64Nvme),
        _ => None,
    }
}

/// The checksum of `bytes`, reusing their known MD5 and SHA-256.
pub fn sum_of(algorithm: Algorithm, bytes: &[u8], md5: &[u8; 16], sha256: &[u8; 32]) -> Sum {
    match (crc(algorithm), algorithm) {
        (Some(kind), _) => Sum::of_crc(algorithm, crc_fast::checksum(kind, bytes)),
        (None, Algorithm::Sha256) => Sum::of(sha256),
        (None, _) => {
            let mut running = Hasher::new(algorithm);
            running.update(bytes);
            running.finish(algorithm, md5)
        }
    }
}

/// The checksum of a whole in base64.
pub fn text_of(algorithm: Algorithm, bytes: &[u8]) -> String {
    let mut running = Hasher::new(algorithm);
    running.update(bytes);
    let md5 = match algorithm {
        Algorithm::Md5 => md5(bytes),
        _ => [0; 16], // not asked for
    };
    running.finish(algorithm, &md5).text()
}
