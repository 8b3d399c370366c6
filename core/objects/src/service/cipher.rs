//! Object encryption with AES-256 in counter mode.
//!
//! A *run* is a whole object or one part. Its key is derived with HKDF-SHA-256 (RFC 5869) from the master key and a
//! random salt, so no two runs share a key stream and every counter starts at zero. Any range can be decrypted on its
//! own. There is no authentication tag, because blocks are content-addressed from a hash-chained log and verified on
//! every read.
//!
//! The master key is either the node's `secret.key` (SSE-S3), or a customer key that is never stored (SSE-C). The event
//! records the salt and a key check value, which detects a wrong key before any data is read.

use super::ObjectError;
use bytes::{Bytes, BytesMut};
use hkdf::Hkdf;
use sha2::Sha256;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use stead_auth::SecretBox;
use stead_block::extents::KeyStream;
use stead_event::body::{Encryption, KeyHolder, Part};
use stead_runtime::Rng;
use stead_view::ObjectRecord;
use subtle::ConstantTimeEq;

const BYTES_INFO: &[u8] = b"stead object bytes 1";
/// Which of the node's derived keys it is.
const NODE_PURPOSE: &str = "object encryption";
const CHECK_INFO: &[u8] = b"stead object check 1";

/// A 256-bit SSE-C key. `Debug` omits it.
#[derive(Clone)]
pub struct CustomerKey(Arc<[u8; 32]>);

impl CustomerKey {
    /// Wraps the key's bytes.
    pub fn new(key: [u8; 32]) -> Self {
        Self(Arc::new(key))
    }
}

impl fmt::Debug for CustomerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CustomerKey")
    }
}

/// The requested encryption of an object.
#[derive(Clone, Debug, Default)]
pub enum EncryptionMode {
    /// Follows the bucket's configuration.
    #[default]
    BucketDefault,
    /// SSE-S3, with the node's key.
    Node,
    /// SSE-C, with the client's key.
    Customer(CustomerKey),
}

/// The master key from which the keys of runs are derived.
#[derive(Clone)]
pub(super) enum Secret {
    Node(SecretBox),
    Customer(CustomerKey),
}

impl Secret {
    fn derive(&self, salt: &[u8], info: &[u8]) -> [u8; 32] {
        match self {
            Self::Node(secrets) => derive(&secrets.sign(NODE_PURPOSE, &[]), salt, info),
            Self::Customer(key) => derive(&*key.0, salt, info),
        }
    }

    fn check(&self, salt: &[u8]) -> String {
        hex::encode(&self.derive(salt, CHECK_INFO)[..16])
    }

    /// A new run's cipher, and its salt.
    pub(super) fn begin(&self, rng: &Rng) -> (Cipher, String) {
        let salt: [u8; 16] = rng.bytes();
        (self.cipher(&salt), hex::encode(salt))
    }

    pub(super) fn cipher(&self, salt: &[u8]) -> Cipher {
        Cipher(Arc::new(self.derive(salt, BYTES_INFO)))
    }

    /// The encryption record of a run with this salt.
    pub(super) fn describe(&self, salt: String) -> Encryption {
        let holder = match self {
            Self::Node(_) => KeyHolder::Node,
            Self::Customer(_) => KeyHolder::Customer,
        };
        let bytes = hex::decode(&salt).unwrap_or_default();
        Encryption { check: self.check(&bytes), holder, salt }
    }
}

/// HKDF-SHA-256 of one output block.
fn derive(key: &[u8], salt: &[u8], info: &[u8]) -> [u8; 32] {
    let mut out = [0; 32];
    // The only limit is 255 blocks of output.
    Hkdf::<Sha256>::new(Some(salt), key).expand(info, &mut out).expect("one block can be had");
    out
}

/// The key stream of one run.
#[derive(Clone)]
pub(super) struct Cipher(Arc<[u8; 32]>);

impl Cipher {
    /// Encrypts or decrypts the bytes that begin at `offset` of the run.
    pub(super) fn apply(&self, offset: u64, bytes: &mut [u8]) {
        stead_cipher::apply(&self.0, offset, bytes);
    }
}

/// Decrypts the runs of an object in order.
pub(super) struct Runs {
    secret: Secret,
    runs: Vec<(Range<u64>, Cipher)>,
    at: u64,
}

impl Runs {
    /// The runs of a stored object. Fails if the key is missing or wrong.
    pub(super) fn of(
        record: &ObjectRecord,
        secrets: &SecretBox,
        key: Option<&CustomerKey>,
    ) -> Result<Option<Self>, ObjectError> {
        Self::new(record.encryption.as_ref(), &record.parts, record.size, secrets, key)
    }

    /// Like [`Self::of`], for an object that is not committed yet.
    pub(super) fn new(
        encryption: Option<&Encryption>,
        parts: &[Part],
        size: u64,
        secrets: &SecretBox,
        key: Option<&CustomerKey>,
    ) -> Result<Option<Self>, ObjectError> {
        let Some(encryption) = encryption else {
            return match key {
                Some(_) => Err(ObjectError::NotEncrypted),
                None => Ok(None),
            };
        };
        let secret = open(encryption, secrets, key)?;
        let damaged = || ObjectError::Damaged("an object's salt".into());
        let cipher = |salt: &str| -> Result<Cipher, ObjectError> {
            Ok(secret.cipher(&hex::decode(salt).map_err(|_| damaged())?))
        };
        let runs = if parts.iter().all(|part| part.salt.is_none()) {
            vec![(0..size, cipher(&encryption.salt)?)]
        } else {
            let mut start = 0;
            let run = |part: &Part| {
                let range = start..start + part.size;
                start = range.end;
                Ok((range, cipher(part.salt.as_deref().ok_or_else(damaged)?)?))
            };
            parts.iter().map(run).collect::<Result<_, ObjectError>>()?
        };
        Ok(Some(Self { secret, runs, at: 0 }))
    }

