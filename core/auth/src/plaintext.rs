//! Decides whether a client may send a password or secret over its connection. One rule serves all protocols.
//!
//! Signatures and challenge-response methods do not reveal the secret, so they need no check.

use crate::ObjectError;
use crate::identity::address;
use std::net::IpAddr;
use std::sync::OnceLock;
use stead_event::Via;

/// The clients that may send secrets without TLS. By default, these are only the control socket and loopback.
#[derive(Default)]
pub struct PlaintextPolicy {
    also_allows: OnceLock<fn(IpAddr) -> bool>,
}

impl PlaintextPolicy {
    /// Allows further client addresses. Only the first call has an effect.
    pub fn allow(&self, is_allowed: fn(IpAddr) -> bool) {
        self.also_allows.get_or_init(|| is_allowed);
    }

    /// Fails unless the client may send a secret. `secure` is whether it uses TLS, to this node or to a trusted proxy.
    ///
    /// Call it before the secret is compared, so that the result does not reveal whether the secret is right.
    pub fn check(&self, via: &Via, secure: bool) -> Result<(), ObjectError> {
        // A function that runs inside the node has the unspecified address.
        let is_allowed = |client: IpAddr| {
            client.is_loopback()
                || client.is_unspecified()
                || self.also_allows.get().is_some_and(|is_allowed| is_allowed(client))
        };

        match secure || address(via).is_none_or(is_allowed) {
            true => Ok(()),
            false => Err(ObjectError::Plaintext),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepts(policy: &PlaintextPolicy, remote: Option<&str>, secure: bool) -> bool {
        let via = Via { remote: remote.map(str::to_owned), ..Via::default() };
        policy.check(&via, secure).is_ok()
    }

    #[test]
    fn other_machines_need_tls_unless_they_are_allowed() {
        let policy = PlaintextPolicy::default();
        for local in [None, Some("127.0.0.2:1"), Some("[::1]:1"), Some("[::ffff:127.0.0.1]:1")] {
            assert!(accepts(&policy, local, false), "{local:?}");
        }
        for remote in ["10.0.0.2:1", "[fd00::2]:1", "[fe80::2%3]:1", "[::ffff:10.0.0.2]:1"] {
            assert!(!accepts(&policy, Some(remote), false), "{remote}");
            assert!(accepts(&policy, Some(remote), true), "{remote}");
        }

        policy.allow(|client| client.is_ipv4());
        assert!(accepts(&policy, Some("[::ffff:10.0.0.2]:1"), false));
        assert!(!accepts(&policy, Some("[fd00::2]:1"), false));
    }
}
