//! Single-use tokens: sign-in links, and the challenges for access keys.
//!
//! Only the issuing node stores a token, as a hash in memory. The token starts with that node's short id, and other
//! nodes redeem it there. It therefore works once even in a network partition, and needs neither a quorum nor a disk.

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use stead_event::Timestamp;
use stead_module::{Host, MemberError};
use subtle::ConstantTimeEq;

/// The length of a token, in hexadecimal digits.
const TOKEN_DIGITS: usize = 64;
const RPC_TIMEOUT: Duration = Duration::from_secs(3);

type Hash = [u8; 32];

/// The purpose of a token.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Kind {
    Link,
    Challenge,
}

impl Kind {
    fn lifetime_seconds(self) -> i64 {
        match self {
            Self::Link => 600,
            Self::Challenge => 60,
        }
    }

    /// The oldest token is dropped beyond this number.
    fn max_pending(self) -> usize {
        match self {
            Self::Link => 64,
            Self::Challenge => 4096,
        }
    }
}

stead_module::requests! {
    /// Uses up a token. Returns its value, unless it is unknown or has expired.
    ConsoleRedeem(Kind, Hash) -> Option<String>;
}

struct Entry {
    hash: Hash,
    value: String,
    expires: Timestamp,
}

/// One queue for each kind, because anyone can request challenges, and those must not evict links.
#[derive(Default)]
struct Pending([VecDeque<Entry>; 2]);

impl Pending {
    fn insert(&mut self, kind: Kind, hash: Hash, value: &str, now: Timestamp) -> Timestamp {
        let queue = &mut self.0[kind as usize];
        if queue.len() >= kind.max_pending() {
            queue.pop_front();
        }

        let expires = now.plus_secs(kind.lifetime_seconds());
        queue.push_back(Entry { hash, value: value.to_owned(), expires });
        expires
    }

    fn take(&mut self, kind: Kind, hash: &Hash, now: Timestamp) -> Option<String> {
        let queue = &mut self.0[kind as usize];
        let index = queue.iter().position(|entry| entry.hash.ct_eq(hash).into())?;

        queue.remove(index).filter(|entry| now < entry.expires).map(|entry| entry.value)
    }
}

fn hash(token: &str) -> Hash {
    Sha256::digest(token.as_bytes()).into()
}

/// Issues tokens, and redeems those of any member.
pub(crate) struct OneTimeTokens {
    host: Host,
    pending: Mutex<Pending>,
}

impl OneTimeTokens {
    pub(crate) fn start(host: &Host) -> Arc<Self> {
        let tokens = Arc::new(Self { host: host.clone(), pending: Mutex::default() });
        host.handle(&tokens, |tokens, ConsoleRedeem(kind, hash)| {
            std::future::ready(Ok(tokens.take(kind, &hash)))
        });
        host.provide(tokens.clone());
        tokens
    }

    /// Returns a new token that stands for `value`, and its expiry.
    pub(crate) fn issue(&self, kind: Kind, value: &str) -> (String, Timestamp) {
        let context = self.host.context();
        let mut token = format!("{}{}", context.node.short(), hex::encode(context.rng.bytes::<32>()));
        token.truncate(TOKEN_DIGITS);

        let expires = self.pending.lock().insert(kind, hash(&token), value, context.now());
        (token, expires)
    }

    /// Uses up a token and returns its value. It fails if the issuing node does not respond.
    pub(crate) async fn redeem(&self, kind: Kind, token: &str) -> Result<Option<String>, MemberError> {
        let peers = self.host.cluster().peer_ids();
        // A witness has no console, and must not be able to grant a session.
        let issuer = peers.iter().find(|(node, is_witness)| !is_witness && token.starts_with(node.short()));

        match issuer {
            Some((node, _)) => self.host.request(node, &ConsoleRedeem(kind, hash(token)), RPC_TIMEOUT).await,
            None => Ok(self.take(kind, &hash(token))),
        }
    }

    fn take(&self, kind: Kind, hash: &Hash) -> Option<String> {
        self.pending.lock().take(kind, hash, self.host.context().now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_works_once_for_its_kind_until_it_expires() {
        let now = Timestamp::from_micros(0);
        let mut pending = Pending::default();
        pending.insert(Kind::Link, hash("a"), "KEY", now);
        let expires = pending.insert(Kind::Link, hash("b"), "KEY", now);

        assert_eq!(pending.take(Kind::Challenge, &hash("a"), now), None);
        assert_eq!(pending.take(Kind::Link, &hash("a"), now).as_deref(), Some("KEY"));
        assert_eq!(pending.take(Kind::Link, &hash("a"), now), None);
        assert_eq!(pending.take(Kind::Link, &hash("b"), expires), None);
    }

    #[test]
    fn challenges_evict_the_oldest_challenge_but_no_link() {
        let now = Timestamp::from_micros(0);
        let mut pending = Pending::default();
        pending.insert(Kind::Link, hash("link"), "", now);

        for number in 0..=Kind::Challenge.max_pending() {
            pending.insert(Kind::Challenge, hash(&number.to_string()), "", now);
        }

        assert!(pending.take(Kind::Challenge, &hash("0"), now).is_none());
        assert!(pending.take(Kind::Challenge, &hash("1"), now).is_some());
        assert!(pending.take(Kind::Link, &hash("link"), now).is_some());
    }
}
