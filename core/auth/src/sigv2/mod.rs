//! AWS Signature Version 2 for presigned URLs and POST policies
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/RESTAuthentication.html>).
//!
//! By default, boto3 presigns with this version for `us-east-1`. It does not sign the body, but neither does a
//! presigned URL of Version 4. Other unsigned parameters are accepted only if they change neither the operation nor its
//! target (see [`parse`]). The prefix of a listing is unsigned, so a presigned listing covers the whole bucket.
//!
//! Version 2 is not accepted in the `Authorization` header. There, Version 4 also signs the body and all parameters,
//! and current clients use it by default.
//!
//! Signatures are compared in constant time, and a URL is valid for at most seven days. The path must start with the
//! bucket, because this module does not handle virtual-hosted buckets.

mod canonical;

use crate::sigv4::{MAX_SKEW, Signable};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use canonical::{is_signed, pairs, string_to_sign};
use hmac::{Hmac, KeyInit, Mac};
use sha1::Sha1;
use std::time::Duration;
use stead_event::Timestamp;
use subtle::ConstantTimeEq;

pub use canonical::{header_name, pairs as query_pairs};

/// The furthest ahead that a presigned URL may expire, as with Signature Version 4.
pub const MAX_AHEAD: Duration = Duration::from_secs(7 * 24 * 3600);

const ACCESS_KEY: &str = "AWSAccessKeyId";
const SIGNATURE: &str = "Signature";
const EXPIRES: &str = "Expires";

/// Unsigned parameters that change neither the operation nor its target: the three of the signature, the paging and
/// filters of listings, and those that SDKs add. `attributes` needs the signed `x-amz-object-attributes`.
const FREE: [&str; 22] = [
    ACCESS_KEY,
    SIGNATURE,
    EXPIRES,
    "attributes",
    "bucket-region",
    "continuation-token",
    "delimiter",
    "encoding-type",
    "fetch-owner",
    "key-marker",
    "list-type",
    "marker",
    "max-buckets",
    "max-keys",
    "max-parts",
    "max-uploads",
    "part-number-marker",
    "prefix",
    "start-after",
    "upload-id-marker",
    "version-id-marker",
    "x-id",
];

/// Why a presigned URL is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PresignError {
    /// One of the three parameters is missing.
    #[error("Query-string authentication requires the Signature, Expires and AWSAccessKeyId parameters")]
    Incomplete,
    /// `Expires` is not a number.
    #[error("Invalid date (should be seconds since epoch): {0}")]
    NotATime(String),
    /// `Expires` is too far in the future.
    #[error("Expires must be at most a week (604800 seconds) ahead of the server's time")]
    TooFarAhead,
    /// The URL's time has passed.
    #[error("Request has expired")]
    Expired,
    /// A parameter is repeated, so it is unclear which value was signed.
    #[error("The query parameter {0} appears in the presigned URL more than once")]
    Repeated(String),
    /// An unsigned parameter could change the request.
    #[error("There were query parameters present in the request which were not signed: {0}")]
    Unsigned(String),
    /// The signature is not that of the request.
    #[error("the signature does not match the request")]
    Mismatch,
}

/// A parsed presigned URL. Its expiry has been checked, but not its signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The access key of the claimed signer.
    pub access_key: String,
    signature: [u8; 20],
    text: String,
}

/// Whether a query (as in the request line) carries this version's signature, or half of one.
pub fn is_presigned(query: &str) -> bool {
    pairs(query).any(|(name, _)| name == SIGNATURE || name == ACCESS_KEY)
}

/// Whether a query parameter is this version's own, or a header that it carries in the query.
pub fn is_own(name: &str) -> bool {
    matches!(name, ACCESS_KEY | SIGNATURE | EXPIRES) || header_name(name).is_some()
}

/// Reads the claim of a presigned URL, at the time `now`. Headers that the query carries (see
/// [`header_name`]) must be among the request's headers already.
///
/// # Errors
/// Everything but [`PresignError::Mismatch`] for a wrong secret: a URL that is incomplete, ambiguous, past
/// its time or too long of life, or that has a parameter outside the signature which is not known to be
/// harmless.
pub fn parse(request: &Signable<'_>, now: Timestamp) -> Result<Claim, PresignError> {
    let query: Vec<(String, String)> = pairs(request.query).collect();
    check_names(&query)?;
    let value = |name: &str| {
        let found = query.iter().find(|(found, value)| found == name && !value.is_empty());
        found.map(|(_, value)| value.as_str())
    };
    let (Some(access_key), Some(signature), Some(expires)) =
        (value(ACCESS_KEY), value(SIGNATURE), value(EXPIRES))
    else {
        return Err(PresignError::Incomplete);
    };
    check_time(expires, now)?;
    let signature = BASE64.decode(signature).ok().and_then(|bytes| bytes.try_into().ok());
    Ok(Claim {
        access_key: access_key.to_owned(),
        signature: signature.ok_or(PresignError::Mismatch)?,
        text: string_to_sign(request, &query, expires).ok_or(PresignError::Mismatch)?,
    })
}

/// Checks a claim against a secret.
///
/// # Errors
/// [`PresignError::Mismatch`].
pub fn verify(claim: &Claim, secret: &str) -> Result<(), PresignError> {
    if bool::from(sign(secret, &claim.text).ct_eq(&claim.signature)) {
        Ok(())
    } else {
        Err(PresignError::Mismatch)
    }
}

/// Verifies the base64 signature of a POST policy. Fails with [`PresignError::Mismatch`].
pub fn verify_text(text: &str, signature: &str, secret: &str) -> Result<(), PresignError> {
    let given = BASE64.decode(signature).map_err(|_| PresignError::Mismatch)?;
    if bool::from(sign(secret, text).as_slice().ct_eq(&given)) { Ok(()) } else { Err(PresignError::Mismatch) }
}

fn sign(secret: &str, text: &str) -> [u8; 20] {
    let mut mac = Hmac::<Sha1>::new_from_slice(secret.as_bytes()).expect("HMAC takes a key of any length");
    mac.update(text.as_bytes());
    mac.finalize().into_bytes().into()
}

fn check_names(query: &[(String, String)]) -> Result<(), PresignError> {
    for (at, (name, _)) in query.iter().enumerate() {
        let header = header_name(name);
        let same = |(other, _): &(String, String)| {
            other == name || (header.is_some() && header_name(other) == header)
        };
        if query[..at].iter().any(same) {
            return Err(PresignError::Repeated(name.chars().take(100).collect()));
        }
        if header.is_none() && !is_signed(name) && !FREE.contains(&name.as_str()) {
            return Err(PresignError::Unsigned(name.chars().take(100).collect()));
        }
    }
    Ok(())
}

fn check_time(expires: &str, now: Timestamp) -> Result<(), PresignError> {
    if !expires.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(PresignError::NotATime(expires.chars().take(100).collect()));
    }
    // A value that overflows is also too far in the future.
    let until = expires.parse().unwrap_or(i64::MAX);
    // A client that presigns for the full week may have a clock ahead of ours.
    let furthest = now.as_secs() + (MAX_AHEAD + MAX_SKEW).as_secs() as i64;
    match until {
        until if until > furthest => Err(PresignError::TooFarAhead),
        until if now > Timestamp::default().plus_secs(until) => Err(PresignError::Expired),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
