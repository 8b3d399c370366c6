//! Short-lived values: sealed tokens that need no state, and rows that make a value single-use on all nodes.

use crate::{Account, Accounts, row};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use stead_event::{Tenant, Timestamp};

const MAX_TOKEN_BYTES: usize = 16 << 10;

/// The lifetime of a mark. It must outlast the account, because expired tickets are removed.
pub const MARK_SECONDS: i64 = 100 * 365 * 86_400;

/// An invitation, an approved device, a used challenge, a sign-out, or the mark of a suspension or a password reset.
#[derive(Clone, Serialize, Deserialize)]
pub struct Ticket {
    /// The purpose, and a keyed hash of the value.
    pub id: String,
    pub tenant: Tenant,
    pub user: String,
    pub expires: Timestamp,
}

row!(Ticket, "ticket", |row| row.id.clone(), vec![format!("{}/{}", row.user, row.id)]);

impl Accounts {
    /// A key rotation changes the id, and so ends all tickets.
    pub(crate) fn ticket_id(&self, purpose: &str, value: &str) -> String {
        format!("{purpose}/{}", hex::encode(self.context().secrets.newest().sign(purpose, value.as_bytes())))
    }

    pub(crate) fn ticket(&self, id: String, account: &Account, seconds: i64) -> Ticket {
        Ticket {
            id,
            tenant: account.tenant.clone(),
            user: account.id.clone(),
            expires: self.context().now().plus_secs(seconds),
        }
    }

    /// Encrypts a value as a URL-safe token that any member can open for `seconds`, or until a key rotation.
    pub fn seal_token(&self, purpose: &str, value: &impl Serialize, seconds: i64) -> String {
        let context = self.context();
        let json = serde_json::json!((context.now().plus_secs(seconds), value)).to_string();
        let sealed = context.secrets.newest().seal(purpose, &json, &context.rng);
        BASE64_URL_SAFE_NO_PAD.encode(BASE64_STANDARD.decode(sealed).unwrap_or_default())
    }

    /// The value in a token, unless it is forged, expired or for another purpose.
    pub fn open_token<T: DeserializeOwned>(&self, purpose: &str, token: &str) -> Option<T> {
        let sealed = BASE64_URL_SAFE_NO_PAD
            .decode(Some(token).filter(|token| token.len() <= MAX_TOKEN_BYTES)?)
            .ok()?;
        let json = self.context().secrets.newest().unseal(purpose, &BASE64_STANDARD.encode(sealed)).ok()?;
        let (expires, value): (Timestamp, T) = serde_json::from_str(&json).ok()?;
        (self.context().now() < expires).then_some(value)
    }

    /// 256 random bits, as URL-safe text.
    pub fn random_token(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(self.context().rng.bytes::<32>())
    }
}
