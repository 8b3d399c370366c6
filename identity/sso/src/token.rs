//! Verifies the JSON Web Tokens of providers.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, DecodingKey};
use serde::Deserialize;
use serde_json::Value;

const MAX_BYTES: usize = 32 << 10;
/// The difference between clocks that is tolerated.
const LEEWAY_SECONDS: i64 = 300;
pub const EXPIRED: &str = "the token has expired, or a clock is wrong";

/// A token whose claims must not be trusted until [`Token::verify`] succeeds.
pub struct Token<'a> {
    pub claims: Value,
    algorithm: Algorithm,
    key_id: Value,
    signed: &'a str,
    signature: &'a str,
}

impl<'a> Token<'a> {
    pub fn parse(text: &'a str) -> Result<Self, &'static str> {
        const MALFORMED: &str = "the token is not a signed JSON Web Token of at most 32 KiB";
        let json = |part: &str| {
            serde_json::from_slice::<Value>(&BASE64_URL_SAFE_NO_PAD.decode(part).ok()?)
                .ok()
                .filter(Value::is_object)
        };
        let (signed, signature) =
            text.trim().rsplit_once('.').filter(|_| text.len() <= MAX_BYTES).ok_or(MALFORMED)?;
        let (header, claims) = signed
            .split_once('.')
            .and_then(|(header, claims)| json(header).zip(json(claims)))
            .ok_or(MALFORMED)?;
        let algorithm = match header["alg"].as_str().unwrap_or_default() {
            name if signature.is_empty() || name.eq_ignore_ascii_case("none") => {
                return Err("the token is not signed");
            }
            name if name.starts_with("HS") => {
                return Err("the token is signed with a shared secret; give the provider a signing key");
            }
            name => name.parse().map_err(|_| "the token's signature algorithm is not supported")?,
        };
        Ok(Self { claims, algorithm, key_id: header["kid"].clone(), signed, signature })
    }

    pub fn is_for(&self, audience: &str) -> bool {
        texts(&self.claims["aud"]).contains(&audience)
    }

    pub fn is_signed_by(&self, keys: &[Value]) -> bool {
        let family = match self.algorithm {
            Algorithm::ES256 | Algorithm::ES384 => "EC",
            Algorithm::EdDSA => "OKP",
            _ => "RSA",
        };
        let candidates = keys.iter().filter(|key| {
            key["kty"] == family
                && key["use"] != "enc"
                && (self.key_id.is_null() || key["kid"] == self.key_id)
        });
        candidates.filter_map(|key| DecodingKey::from_jwk(&Jwk::deserialize(key).ok()?).ok()).any(|key| {
            jsonwebtoken::crypto::verify(self.signature, self.signed.as_bytes(), &key, self.algorithm)
                .unwrap_or(false)
        })
    }

    pub fn verify(
        self,
        keys: &[Value],
        issuer: &str,
        audiences: &[&str],
        now: i64,
    ) -> Result<Value, &'static str> {
        let time = |name: &str| self.claims[name].as_f64().map(|seconds| seconds as i64);
        let checks = [
            (self.claims["iss"] == issuer, "the token is from another issuer"),
            (self.is_signed_by(keys), "the token's signature does not match the provider's keys"),
            (
                audiences.iter().any(|audience| self.is_for(audience)),
                "the token is meant for another audience",
            ),
            (time("exp").is_some_and(|expires| now < expires), EXPIRED),
            (
                time("nbf").max(time("iat")).is_none_or(|start| start <= now + LEEWAY_SECONDS),
                "the token is not valid yet, or a clock is wrong",
            ),
            (
                self.claims["sub"].as_str().is_some_and(|subject| !subject.is_empty()),
                "the token has no subject",
            ),
            (self.claims["events"].is_null(), "the token reports an event, such as a logout"),
        ];
        checks.into_iter().find(|(holds, _)| !holds).map_or(Ok(self.claims), |(_, message)| Err(message))
    }
}

/// A claim that is a string or a list of strings.
pub fn texts(claim: &Value) -> Vec<&str> {
    claim
        .as_array()
        .map_or(std::slice::from_ref(claim), Vec::as_slice)
        .iter()
        .filter_map(Value::as_str)
        .collect()
}
