//! Computes the digests of a streaming body, and verifies those that the client declared.
//!
//! On a small CPU with SHA extensions, 1 MiB takes 1.3 ms for MD5, 0.6 ms for SHA-256 and 0.05 ms for a CRC. MD5 is
//! sequential, so it runs concurrently with the rest. It uses `md5-many`, which reaches 800 MiB/s per core against 630
//! for `md-5`. A test compares their results.

use super::checksum::{Algorithm, ChecksumSpec, Expected};
use super::{ObjectError, TrailerValue, Verify};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use md5_many::{Md5State, md5};
use ring::digest::{Context, SHA256};
use stead_checksum::{Hasher, Sum, crc, sum_of};
use stead_event::body::Checksum;

/// The digests of a whole body.
pub(super) struct Digests {
    pub(super) size: u64,
    pub(super) md5: [u8; 16],
    sha256: Option<[u8; 32]>,
    algorithm: Algorithm,
    sum: Sum,
}

impl Digests {
    /// The digests of a single block whose SHA-256 is known.
    pub(super) fn of_block(bytes: &[u8], sha256: [u8; 32], algorithm: Algorithm) -> Self {
        let md5 = md5(bytes);
        Self {
            size: bytes.len() as u64,
            md5,
            sha256: Some(sha256),
            algorithm,
            sum: sum_of(algorithm, bytes, &md5, &sha256),
        }
    }
}

/// Computes the digests that must see a body's chunks in order.
pub(super) struct Digester {
    pub(super) md5: Md5State,
    pub(super) others: SerialDigests,
}

/// All digests except MD5, which is computed for several bodies at once.
pub(super) struct SerialDigests {
    size: u64,
    sha256: Option<Context>,
    algorithm: Algorithm,
    running: Hasher,
}

impl Digester {
    /// `sha256` also requests the SHA-256 of the whole body.
    pub(super) fn new(algorithm: Algorithm, sha256: bool) -> Self {
        // Do not compute SHA-256 twice if it is also the checksum.
        let sha256 = (sha256 && algorithm != Algorithm::Sha256).then(|| Context::new(&SHA256));
        Self {
            md5: Md5State::new(),
            others: SerialDigests { size: 0, sha256, algorithm, running: Hasher::new(algorithm) },
        }
    }

    /// Everything, on the calling thread.
    pub(super) fn update(&mut self, bytes: &[u8]) {
        self.md5.update(bytes);
        self.others.update(bytes);
    }

    pub(super) fn finish(self) -> Digests {
        self.others.finish(self.md5.finalize())
    }
}

impl SerialDigests {
    pub(super) fn update(&mut self, bytes: &[u8]) {
        self.size += bytes.len() as u64;
        if let Some(sha256) = &mut self.sha256 {
            sha256.update(bytes);
        }
        self.running.update(bytes);
    }

    fn finish(self, md5: [u8; 16]) -> Digests {
        let sum = self.running.finish(self.algorithm, &md5);
        let sha256 = match self.algorithm {
            Algorithm::Sha256 => sum.as_slice().try_into().ok(),
            _ => self.sha256.and_then(|sha256| sha256.finish().as_ref().try_into().ok()),
        };
        Digests { size: self.size, md5, sha256, algorithm: self.algorithm, sum }
    }
}

/// The parsed length and digests that the client declared.
pub(super) struct Claims {
    pub(super) length: Option<u64>,
    pub(super) sha256: Option<[u8; 32]>,
    pub(super) algorithm: Algorithm,
    md5: Option<[u8; 16]>,
    expected: Expected,
    trailer: Option<TrailerValue>,
}

impl Claims {
    /// Rejects a malformed declaration before the body is read.
    pub(super) fn new(verify: Verify) -> Result<Self, ObjectError> {
        let algorithm = verify.checksum.algorithm();
        let (expected, trailer) = match verify.checksum {
            ChecksumSpec::Default | ChecksumSpec::Compute(_) => (Expected::Nothing, None),
            ChecksumSpec::Expect(_, text) => (Expected::read(algorithm, text)?, None),
            ChecksumSpec::Trailer(_, trailer) => (Expected::Nothing, Some(trailer)),
        };
        let Verify { content_length: length, md5, sha256, .. } = verify;
        Ok(Self { length, sha256, algorithm, md5, expected, trailer })
    }