    /// The key for an extent tree, whose nodes hold the salts instead of its event.
    pub(super) fn secret(&self) -> &Secret {
        &self.secret
    }

    /// Starts at this offset in the object.
    pub(super) fn from(mut self, offset: u64) -> Self {
        self.at = offset;
        self
    }

    /// Decrypts the next bytes.
    pub(super) fn next(&mut self, bytes: Bytes) -> Bytes {
        let mut bytes = bytes.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
        let mut rest = &mut bytes[..];
        let first = self.runs.partition_point(|(range, _)| range.end <= self.at);
        for (range, cipher) in &self.runs[first..] {
            let here = (range.end - self.at).min(rest.len() as u64) as usize;
            let (now, later) = rest.split_at_mut(here);
            cipher.apply(self.at - range.start, now);
            self.at += here as u64;
            rest = later;
            if rest.is_empty() {
                break;
            }
        }
        bytes.freeze()
    }
}

/// Converts an object's stored bytes from the key of one cluster or tenant to that of another.
pub struct Rekey(Runs, Runs);

impl Rekey {
    /// Updates `record` for the key `to`. Returns `None` if that key can already read the object.
    pub fn new(
        record: &mut ObjectRecord,
        from: &SecretBox,
        to: &SecretBox,
    ) -> Result<Option<Self>, ObjectError> {
        let is_foreign = |own: &&Encryption| own.holder == KeyHolder::Node && open(own, to, None).is_err();
        let Some(salt) = record.encryption.as_ref().filter(is_foreign).map(|own| own.salt.clone()) else {
            return Ok(None);
        };
        let old = Runs::of(record, from, None)?;
        record.encryption = Some(Secret::Node(to.newest()).describe(salt));
        Ok(old.zip(Runs::of(record, to, None)?).map(|(old, new)| Self(old, new)))
    }

    /// Converts the next bytes.
    pub fn convert(&mut self, bytes: Bytes) -> Bytes {
        self.1.next(self.0.next(bytes))
    }

    /// Converts one block of an extent tree. It keeps its salt.
    pub fn convert_block(&self, (salt, offset): KeyStream, block: Bytes) -> Bytes {
        let mut bytes = Vec::from(block);
        for runs in [&self.0, &self.1] {
            runs.secret.cipher(&salt).apply(offset, &mut bytes);
        }
        bytes.into()
    }
}

/// The master key of an object or an upload. Fails if a customer key is missing or wrong.
pub(super) fn open(
    encryption: &Encryption,
    secrets: &SecretBox,
    key: Option<&CustomerKey>,
) -> Result<Secret, ObjectError> {
    let candidates = match (encryption.holder, key) {
        (KeyHolder::Node, None) => secrets.generations().into_iter().map(Secret::Node).collect(),
        (KeyHolder::Node, Some(_)) => return Err(ObjectError::NotEncrypted),
        (KeyHolder::Customer, Some(key)) => vec![Secret::Customer(key.clone())],
        (KeyHolder::Customer, None) => return Err(ObjectError::CustomerKeyRequired),
    };
    let salt = hex::decode(&encryption.salt).unwrap_or_default();
    let is_right = |secret: &Secret| secret.check(&salt).as_bytes().ct_eq(encryption.check.as_bytes()).into();
    candidates.into_iter().find(is_right).ok_or_else(|| match encryption.holder {
        KeyHolder::Customer => ObjectError::WrongKey,
        KeyHolder::Node => {
            ObjectError::Behind("this node lacks the object's encryption key; see `stead doctor`".into())
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_range_is_decrypted_alone() {
        let secret = Secret::Customer(CustomerKey::new([7; 32]));
        let (cipher, salt) = secret.begin(&Rng::seeded(1));
        let plain: Vec<u8> = (0..5000_u32).map(|n| n as u8).collect();
        let mut stored = plain.clone();
        for (at, chunk) in stored.chunks_mut(999).enumerate() {
            cipher.apply(at as u64 * 999, chunk);
        }
        assert_ne!(stored, plain);
        for start in [0, 1, 15, 16, 17, 999, 4998] {
            let mut part = stored[start..].to_vec();
            cipher.apply(start as u64, &mut part);
            assert_eq!(part, plain[start..], "{start}");
        }
        let again = secret.cipher(&hex::decode(salt).unwrap());
        again.apply(0, &mut stored);
        assert_eq!(stored, plain);
    }

    #[test]
    fn another_key_is_told() {
        let secrets = SecretBox::new([1; 32]);
        let key = CustomerKey::new([7; 32]);
        let secret = Secret::Customer(key.clone());
        let encryption = secret.describe(secret.begin(&Rng::seeded(1)).1);
        assert!(open(&encryption, &secrets, Some(&key)).is_ok());
        let other = CustomerKey::new([8; 32]);
        assert!(matches!(open(&encryption, &secrets, Some(&other)), Err(ObjectError::WrongKey)));
        assert!(matches!(open(&encryption, &secrets, None), Err(ObjectError::CustomerKeyRequired)));
        let own = Secret::Node(secrets.clone());
        let encryption = own.describe(own.begin(&Rng::seeded(2)).1);
        assert!(open(&encryption, &secrets, None).is_ok());
        assert!(open(&encryption, &SecretBox::new([2; 32]), None).is_err());
    }
}
