//! Encryption of secrets at rest, with XChaCha20-Poly1305 under the node's storage key.
//!
//! The log is readable text, so events contain only sealed secrets. The key is outside the log, in `<data>/secret.key`
//! (mode 0600), so a copy of the log alone reveals no secrets.

mod rotation;

use crate::keyring::Keyring;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use chacha20poly1305::aead::{Aead, Payload};
use chacha20poly1305::{Key, KeyInit, XChaCha20Poly1305, XNonce};
use hmac::{Hmac, Mac};
use sha2::Sha256;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use stead_event::Tenant;
use stead_runtime::Rng;
use stead_view::Views;

const NONCE_BYTES: usize = 24;

/// Why a secret cannot be sealed or opened, or the storage key not be read.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    /// `secret.key` cannot be read or created.
    #[error("{path}: {source}")]
    File {
        /// The file.
        path: String,
        /// The system's words.
        source: io::Error,
    },
    /// `secret.key` is not 32 bytes.
    #[error("{0} does not contain a 32-byte key")]
    Malformed(String),
    /// Decryption failed: the key is wrong, or the data was modified.
    #[error("cannot decrypt the secret with this node's secret.key")]
    Decryption,
}

/// Encrypts and decrypts secrets. Cheap to clone. `Debug` omits the key.
#[derive(Clone)]
pub struct SecretBox(Arc<Inner>, Option<Arc<rotation::Rotation>>);

struct Inner {
    cipher: XChaCha20Poly1305,
    /// A derived key, so that signatures reveal nothing about the encryption key.
    signing: [u8; 32],
}

impl std::fmt::Debug for SecretBox {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SecretBox")
    }
}

impl SecretBox {
    /// Under a key that is known already.
    pub fn new(key: [u8; 32]) -> Self {
        Self(
            Arc::new(Inner {
                cipher: XChaCha20Poly1305::new(&Key::from(key)),
                signing: hmac(&key, b"stead signing key 1"),
            }),
            None,
        )
    }

    /// Follows the rotations of a tenant's key. The box then seals under the newest key, and opens under any.
    #[must_use]
    pub fn with_rotation(&self, views: Views, keyring: Keyring, tenant: Tenant) -> Self {
        Self(self.0.clone(), Some(Arc::new(rotation::Rotation::new(views, keyring, tenant))))
    }

    /// The newest key alone. [`Self::sign`] otherwise uses the first, so that stored signatures stay valid.
    #[must_use]
    pub fn newest(&self) -> Self {
        self.rotated().map_or_else(|| Self(self.0.clone(), None), |(_, key)| key)
    }

    /// Every key, newest first.
    pub fn generations(&self) -> Vec<Self> {
        let later = self.1.as_ref().map(|rotation| rotation.generations()).unwrap_or_default();
        later.iter().map(|(_, key)| key.clone()).chain([Self(self.0.clone(), None)]).collect()
    }

    fn rotated(&self) -> Option<(String, Self)> {
        self.1.as_ref()?.generations().first().cloned()
    }

    /// HMAC-SHA256 of `text` under the node's signing key. `purpose` provides domain separation.
    pub fn sign(&self, purpose: &str, text: &[u8]) -> [u8; 32] {
        hmac(&hmac(&self.0.signing, purpose.as_bytes()), text)
    }

    /// Reads the key from `path`, which must exist.
    pub fn read(path: &Path) -> Result<Self, SecretError> {
        let failed = |source| SecretError::File { path: path.display().to_string(), source };
        let mut bytes = Vec::with_capacity(33);
        let file = std::fs::File::open(path).map_err(failed)?;
        file.take(33).read_to_end(&mut bytes).map_err(failed)?;
        let key = bytes.try_into().map_err(|_| SecretError::Malformed(path.display().to_string()))?;
        Ok(Self::new(key))
    }

    /// Seals `secret` for `access_key` (which it is bound to): base64 of nonce and ciphertext, after `KEY_ID:` once
    /// the key has been rotated.
    pub fn seal(&self, access_key: &str, secret: &str, rng: &Rng) -> String {
        if let Some((id, key)) = self.rotated() {
            return format!("{id}:{}", key.seal(access_key, secret, rng));
        }
        let nonce: [u8; NONCE_BYTES] = rng.bytes();
        let payload = Payload { msg: secret.as_bytes(), aad: access_key.as_bytes() };
        let sealed = self.0.cipher.encrypt(&XNonce::from(nonce), payload);
        // The cipher's only limit is 256 GiB a message.
        let sealed = sealed.expect("a secret is short");
        BASE64.encode([&nonce[..], &sealed].concat())
    }

    /// Decrypts the output of [`Self::seal`] for the same access key.
    pub fn unseal(&self, access_key: &str, sealed: &str) -> Result<String, SecretError> {
        if let Some(((id, sealed), rotation)) = sealed.split_once(':').zip(self.1.as_ref()) {
            let key = rotation.keyring.secrets(id).ok_or(SecretError::Decryption)?;
            return key.unseal(access_key, sealed);
        }
        let sealed = BASE64.decode(sealed).map_err(|_| SecretError::Decryption)?;
        let (nonce, sealed) = sealed.split_first_chunk::<NONCE_BYTES>().ok_or(SecretError::Decryption)?;
        let payload = Payload { msg: sealed, aad: access_key.as_bytes() };
        let opened =
            self.0.cipher.decrypt(&XNonce::from(*nonce), payload).map_err(|_| SecretError::Decryption)?;
        String::from_utf8(opened).map_err(|_| SecretError::Decryption)
    }
}

fn hmac(key: &[u8; 32], text: &[u8]) -> [u8; 32] {
    let mut mac =
        <Hmac<Sha256> as hmac::KeyInit>::new_from_slice(key).expect("HMAC takes a key of any length");
    mac.update(text);
    mac.finalize().into_bytes().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_sealed_opens_only_for_its_key_and_with_its_box() {
        let rng = Rng::seeded(1);
        let secrets = SecretBox::new([7; 32]);
        let sealed = secrets.seal("SDA", "s3cret", &rng);
        assert!(!sealed.contains("s3cret"));
        assert_ne!(sealed, secrets.seal("SDA", "s3cret", &rng));
        assert_eq!(secrets.unseal("SDA", &sealed).unwrap(), "s3cret");
        assert!(secrets.unseal("SDB", &sealed).is_err());
        assert!(SecretBox::new([8; 32]).unseal("SDA", &sealed).is_err());
        assert!(secrets.unseal("SDA", "AAAA").is_err() && secrets.unseal("SDA", "%").is_err());
    }

    #[test]
    fn the_key_file_must_hold_exactly_one_key() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("secret.key");
        assert!(SecretBox::read(&path).is_err());

        std::fs::write(&path, [7; 32]).unwrap();
        let sealed = SecretBox::new([7; 32]).seal("k", "v", &Rng::seeded(2));
        assert_eq!(SecretBox::read(&path).unwrap().unseal("k", &sealed).unwrap(), "v");

        std::fs::write(&path, [0; 33]).unwrap();
        assert!(matches!(SecretBox::read(&path), Err(SecretError::Malformed(_))));
    }
}
