//! One-time enrolment tokens.

use super::{ProtocolError, PublicKey, SecretKey};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use stead_runtime::Rng;

const PREFIX: &str = "stead-edge-1.";
const CHECKSUM_BYTES: usize = 4;

/// How an edge reaches the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contact {
    /// The `mirror` endpoints of the members, such as `https://mirror.example.org`.
    pub urls: Vec<String>,
    /// The PEM certificate of the cluster's own CA. Without it, the edge uses the system's authorities.
    pub ca: Option<String>,
}

/// Lets one edge enrol as one node.
///
/// The secret is a signing key. The cluster stores only its public half, [`Token::id`], and the edge sends only a
/// signature, so neither the log nor the network reveals it.
#[derive(Clone, Serialize, Deserialize)]
pub struct Token {
    /// The node's name in the fleet file.
    pub node: String,
    /// The key that signs the cluster's responses.
    pub cluster: PublicKey,
    /// Where to enrol.
    pub contact: Contact,
    pub(crate) secret: SecretKey,
}

impl Token {
    /// Creates a token with a new secret.
    pub fn generate(node: &str, cluster: PublicKey, contact: Contact, rng: &Rng) -> Self {
        Self { node: node.to_owned(), cluster, contact, secret: SecretKey::generate(rng) }
    }

    /// The public identifier, which appears as [`Request::token`](super::Request::token).
    pub fn id(&self) -> PublicKey {
        self.secret.public()
    }

    /// The secret text for the operator. It contains only letters, digits, `-`, `_` and `.`.
    pub fn encode(&self) -> String {
        let mut bytes = serde_json::to_vec(self).expect("all fields are strings");
        bytes.extend_from_slice(&Sha256::digest(&bytes)[..CHECKSUM_BYTES]);
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes))
    }

    /// Whether text looks like a token, even a damaged one, and so must not be printed.
    pub fn is_token(text: &str) -> bool {
        text.split_once(PREFIX).is_some_and(|(_, rest)| rest.len() >= 64)
    }

    /// Parses the text, ignoring a byte order mark and white space.
    pub fn decode(text: &str) -> Result<Self, ProtocolError> {
        let text: String = stead_text::strip_bom(text).split_whitespace().collect();
        let parse = || {
            let bytes = URL_SAFE_NO_PAD.decode(text.strip_prefix(PREFIX)?).ok()?;
            let (json, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>()?;
            let intact = Sha256::digest(json).starts_with(checksum);
            serde_json::from_slice(json).ok().filter(|_| intact)
        };
        parse().ok_or(ProtocolError::Token)
    }
}