    /// Verifies all declared values. Returns the checksum to store.
    pub(super) fn check(self, found: &Digests) -> Result<Checksum, ObjectError> {
        if let Some(expected) = self.length.filter(|length| *length != found.size) {
            return Err(ObjectError::Length { expected, got: found.size });
        }
        if let Some(expected) = self.md5.filter(|md5| *md5 != found.md5) {
            let [expected, got] = [expected, found.md5].map(|md5| BASE64.encode(md5));
            return Err(ObjectError::Md5 { expected, got });
        }
        if let (Some(expected), Some(got)) = (self.sha256, found.sha256)
            && expected != got
        {
            let [expected, got] = [expected, got].map(hex::encode);
            return Err(ObjectError::Sha256 { expected, got });
        }
        let expected = match self.trailer {
            None => self.expected,
            Some(trailer) => {
                let text = trailer().ok_or(ObjectError::NoTrailer(self.algorithm))?;
                Expected::read(self.algorithm, text)?
            }
        };
        let algorithm = found.algorithm;
        match expected {
            Expected::Sum(sum, text) if sum != found.sum => {
                Err(ObjectError::Checksum { algorithm, expected: text, got: found.sum.text() })
            }
            Expected::Sum(..) | Expected::Nothing => {
                Ok(Checksum { algorithm: algorithm.name().into(), composite: false, value: found.sum.text() })
            }
        }
    }
}

/// S3's ETag of a multipart object: the MD5 of its parts' MD5s, followed by `-N`.
pub(super) fn multipart_etag<'a>(etags: impl ExactSizeIterator<Item = &'a str>) -> String {
    let count = etags.len();
    let mut md5 = Md5State::new();
    for etag in etags {
        let mut bytes = [0; 16];
        match hex::decode_to_slice(etag, &mut bytes) {
            Ok(()) => md5.update(&bytes),
            // A part that was copied from a multipart object can have such an ETag. Any stable input is sufficient.
            Err(_) => md5.update(etag.as_bytes()),
        }
    }
    format!("{}-{count}", hex::encode(md5.finalize()))
}

/// The checksum over the parts' checksums, as S3's `COMPOSITE` type has it, without `-N`.
pub(super) fn composite(algorithm: Algorithm, parts: impl Iterator<Item = Sum>) -> Sum {
    let mut digester = Digester::new(algorithm, false);
    parts.for_each(|part| digester.update(part.as_slice()));
    digester.finish().sum
}

