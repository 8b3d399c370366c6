//! Verifies WebAuthn responses. User verification is required, and attestation is not requested.
//!
//! Browsers extract the public key and the authenticator data themselves, so no CBOR is parsed here.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use ring::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use stead_event::Timestamp;

/// The flags for user presence and user verification.
const VERIFIED: u8 = 0b101;
const MALFORMED: &str = "the passkey's response is malformed";

/// A registered passkey.
#[derive(Clone, Serialize, Deserialize)]
pub struct Passkey {
    /// The credential id, in base64url.
    pub id: String,
    /// The name that its owner gave it.
    pub name: String,
    /// The console's origin at registration. The passkey works only there.
    pub origin: String,
    /// When it was registered.
    pub created: Timestamp,
    algorithm: i64,
    public_key: Vec<u8>,
    counter: u32,
}

/// A browser's response. Binary fields are in base64url.
#[derive(Default, Deserialize, schemars::JsonSchema)]
#[serde(default)]
#[schemars(rename = "PasskeyResponse")]
pub struct Response {
    /// The credential id.
    pub id: String,
    /// `clientDataJSON`.
    pub client_data: String,
    /// `authenticatorData`.
    pub authenticator_data: String,
    /// For a sign-in: the signature.
    pub signature: String,
    /// For a sign-in: the user handle.
    pub user: String,
    /// For a registration: the result of `getPublicKey()`.
    pub public_key: String,
    /// For a registration: the COSE algorithm, which is -7, -8 or -257.
    pub algorithm: i64,
    /// For a registration: a name for the passkey.
    pub name: String,
}

/// A response whose type, relying party and flags have been checked.
pub(crate) struct Checked {
    pub challenge: String,
    origin: String,
    counter: u32,
    signed: Vec<u8>,
}

pub(crate) fn decode(text: &str) -> Result<Vec<u8>, &'static str> {
    BASE64.decode(text).ok().filter(|bytes| bytes.len() <= 4096).ok_or(MALFORMED)
}

impl Response {
    /// `kind` is `webauthn.create` or `webauthn.get`.
    pub(crate) fn check(&self, kind: &str) -> Result<Checked, &'static str> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct ClientData {
            r#type: String,
            challenge: String,
            origin: String,
            #[serde(default)]
            cross_origin: bool,
        }
        let (json, data) = (decode(&self.client_data)?, decode(&self.authenticator_data)?);
        let client: ClientData = serde_json::from_slice(&json).map_err(|_| MALFORMED)?;
        let (party, rest) = data.split_first_chunk::<32>().ok_or(MALFORMED)?;
        let [flags, counter @ ..] = *rest.first_chunk::<5>().ok_or(MALFORMED)?;
        let origin = url::Url::parse(&client.origin).map_err(|_| MALFORMED)?;
        if client.r#type != kind
            || client.cross_origin
            || origin.host_str().is_none_or(|host| Sha256::digest(host)[..] != *party)
        {
            return Err("the passkey's response is for another site or purpose");
        }
        if flags & VERIFIED != VERIFIED {
            return Err("the authenticator did not verify its user");
        }
        Ok(Checked {
            challenge: String::from_utf8(decode(&client.challenge)?).map_err(|_| MALFORMED)?,
            origin: client.origin,
            counter: u32::from_be_bytes(counter),
            signed: [&data, &Sha256::digest(&json)[..]].concat(),
        })
    }
}

/// The verifier of a COSE algorithm, and the length of what precedes the key in its SubjectPublicKeyInfo.
fn algorithm(id: i64) -> Result<(&'static dyn VerificationAlgorithm, usize), &'static str> {
    match id {
        -7 => Ok((&signature::ECDSA_P256_SHA256_ASN1, 26)),
        -8 => Ok((&signature::ED25519, 12)),
        -257 => Ok((&signature::RSA_PKCS1_2048_8192_SHA256, 24)),
        _ => Err("the passkey's algorithm is not supported"),
    }
}

impl Passkey {
    pub(crate) fn register(
        response: &Response,
        checked: Checked,
        now: Timestamp,
    ) -> Result<Self, &'static str> {
        decode(&response.id)?;
        Ok(Self {
            id: response.id.clone(),
            name: response.name.clone(),
            origin: checked.origin,
            created: now,
            algorithm: response.algorithm,
            public_key: decode(&response.public_key)?
                .get(algorithm(response.algorithm)?.1..)
                .ok_or(MALFORMED)?
                .to_vec(),
            counter: checked.counter,
        })
    }

    /// Verifies a sign-in, and advances the counter.
    pub(crate) fn verify(&mut self, response: &Response, checked: &Checked) -> Result<(), &'static str> {
        if checked.origin != self.origin {
            return Err("the passkey was registered at another address");
        }
        let key = UnparsedPublicKey::new(algorithm(self.algorithm)?.0, &self.public_key);
        key.verify(&checked.signed, &decode(&response.signature)?)
            .map_err(|_| "the passkey's signature is wrong")?;
        // Synced passkeys always report 0.
        if self.counter > 0 && checked.counter <= self.counter {
            return Err("the passkey's counter went back, so it may have been copied");
        }
        self.counter = checked.counter;
        Ok(())
    }
}
