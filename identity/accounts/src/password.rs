//! Argon2id password hashes.

use crate::{Accounts, Result};
use argon2::{Algorithm, Argon2, Params, Version};
use serde::{Deserialize, Serialize};
use stead_module::api::ApiError;
use stead_module::auth::Caller;
use stead_runtime::blocking;
use subtle::ConstantTimeEq;

pub const CONCURRENT_HASHES: usize = 2;
const MIN_CHARACTERS: usize = 10;
pub const MAX_BYTES: usize = 1024;

/// The parameters are stored, so that a later release can raise them.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Password {
    memory_kib: u32,
    passes: u32,
    salt: String,
    hash: String,
}

impl Password {
    /// OWASP's recommended minimum. No password matches it yet.
    pub fn unset(salt: [u8; 16]) -> Self {
        Self { memory_kib: 19 << 10, passes: 2, salt: hex::encode(salt), hash: String::new() }
    }

    fn derive(&self, password: &str) -> Result<String, argon2::Error> {
        let (params, mut hash) = (Params::new(self.memory_kib, self.passes, 1, None)?, [0; 32]);
        Argon2::new(Algorithm::Argon2id, Version::V0x13, params).hash_password_into(
            password.as_bytes(),
            self.salt.as_bytes(),
            &mut hash,
        )?;
        Ok(hex::encode(hash))
    }
}

async fn derive(parameters: &Password, password: &str) -> Result<String> {
    let (parameters, password) = (parameters.clone(), password.to_owned());
    blocking(move || parameters.derive(&password))
        .await
        .map_err(|error| ApiError::internal(error.to_string()))
}

impl Accounts {
    /// Hashes a password that is not an account's, under the same rules and limits.
    pub async fn hash_secret(&self, caller: &Caller, password: &str) -> Result<String> {
        Ok(serde_json::json!(self.hash_password(caller, password).await?).to_string())
    }

    /// Compares a password with a result of [`Self::hash_secret`].
    pub async fn matches_secret(&self, hash: &str, password: &str) -> Result<bool> {
        let stored = serde_json::from_str(hash).map_err(|error| ApiError::internal(error.to_string()))?;
        let _turn = self.hashing.acquire().await;
        Ok(password.len() <= MAX_BYTES && matches(&stored, password).await?)
    }

    /// Validates and hashes a new password that the caller has sent.
    pub(crate) async fn hash_password(&self, caller: &Caller, password: &str) -> Result<Password> {
        self.context().plaintext().check(&caller.via, caller.is_secure())?;
        if password.chars().count() < MIN_CHARACTERS || password.len() > MAX_BYTES {
            let message = format!(
                "a password must have at least {MIN_CHARACTERS} characters, and at most {MAX_BYTES} bytes"
            );
            return Err(ApiError::invalid(message).next("choose a longer phrase"));
        }
        let (parameters, _turn) = (Password::unset(self.context().rng.bytes()), self.hashing.acquire().await);
        Ok(Password { hash: derive(&parameters, password).await?, ..parameters })
    }
}

/// The caller holds a permit of `Accounts::hashing`.
pub async fn matches(stored: &Password, password: &str) -> Result<bool> {
    Ok(derive(stored, password).await?.as_bytes().ct_eq(stored.hash.as_bytes()).into())
}
