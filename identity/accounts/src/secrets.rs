//! Named secrets. Each value has its own key, so replacing or deleting it destroys the old value.

use crate::errors::{conflict, not_found};
use crate::store::Change;
use crate::{Accounts, KeyRow, Result, Row, row};
use serde::{Deserialize, Serialize};
use stead_event::{Tenant, Timestamp};
use stead_module::api::ApiError;
use stead_module::auth::{Caller, ObjectError};

const MAX_VALUE_BYTES: usize = 64 << 10;
const MAX_SECRETS: usize = 1000;

/// A secret, sealed.
#[derive(Clone, Serialize, Deserialize)]
pub struct Secret {
    /// Its tenant.
    pub tenant: Tenant,
    /// Its name.
    pub name: String,
    /// When its value was set.
    pub updated: Timestamp,
    key: String,
    sealed: String,
}

row!(Secret, "secret", |row| format!("{}/{}", row.tenant, row.name));

fn destroy_key(change: &mut Change, secret: &Secret) -> Result<()> {
    change.put(
        "",
        "",
        &KeyRow {
            id: secret.key.clone(),
            tenant: secret.tenant.clone(),
            destroyed: true,
        },
    )
}

impl Accounts {
    /// Stores a secret. The caller needs `secrets:Write`.
    pub async fn set_secret(
        &self,
        caller: &Caller,
        tenant: Option<&Tenant>,
        name: &str,
        value: &str,
    ) -> Result<()> {
        let tenant = self.manage_or(caller, tenant, "secrets:Write", name)?;
        if !(1..=128).contains(&name.len())
            || name.starts_with('.')
            || !name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "._-@".contains(c))
        {
            return Err(ApiError::invalid("invalid secret name")
                .next("use up to 128 letters, digits and the characters . _ - @"));
        }
        if !(1..=MAX_VALUE_BYTES).contains(&value.len()) {
            return Err(ApiError::invalid("a secret must have 1 byte to 64 KiB"));
        }
        let (context, key) = (self.context(), self.new_key().await?);
        let mut secret = Secret {
            tenant: tenant.clone(),
            name: name.to_owned(),
            updated: context.now(),
            key,
            sealed: String::new(),
        };
        let own = context
            .keyring()
            .secrets(&secret.key)
            .ok_or_else(|| ApiError::internal("a new key is missing"))?;
        secret.sealed = own.seal(&secret.key(), value, &context.rng);
        self.store
            .change(caller, |change| {
                match change.rows.get::<Secret>(&secret.key())? {
                    Some(old) => destroy_key(change, &old)?,
                    None if change.rows.list::<Secret>(&format!("{tenant}/"))?.len() >= MAX_SECRETS => {
                        return Err(conflict(format!("the limit of {MAX_SECRETS} secrets is reached")));
                    }
                    None => {}
                }
                change.put(
                    "",
                    "",
                    &KeyRow {
                        id: secret.key.clone(),
                        tenant: tenant.clone(),
                        destroyed: false,
                    },
                )?;
                change.put("secret.set", name, &secret)
            })
            .await?;
        self.reconcile_keys().await.map(drop)
    }

    /// The value of a secret, for a caller with `secrets:Read`. A module reads its own as [`crate::actor`].
    pub fn secret(&self, caller: &Caller, tenant: Option<&Tenant>, name: &str) -> Result<String> {
        let tenant = self.manage_or(caller, tenant, "secrets:Read", name)?;
        let secret = self
            .rows()?
            .of_tenant::<Secret>(&tenant, name)?
            .ok_or_else(|| not_found("secret", name))?;
        let value = self
            .context()
            .keyring()
            .secrets(&secret.key)
            .and_then(|key| key.unseal(&secret.key(), &secret.sealed).ok());
        value.ok_or_else(|| {
            ObjectError::Behind(format!(
                "this node lacks the key of secret {name}; see `stead doctor`"
            ))
            .into()
        })
    }

    /// The secrets of a tenant, for a caller with `secrets:Read` on all of them.
    pub fn secrets(&self, caller: &Caller, tenant: Option<&Tenant>) -> Result<Vec<Secret>> {
        Ok(self.rows()?.list(&format!(
            "{}/",
            self.manage_or(caller, tenant, "secrets:Read", "")?
        ))?)
    }

    /// Deletes a secret. The caller needs `secrets:Write`.
    pub async fn delete_secret(&self, caller: &Caller, tenant: Option<&Tenant>, name: &str) -> Result<()> {
        let tenant = self.manage_or(caller, tenant, "secrets:Write", name)?;
        self.store
            .change(caller, |change| {
                let secret = change
                    .rows
                    .of_tenant::<Secret>(&tenant, name)?
                    .ok_or_else(|| not_found("secret", name))?;
                destroy_key(change, &secret)?;
                change.remove("secret.deleted", name, &secret)
            })
            .await?;
        self.reconcile_keys().await.map(drop)
    }
}
