//! The RS256 key that signs ID tokens. `stead key rotate` replaces it.

use crate::Provider;
use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rsa::{KeyPair, KeySize};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use ring::signature::{RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_SHA256, RsaKeyPair, RsaPublicKeyComponents};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;
use stead_accounts::{Result, actor, row};
use stead_event::Tenant;
use stead_module::api::ApiError;
use stead_module::auth::ObjectError;

const LABEL: &str = "oidc signing key";

#[derive(Clone, Serialize, Deserialize)]
pub struct StoredKey {
    tenant: Tenant,
    /// The number of rotations of the cluster's key when this one was created.
    generation: usize,
    id: String,
    /// PKCS #8, sealed under the cluster's key.
    sealed: String,
}

row!(StoredKey, "signing-key", |row| row.generation.to_string());

pub struct SigningKey {
    generation: usize,
    id: String,
    pair: RsaKeyPair,
}

fn failed(_: impl Sized) -> ApiError {
    ApiError::internal("the signing key is unusable")
}

impl SigningKey {
    fn public(&self) -> RsaPublicKeyComponents<Vec<u8>> {
        self.pair.public().into()
    }

    pub fn jwk(&self) -> Value {
        let RsaPublicKeyComponents { n, e } = self.public();
        json!({ "kty": "RSA", "use": "sig", "alg": "RS256", "kid": self.id, "n": BASE64.encode(n), "e": BASE64.encode(e) })
    }

    pub fn sign(&self, kind: &str, claims: &Value) -> Result<String> {
        let signed = [&json!({ "alg": "RS256", "typ": kind, "kid": self.id }), claims]
            .map(|part| BASE64.encode(part.to_string()))
            .join(".");
        let mut signature = vec![0; self.pair.public().modulus_len()];
        // This padding uses no randomness.
        self.pair
            .sign(&RSA_PKCS1_SHA256, &ring::rand::SystemRandom::new(), signed.as_bytes(), &mut signature)
            .map_err(failed)?;
        Ok(format!("{signed}.{}", BASE64.encode(signature)))
    }

    /// The claims of a token that this key signed, even if it has expired.
    pub fn verify(&self, token: &str) -> Option<Value> {
        let (signed, signature) = token.rsplit_once('.')?;
        self.public()
            .verify(&RSA_PKCS1_2048_8192_SHA256, signed.as_bytes(), &BASE64.decode(signature).ok()?)
            .ok()?;
        serde_json::from_slice(&BASE64.decode(signed.split_once('.')?.1).ok()?).ok()
    }
}

impl Provider {
    /// The current key, which is created at its first use.
    pub(crate) async fn signing_key(&self) -> Result<Arc<SigningKey>> {
        let (context, mut cached) = (self.accounts.context(), self.key.lock().await);
        let rotations =
            context.credentials().tenant(&Tenant::main())?.map(|row| row.keys.clone()).unwrap_or_default();
        let generation = rotations.len();
        if let Some(key) = cached.as_ref().filter(|key| key.generation == generation) {
            return Ok(key.clone());
        }
        if rotations.last().is_some_and(|id| context.keyring().key(id).is_none()) {
            return Err(ObjectError::Behind(
                "this node lacks the cluster's newest key; see `stead doctor`".into(),
            )
            .into());
        }
        let stored = self.store.rows()?.get::<StoredKey>(&generation.to_string())?;
        let stored = match stored {
            Some(stored) => stored,
            None => {
                let generate =
                    || Some(BASE64.encode(KeyPair::generate(KeySize::Rsa2048).ok()?.as_der().ok()?.as_ref()));
                let sealed = context.secrets.seal(
                    LABEL,
                    &stead_runtime::blocking(generate).await.ok_or(()).map_err(failed)?,
                    &context.rng,
                );
                let new = StoredKey {
                    tenant: Tenant::main(),
                    generation,
                    id: hex::encode(context.rng.bytes::<8>()),
                    sealed,
                };
                self.store
                    .change(&actor("oidc", &Default::default()), |change| {
                        match change.rows.get(&generation.to_string())? {
                            Some(of_another_node) => Ok(of_another_node),
                            None => change.put("", "", &new).map(|()| new.clone()),
                        }
                    })
                    .await?
            }
        };
        let der =
            BASE64.decode(context.secrets.unseal(LABEL, &stored.sealed).map_err(failed)?).map_err(failed)?;
        let key =
            SigningKey { generation, id: stored.id, pair: RsaKeyPair::from_pkcs8(&der).map_err(failed)? };
        Ok(cached.insert(Arc::new(key)).clone())
    }
}
