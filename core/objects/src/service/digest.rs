//! What is computed of a body while it passes, and the comparison with what the client claims.
//!
//! Costs on a small processor with SHA extensions, for 1 MiB: MD5 1.3 ms, SHA-256 0.6 ms, a CRC 0.05 ms.
//! MD5 is the bottleneck and cannot be split, so it runs beside everything else, and by the crate whose
//! single stream was fastest here (800 MiB/s a core, where `md-5` reached 630; a test compares the two).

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
    /// Of a body that is one block with this SHA-256.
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

/// The digests of a body that comes in chunks: everything that must see the bytes in order.
pub(super) struct Digester {
    pub(super) md5: Md5State,
    pub(super) others: Others,
}

/// All but the MD5, which is by far the most work and is done for several bodies at once.
pub(super) struct Others {
    size: u64,
    sha256: Option<Context>,
    algorithm: Algorithm,
    running: Hasher,
}

impl Digester {
    /// `sha256` says whether the whole body's SHA-256 is wanted, too.
    pub(super) fn new(algorithm: Algorithm, sha256: bool) -> Self {
        // Where SHA-256 is the checksum anyway, it is computed once.
        let sha256 = (sha256 && algorithm != Algorithm::Sha256).then(|| Context::new(&SHA256));
        Self {
            md5: Md5State::new(),
            others: Others {
                size: 0,
                sha256,
                algorithm,
                running: Hasher::new(algorithm),
            },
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

impl Others {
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
            _ => self
                .sha256
                .and_then(|sha256| sha256.finish().as_ref().try_into().ok()),
        };
        Digests {
            size: self.size,
            md5,
            sha256,
            algorithm: self.algorithm,
            sum,
        }
    }
}

/// What the client claims, read and ready to be compared.
pub(super) struct Claims {
    pub(super) length: Option<u64>,
    pub(super) sha256: Option<[u8; 32]>,
    pub(super) algorithm: Algorithm,
    md5: Option<[u8; 16]>,
    expected: Expected,
    trailer: Option<TrailerValue>,
}

impl Claims {
    /// Fails where a claim cannot be read, before any byte of the body is.
    pub(super) fn new(verify: Verify) -> Result<Self, ObjectError> {
        let algorithm = verify.checksum.algorithm();
        let (expected, trailer) = match verify.checksum {
            ChecksumSpec::Default | ChecksumSpec::Compute(_) => (Expected::Nothing, None),
            ChecksumSpec::Expect(_, text) => (Expected::read(algorithm, text)?, None),
            ChecksumSpec::Trailer(_, trailer) => (Expected::Nothing, Some(trailer)),
        };
        let Verify {
            content_length: length,
            md5,
            sha256,
            ..
        } = verify;
        Ok(Self {
            length,
            sha256,
            algorithm,
            md5,
            expected,
            trailer,
        })
    }

    /// Compares everything that was claimed. Answers the checksum to keep.
    pub(super) fn check(self, found: &Digests) -> Result<Checksum, ObjectError> {
        if let Some(expected) = self.length.filter(|length| *length != found.size) {
            return Err(ObjectError::Length {
                expected,
                got: found.size,
            });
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
            Expected::Sum(sum, text) if sum != found.sum => Err(ObjectError::Checksum {
                algorithm,
                expected: text,
                got: found.sum.text(),
            }),
            Expected::Sum(..) | Expected::Nothing => Ok(Checksum {
                algorithm: algorithm.name().into(),
                composite: false,
                value: found.sum.text(),
            }),
        }
    }
}

/// The MD5 of parts' MD5s, and `-N`: what S3 gives a multipart object as ETag.
pub(super) fn multipart_etag<'a>(etags: impl ExactSizeIterator<Item = &'a str>) -> String {
    let count = etags.len();
    let mut md5 = Md5State::new();
    for etag in etags {
        let mut bytes = [0; 16];
        match hex::decode_to_slice(etag, &mut bytes) {
            Ok(()) => md5.update(&bytes),
            // A part made by a copy of a multipart object could have such an ETag; any stable input will do.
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
    let number = |sum: Sum| {
        sum.as_slice()
            .iter()
            .fold(0_u64, |n, byte| (n << 8) | u64::from(*byte))
    };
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
            (
                Algorithm::Sha256,
                "15e2b0d3c33891ebb0f1ef609ec419420c20e320ce94c65fbc8c3312448eb225",
            ),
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
        assert_eq!(
            hex::encode(digest(Algorithm::Sha1, bytes).md5),
            "25f9e794323b453885f5181f1b624d0b"
        );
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
            let parts = whole
                .chunks(3000)
                .map(|part| (digest(algorithm, part).sum, part.len() as u64));
            assert!(
                joined(algorithm, parts) == Some(digest(algorithm, &whole).sum),
                "{algorithm}"
            );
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
        let length = Verify {
            content_length: Some(5),
            ..Verify::default()
        };
        assert!(matches!(
            check(length),
            Err(ObjectError::Length { expected: 5, got: 4 })
        ));
        let md5 = Verify {
            md5: Some([0; 16]),
            ..Verify::default()
        };
        assert!(matches!(check(md5), Err(ObjectError::Md5 { .. })));
        let sha = Verify {
            sha256: Some([0; 32]),
            ..Verify::default()
        };
        assert!(matches!(check(sha), Err(ObjectError::Sha256 { .. })));
        let spec = |checksum| Verify {
            checksum,
            ..Verify::default()
        };
        let crc = Algorithm::Crc64Nvme;
        assert!(check(spec(ChecksumSpec::Expect(crc, right.clone()))).is_ok());
        let wrong = BASE64.encode([1; 8]);
        assert!(matches!(
            check(spec(ChecksumSpec::Expect(crc, wrong.clone()))),
            Err(ObjectError::Checksum { .. })
        ));
        let short = ChecksumSpec::Expect(crc, "AAAA".into());
        assert!(matches!(
            check(spec(short)),
            Err(ObjectError::ChecksumText { .. })
        ));
        let trailer = |value: Option<String>| spec(ChecksumSpec::Trailer(crc, Box::new(move || value)));
        assert!(check(trailer(Some(right))).is_ok());
        assert!(matches!(
            check(trailer(Some(wrong))),
            Err(ObjectError::Checksum { .. })
        ));
        assert!(matches!(check(trailer(None)), Err(ObjectError::NoTrailer(_))));
    }
}
