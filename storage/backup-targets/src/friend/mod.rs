//! Backups between clusters that do not trust each other.
//!
//! The host stores opaque objects as files on one member. It never overwrites one, and keeps a deleted one for the
//! retention period, so a guest's token is not enough to destroy a backup.

pub mod cli;
mod client;
mod files;
mod grants;
mod server;
mod tagged;

pub use client::FriendStorage;
pub use files::Hosting;
pub use grants::{Invite, Offer};
pub use tagged::{Tagged, tag};

use crate::kit::{self, BASE32};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteArray;
use sha2::{Digest, Sha256};
use std::fmt;
use std::str::FromStr;
use stead_cluster::Relay;
use stead_module::Failure;

const INVITATION_PREFIX: &str = "steadfriend-";
/// The limit on a message that carries an object.
const MAX_MESSAGE_BYTES: usize = stead_remote::MAX_OBJECT_BYTES + 1024;

/// How to reach a host, and the token that it accepts. The short names keep the printed kit short.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Address {
    /// The public key of the host's node.
    #[serde(rename = "n")]
    pub node: ByteArray<32>,
    /// Each as `HOST:PORT`.
    #[serde(rename = "h")]
    pub hosts: Vec<String>,
    #[serde(rename = "r")]
    pub relay: Option<Relay>,
    #[serde(rename = "t")]
    pub token: ByteArray<32>,
    /// Whether the kit has replaced another, so that its objects are [`Tagged`].
    #[serde(rename = "g", default, skip_serializing_if = "std::ops::Not::not")]
    pub tagged: bool,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let relay = self.relay.iter().map(|relay| format!("relay {relay}"));
        write!(f, "friend at {}", Vec::from_iter(self.hosts.iter().cloned().chain(relay)).join(", "))
    }
}

fn token_hash(token: &[u8; 32]) -> String {
    hex::encode(Sha256::digest(token))
}

/// An offer of space. Its token can only be exchanged, once, for a lasting one.
#[derive(Serialize, Deserialize)]
pub struct Invitation(Address, Offer);

impl fmt::Display for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{INVITATION_PREFIX}{}", BASE32.encode(&kit::wrap(self)).to_lowercase())
    }
}

impl FromStr for Invitation {
    type Err = Failure;

    /// Ignores whitespace, which mail programs insert.
    fn from_str(text: &str) -> Result<Self, Failure> {
        let text: String = text.split_whitespace().collect();
        let digits = text.strip_prefix(INVITATION_PREFIX).ok_or("it does not start with steadfriend-");
        let bytes = digits
            .and_then(|digits| BASE32.decode(digits.as_bytes()).map_err(|_| "it is incomplete or mistyped"));
        let invalid = |why| {
            Failure::new(crate::BAD_KIT.code, format!("invalid invitation: {why}")).next(crate::BAD_KIT.next)
        };
        bytes.and_then(|bytes| kit::unwrap(&bytes)).map_err(invalid)
    }
}

/// Sent after the guest's token, in one message. `Put` is followed by a message with the object.
#[derive(Clone, Serialize, Deserialize)]
enum Request {
    /// Checks the token.
    Hello,
    /// Replaces an invitation's token, and may offer space in return.
    Accept {
        token_hash: String,
        offer: Option<Address>,
    },
    Put {
        name: String,
    },
    Get {
        name: String,
        range: Option<(u64, u64)>,
        deleted: bool,
    },
    Delete {
        name: String,
    },
    List {
        directory: String,
        after: String,
        deleted: bool,
    },
}

#[derive(Serialize, Deserialize)]
enum Response {
    Done,
    Object(Bytes),
    /// In order; empty after the last page.
    Names(Vec<String>),
    NotFound,
    Refused(String),
}
