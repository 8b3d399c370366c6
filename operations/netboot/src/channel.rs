//! Authenticated encryption between an installer and a member, over the plain HTTP listener that firmware needs.
//!
//! Both sides derive one key from their Ed25519 node keys, by X25519. The installer gets the member's public key with
//! its image. The member gets the installer's with each report, and the approval code is its fingerprint.

use ed25519_dalek::{SigningKey, VerifyingKey};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;
use stead_module::auth::SecretBox;
use stead_runtime::Rng;

pub const MAX_MESSAGE_BYTES: usize = 64 << 10;

/// The member that an installer reports to, written as `KEY@ADDRESS:PORT`.
pub struct Server {
    pub key: String,
    pub address: SocketAddr,
}

impl fmt::Display for Server {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}@{}", self.key, self.address)
    }
}

impl FromStr for Server {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = text
            .split_once('@')
            .and_then(|(key, address)| Some(Self { key: key.into(), address: address.parse().ok()? }));
        parsed.ok_or_else(|| "stead.server must be KEY@ADDRESS:PORT".into())
    }
}

/// The node id that belongs to a secret key.
pub fn public_key(secret: &[u8; 32]) -> String {
    hex::encode(SigningKey::from_bytes(secret).verifying_key())
}

pub struct Channel(SecretBox);

impl Channel {
    pub fn new(secret: &[u8; 32], peer: &str) -> Result<Self, &'static str> {
        let mut bytes = [0; 32];
        let key = hex::decode_to_slice(peer, &mut bytes)
            .ok()
            .and_then(|()| VerifyingKey::from_bytes(&bytes).ok())
            .filter(|key| !key.is_weak() && hex::encode(key) == peer)
            .ok_or("invalid public key")?;
        let scalar = SigningKey::from_bytes(secret).to_scalar_bytes();
        let shared = key.to_montgomery().mul_clamped(scalar);
        // Several Ed25519 keys give the same shared point, so the hash covers both keys.
        let mut keys = [public_key(secret), peer.to_owned()];
        keys.sort();
        let hash = Sha256::new_with_prefix("stead netboot channel")
            .chain_update(shared.as_bytes())
            .chain_update(keys.concat());
        Ok(Self(SecretBox::new(hash.finalize().into())))
    }

    /// A reply is bound to its sealed `request`, so it cannot be replayed. For a request, that argument is empty.
    pub fn seal(&self, request: &str, message: &impl Serialize, rng: &Rng) -> String {
        self.0.seal(request, &serde_json::json!(message).to_string(), rng)
    }

    pub fn open<T: DeserializeOwned>(&self, request: &str, sealed: &[u8]) -> Result<T, &'static str> {
        let text = self.0.unseal(request, &String::from_utf8_lossy(sealed));
        let text =
            text.map_err(|_| "the message is not from the expected node; the image may be outdated")?;
        serde_json::from_str(&text).map_err(|_| "the message has an unknown format")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_two_nodes_read_a_reply_and_only_for_its_request() {
        let [installer, member, other] = [[1; 32], [2; 32], [3; 32]];
        let channel = |own, peer| Channel::new(&own, &public_key(&peer)).unwrap();
        let reply = channel(member, installer).seal("first", &7, &Rng::seeded(1));
        let open = |own, peer, request| channel(own, peer).open::<u8>(request, reply.as_bytes());
        assert_eq!(open(installer, member, "first"), Ok(7));
        assert!(open(installer, member, "second").is_err());
        assert!(open(other, member, "first").is_err());
        assert!(open(installer, other, "first").is_err());
        assert!(Channel::new(&member, &format!("01{}", "00".repeat(31))).is_err());
    }
}
