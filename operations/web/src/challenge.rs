//! Challenge-response sign-in with an access key. The browser sends an HMAC, never the secret key.

use hmac::{Hmac, KeyInit, Mac};
use serde::Deserialize;
use sha2::Sha256;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

const LIFETIME: Duration = Duration::from_secs(60);
/// Anyone can request a challenge, so the oldest is dropped beyond this number.
const MAX_PENDING: usize = 4096;

/// Challenges that were issued and not yet used.
#[derive(Default)]
pub(crate) struct Challenges(VecDeque<(String, Instant)>);

impl Challenges {
    pub(crate) fn insert(&mut self, challenge: String, now: Instant) {
        if self.0.len() == MAX_PENDING {
            self.0.pop_front();
        }
        self.0.push_back((challenge, now + LIFETIME));
    }

    /// Removes a challenge and returns whether it was still valid.
    pub(crate) fn redeem(&mut self, challenge: &str, now: Instant) -> bool {
        let index = self.0.iter().rposition(|(pending, _)| pending == challenge);
        index.and_then(|index| self.0.remove(index)).is_some_and(|(_, expires)| now < expires)
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[allow(clippy::disallowed_methods, reason = "any starting instant will do")]
    fn challenges_are_single_use_bounded_and_expire() {
        let (mut challenges, now) = (Challenges::default(), Instant::now());
        for number in 0..=MAX_PENDING {
            challenges.insert(number.to_string(), now);
        }
        assert!(!challenges.redeem("0", now), "evicted");
        assert!(challenges.redeem("1", now));
        assert!(!challenges.redeem("1", now), "already used");
        assert!(!challenges.redeem("2", now + LIFETIME), "expired");
    }
}
