//! Ed25519 keys and signed messages.

use super::ProtocolError;
use ed25519_dalek::{Signature, Signer, SigningKey, VerifyingKey};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt;
use stead_runtime::Rng;

/// A public key. Its text and JSON form is 64 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PublicKey(#[serde(with = "hex_array")] [u8; 32]);

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// A signing key. Its JSON form is the secret itself.
#[derive(Clone, Serialize, Deserialize)]
pub struct SecretKey(#[serde(with = "hex_array")] [u8; 32]);

impl SecretKey {
    /// Generates a key.
    pub fn generate(rng: &Rng) -> Self {
        Self(rng.bytes())
    }

    #[cfg(test)]
    pub(crate) fn from_seed(seed: [u8; 32]) -> Self {
        Self(seed)
    }

    /// The key that verifies this key's signatures.
    pub fn public(&self) -> PublicKey {
        PublicKey(SigningKey::from_bytes(&self.0).verifying_key().to_bytes())
    }

    pub(crate) fn sign<M: Message>(&self, message: &M) -> Signed {
        let payload = serde_json::to_string(message).expect("messages have only string keys");
        let signature = SigningKey::from_bytes(&self.0).sign(signed_text::<M>(&payload).as_bytes());
        Signed { key: self.public(), payload, signature: signature.to_bytes() }
    }
}

/// A type that can be signed.
pub(crate) trait Message: Serialize + DeserializeOwned {
    /// Part of the signed text, so that a signature for one type is invalid for all others.
    const DOMAIN: &'static str;
}

fn signed_text<M: Message>(payload: &str) -> String {
    format!("stead mirror edge v1 {}\n{payload}", M::DOMAIN)
}

/// A message with its signature. The payload stays text, so fields of a newer release do not break the signature.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Signed {
    pub key: PublicKey,
    payload: String,
    #[serde(with = "hex_array")]
    signature: [u8; 64],
}

impl Signed {
    /// Returns the message if `signer` signed it.
    pub fn verify<M: Message>(&self, signer: PublicKey) -> Result<M, ProtocolError> {
        let text = signed_text::<M>(&self.payload);
        VerifyingKey::from_bytes(&signer.0)
            .and_then(|key| key.verify_strict(text.as_bytes(), &Signature::from_bytes(&self.signature)))
            .map_err(|_| ProtocolError::Signature)?;
        Ok(serde_json::from_str(&self.payload)?)
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("all fields are strings")
    }
}

mod hex_array {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&hex::encode(bytes))
    }

    pub fn deserialize<'de, D: Deserializer<'de>, const N: usize>(input: D) -> Result<[u8; N], D::Error> {
        let mut bytes = [0; N];
        hex::decode_to_slice(String::deserialize(input)?, &mut bytes).map_err(D::Error::custom)?;
        Ok(bytes)
    }
}
