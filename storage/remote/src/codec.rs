//! The format of records in a pack.
//!
//! A plain record is the data followed by a CRC-32C of its label and the data. An encrypted record is the
//! ChaCha20-Poly1305 ciphertext and tag, with the label as associated data and the record's offset as the nonce. Each
//! pack has its own key, derived with HKDF-SHA-256 from the master key and the pack's random id.

use bytes::Bytes;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Prk, Salt};
use stead_runtime::{Buffer, Rng};

/// The name of a pack. It must be unique for each content that is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PackId(pub [u8; 16]);

impl PackId {
    /// Parses 32 hexadecimal digits.
    pub fn parse(text: &str) -> Option<Self> {
        hex::decode(text).ok()?.try_into().ok().map(Self)
    }

    /// The name of the pack's object.
    pub fn name(&self) -> String {
        format!("packs/{}", hex::encode(self.0))
    }
}

/// Encodes and verifies records.
#[derive(Clone)]
pub struct Codec(Option<Prk>);

impl Codec {
    /// Encrypts if there is a key.
    pub fn new(key: Option<&[u8; 32]>) -> Self {
        Self(key.map(|key| Salt::new(HKDF_SHA256, b"stead packs 1").extract(key)))
    }

    /// The bytes that a record adds to its data.
    pub fn overhead(&self) -> u32 {
        if self.0.is_some() { 16 } else { 4 }
    }

    fn key(&self, pack: &PackId) -> Option<LessSafeKey> {
        let info = [&pack.0[..]];
        let key = self.0.as_ref()?.expand(&info, &CHACHA20_POLY1305);
        Some(LessSafeKey::new(UnboundKey::from(key.expect("HKDF can produce 32 bytes"))))
    }

    /// Returns the data of a record, or `None` if it is not what was written at this offset with this label.
    pub fn decode(&self, pack: &PackId, offset: u32, label: &[u8], mut record: Bytes) -> Option<Bytes> {
        let length = record.len().checked_sub(self.overhead() as usize)?;
        let Some(key) = self.key(pack) else {
            let sum = record.split_off(length);
            return (sum[..] == checksum(label, &record)).then_some(record);
        };
        let mut data = Vec::from(record);
        key.open_in_place(nonce(offset), Aad::from(label), &mut data).ok()?;
        data.truncate(length);
        Some(data.into())
    }

    /// Encodes a whole object: a random id, then one record that is labelled with the object's name.
    pub fn seal(&self, name: &str, data: &[u8], rng: &Rng) -> Bytes {
        let mut object = PackBuilder::new(self, PackId(rng.bytes()), stead_runtime::Buffers::new(0).take());
        object.bytes.extend(object.id.0);
        object.push(name.as_bytes(), data);
        object.finish()
    }

    /// The inverse of [`Self::seal`].
    pub fn unseal(&self, name: &str, object: Bytes) -> Option<Bytes> {
        let id = PackId(*object.first_chunk()?);
        self.decode(&id, 16, name.as_bytes(), object.slice(16..))
    }
}

/// A pack that is being filled.
pub struct PackBuilder {
    /// The pack's id.
    pub id: PackId,
    key: Option<LessSafeKey>,
    pub(crate) bytes: Buffer,
}

impl PackBuilder {
    /// Starts a pack in an empty buffer.
    pub fn new(codec: &Codec, id: PackId, bytes: Buffer) -> Self {
        Self { id, key: codec.key(&id), bytes }
    }

    /// The size so far.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Appends a record and returns its offset.
    pub fn push(&mut self, label: &[u8], data: &[u8]) -> u32 {
        let offset = self.bytes.len();
        self.bytes.extend_from_slice(data);
        match &self.key {
            Some(key) => {
                let tag = key.seal_in_place_separate_tag(
                    nonce(offset as u32),
                    Aad::from(label),
                    &mut self.bytes[offset..],
                );
                self.bytes.extend_from_slice(tag.expect("a block is far below the cipher's limit").as_ref());
            }
            None => self.bytes.extend(checksum(label, data)),
        }
        offset as u32
    }

    /// The content of the pack's object.
    pub fn finish(self) -> Bytes {
        self.bytes.share()
    }
}

fn nonce(offset: u32) -> Nonce {
    let mut nonce = [0; 12];
    nonce[8..].copy_from_slice(&offset.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

fn checksum(label: &[u8], data: &[u8]) -> [u8; 4] {
    let mut digest = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
    digest.update(label);
    digest.update(data);
    (digest.finalize() as u32).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_byte_name_or_key_is_detected() {
        let (rng, data) = (Rng::seeded(1), b"a secret message");
        for key in [None, Some(&[7; 32])] {
            let codec = Codec::new(key);
            let object = codec.seal("name", data, &rng);
            assert_eq!(object.windows(data.len()).any(|window| window == data), key.is_none());
            assert_eq!(codec.unseal("name", object.clone()).unwrap(), data[..]);
            assert_eq!(codec.unseal("other", object.clone()), None);
            assert_eq!(Codec::new(Some(&[8; 32])).unseal("name", object.clone()), None);
            for index in 16..object.len() {
                let mut changed = object.to_vec();
                changed[index] ^= 1;
                assert_eq!(codec.unseal("name", changed.into()), None);
                assert_eq!(codec.unseal("name", object.slice(..index)), None);
            }
        }
    }
}
