//! Short-lived tokens for clients that cannot sign each request: browsers, download links and event streams.
//!
//! A token is `st1.<claims>.<mac>`: JSON and its HMAC-SHA256, both in base64url. It allows no more than its access key,
//! and stops working when it expires or the key is revoked. Tokens are not stored. Code that logs a query must omit
//! `token`.

use crate::identity::CredentialError;
use crate::scope::KeyScope;
use crate::{Credentials, Identity};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use stead_codes as codes;
use stead_codes::Code;
use stead_event::Timestamp;
use stead_event::body::Scope;
use subtle::ConstantTimeEq;

const FORM: &str = "st1";
const PURPOSE: &str = "token 1";
/// The maximum length of a token, in bytes.
const MAX_TOKEN_BYTES: usize = 8 << 10;

/// The signed contents of a token.
#[derive(Serialize, Deserialize)]
pub(crate) struct Claims {
    /// The access key that it is bound to.
    #[serde(rename = "k")]
    access_key: String,
    /// The actor that the log records.
    #[serde(rename = "n")]
    name: String,
    #[serde(rename = "s")]
    scope: Scope,
    /// Microseconds since 1970.
    #[serde(rename = "e")]
    expires: i64,
}

/// Why a token is not taken.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// The signature is invalid.
    #[error("the token was not issued by this cluster")]
    Forged,
    /// The token has expired.
    #[error("the token expired at {0}")]
    Expired(Timestamp),
    /// The token's access key is no longer valid.
    #[error("the token is bound to an access key, and {0}")]
    Key(#[from] CredentialError),
    /// The requested scope shares no resource with the issuer's.
    #[error("the token's scope includes no resource that its issuer can access")]
    Scope,
}

impl TokenError {
    /// Its stable code.
    pub fn code(&self) -> Code {
        match self {
            Self::Scope => codes::ACCESS_DENIED,
            Self::Key(error) if !matches!(error, CredentialError::Unknown(_)) => error.code(),
            _ => codes::TOKEN,
        }
    }
}

/// Issues a token that acts as `name`, is bound to the access key of `maker`, and is valid until `expires`.
pub fn issue(
    credentials: &Credentials,
    maker: &Identity,
    name: &str,
    scope: &Scope,
    expires: Timestamp,
) -> Result<String, TokenError> {
    // A bare name selects among the maker's grants. Without any, it is that of a bucket.
    let scope = match maker.scope.has_grants() {
        true => KeyScope::from(scope),
        false => KeyScope::from(scope).with_buckets(),
    };
    let claims = Claims {
        access_key: maker.access_key.clone(),
        name: name.to_owned(),
        scope: maker.scope.intersect(&scope).ok_or(TokenError::Scope)?.stored(),
        expires: expires.as_micros(),
    };
    // Strings and numbers: JSON can hold them.
    let claims = BASE64.encode(serde_json::to_vec(&claims).map_err(|_| TokenError::Forged)?);
    let mac = BASE64.encode(credentials.secrets.newest().sign(PURPOSE, claims.as_bytes()));
    Ok(format!("{FORM}.{claims}.{mac}"))
}

/// Verifies a token. Returns its identity and its expiry.
pub fn verify(
    credentials: &Credentials,
    token: &str,
    now: Timestamp,
) -> Result<(Arc<Identity>, Timestamp), TokenError> {
    let claims = credentials.token_claims(token, || verify_signature(credentials, token))?;
    let expires = Timestamp::from_micros(claims.expires);
    if now >= expires {
        return Err(TokenError::Expired(expires));
    }
    let key = credentials.find_in_any_tenant(&claims.access_key)?;
    let scope = key.scope.intersect(&KeyScope::from(&claims.scope)).ok_or(TokenError::Scope)?;
    Ok((key.narrowed(&claims.name, scope), expires))
}

/// Checks only the token's signature.
fn verify_signature(credentials: &Credentials, token: &str) -> Result<Arc<Claims>, TokenError> {
    let mut parts = token.split('.');
    let (Some(FORM), Some(claims), Some(mac), None) =
        (parts.next(), parts.next(), parts.next(), parts.next())
    else {
        return Err(TokenError::Forged);
    };
    if token.len() > MAX_TOKEN_BYTES {
        return Err(TokenError::Forged);
    }
    let told = BASE64.decode(mac).map_err(|_| TokenError::Forged)?;
    let right = credentials.secrets.newest().sign(PURPOSE, claims.as_bytes());
    if !bool::from(right.as_slice().ct_eq(&told)) {
        return Err(TokenError::Forged);
    }
    let claims = BASE64.decode(claims).map_err(|_| TokenError::Forged)?;
    serde_json::from_slice(&claims).map(Arc::new).map_err(|_| TokenError::Forged)
}
