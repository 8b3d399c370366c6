//! Challenge-response sign-in with an access key. The browser sends an HMAC, never the secret key.

use hmac::{Hmac, KeyInit, Mac};
use serde::Deserialize;
use sha2::Sha256;

/// The browser's response to a challenge.
#[derive(Deserialize)]
pub(crate) struct KeyProof {
    pub(crate) access_key: String,
    pub(crate) challenge: String,
    /// Hexadecimal HMAC-SHA256; see `assets/signin.js`.
    signature: String,
}

impl KeyProof {
    /// Verifies the signature in constant time.
    pub(crate) fn is_signed_with(&self, secret: &str) -> bool {
        let mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes());
        let (Ok(mut mac), Ok(signature)) = (mac, hex::decode(&self.signature)) else {
            return false;
        };
        mac.update(format!("stead-console-sign-in\n{}\n{}", self.access_key, self.challenge).as_bytes());
        mac.verify_slice(&signature).is_ok()
    }
}