/// The CRC of the whole from the parts' CRCs and sizes; `None` for an algorithm that has no such
/// arithmetic, or without parts.
pub(super) fn joined(algorithm: Algorithm, parts: impl Iterator<Item = (Sum, u64)>) -> Option<Sum> {
    let kind = crc(algorithm)?;
    let number = |sum: Sum| sum.as_slice().iter().fold(0_u64, |n, byte| (n << 8) | u64::from(*byte));
    let (crc, _) = parts
        .map(|(sum, size)| (number(sum), size))
        .reduce(|(a, before), (b, size)| (crc_fast::checksum_combine(kind, a, b, size), before + size))?;
    Some(Sum::of_crc(algorithm, crc))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sha2::{Digest as _, Sha256};

    fn digest(algorithm: Algorithm, bytes: &[u8]) -> Digests {
        let mut digester = Digester::new(algorithm, true);
        bytes.chunks(7).for_each(|chunk| digester.update(chunk));
        digester.finish()
    }

    /// The check values of the CRC catalogue and of the SHA standards, and what `xxhsum` prints, for `123456789`.
    #[test]
    fn known_values_and_both_ways_agree() {
        let hex = [
            (Algorithm::Crc32, "cbf43926"),
            (Algorithm::Crc32c, "e3069283"),
            (Algorithm::Crc64Nvme, "ae8b14860a799888"),
            (Algorithm::Sha1, "f7c3bc1d808e04732adf679965ccc34ca7ae3441"),
            (Algorithm::Sha256, "15e2b0d3c33891ebb0f1ef609ec419420c20e320ce94c65fbc8c3312448eb225"),
            (
                Algorithm::Sha512,
                "d9e6762dd1c8eaf6d61b3c6192fc408d4d6d5f1176d0c29169bc24e71c3f274ad27fcd5811b313d681f7e55ec02d73d499c95455b6b5bb503acf574fba8ffe85",
            ),
            (Algorithm::Md5, "25f9e794323b453885f5181f1b624d0b"),
            (Algorithm::XxHash64, "8cb841db40e6ae83"),
            (Algorithm::XxHash3, "72dcb18b67a17dff"),
            (Algorithm::XxHash128, "33119477ede5dcd5e9716427681d5860"),
        ];
        let bytes = b"123456789";
        let sha256: [u8; 32] = Sha256::digest(bytes).into();
        for (algorithm, known) in hex {
            let streamed = digest(algorithm, bytes);
            assert_eq!(hex::encode(streamed.sum.as_slice()), known, "{algorithm}");
            let at_once = Digests::of_block(bytes, sha256, algorithm);
            assert!(at_once.sum == streamed.sum && at_once.md5 == streamed.md5);
            assert_eq!(at_once.sha256, streamed.sha256);
        }
        assert_eq!(hex::encode(digest(Algorithm::Sha1, bytes).md5), "25f9e794323b453885f5181f1b624d0b");
    }

    proptest::proptest! {
        /// The fast implementation against RustCrypto's, over lengths around its block and buffer sizes.
        #[test]
        fn md5_agrees_with_another_implementation(
            bytes in proptest::collection::vec(proptest::num::u8::ANY, 0..5_000),
            cut in 1_usize..300,
        ) {
            let mut fast = Md5State::new();
            bytes.chunks(cut).for_each(|chunk| fast.update(chunk));
            proptest::prop_assert_eq!(hex::encode(fast.finalize()), hex::encode(md5::Md5::digest(&bytes)));
        }
    }

    #[test]
    fn crcs_of_parts_join_to_that_of_the_whole() {
        let whole: Vec<u8> = (0..10_000_u32).map(|n| (n * 7 % 251) as u8).collect();
        for algorithm in [Algorithm::Crc32, Algorithm::Crc32c, Algorithm::Crc64Nvme] {
            let parts = whole.chunks(3000).map(|part| (digest(algorithm, part).sum, part.len() as u64));
            assert!(joined(algorithm, parts) == Some(digest(algorithm, &whole).sum), "{algorithm}");
        }
        assert!(joined(Algorithm::Sha1, std::iter::empty()).is_none());
    }

    #[test]
    fn each_false_claim_is_found() {
        let sha256: [u8; 32] = Sha256::digest(b"body").into();
        let found = Digests::of_block(b"body", sha256, Algorithm::Crc64Nvme);
        let check = |verify: Verify| Claims::new(verify).and_then(|claims| claims.check(&found));
        let right = found.sum.text();
        assert_eq!(check(Verify::default()).unwrap().value, right);
        let length = Verify { content_length: Some(5), ..Verify::default() };
        assert!(matches!(check(length), Err(ObjectError::Length { expected: 5, got: 4 })));
        let md5 = Verify { md5: Some([0; 16]), ..Verify::default() };
        assert!(matches!(check(md5), Err(ObjectError::Md5 { .. })));
        let sha = Verify { sha256: Some([0; 32]), ..Verify::default() };
        assert!(matches!(check(sha), Err(ObjectError::Sha256 { .. })));
        let spec = |checksum| Verify { checksum, ..Verify::default() };
        let crc = Algorithm::Crc64Nvme;
        assert!(check(spec(ChecksumSpec::Expect(crc, right.clone()))).is_ok());
        let wrong = BASE64.encode([1; 8]);
        assert!(matches!(
            check(spec(ChecksumSpec::Expect(crc, wrong.clone()))),
            Err(ObjectError::Checksum { .. })
        ));
        let short = ChecksumSpec::Expect(crc, "AAAA".into());
        assert!(matches!(check(spec(short)), Err(ObjectError::ChecksumText { .. })));
        let trailer = |value: Option<String>| spec(ChecksumSpec::Trailer(crc, Box::new(move || value)));
        assert!(check(trailer(Some(right))).is_ok());
        assert!(matches!(check(trailer(Some(wrong))), Err(ObjectError::Checksum { .. })));
        assert!(matches!(check(trailer(None)), Err(ObjectError::NoTrailer(_))));
    }
}
