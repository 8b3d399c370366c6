//! Named secrets. Each value has its own key, so replacing or purging it destroys the old value.

use crate::errors::{conflict, not_found};
use crate::store::Change;
use crate::{Accounts, KeyRow, Result, Row, row};
use serde::{Deserialize, Serialize};
use stead_event::{Tenant, Timestamp};
use stead_module::api::ApiError;
use stead_module::auth::{Caller, ObjectError, SecretBox, keyring::Keyring};
use stead_module::resources::name_taken;
use stead_module::resources::trash::{self, Entry};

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

/// A deleted secret, whose key still exists.
#[derive(Clone, Serialize, Deserialize)]
pub struct TrashedSecret {
    tenant: Tenant,
    pub entry: Entry,
    secret: Secret,
}

row!(TrashedSecret, "trashed-secret", |row| trash_key(&row.tenant, &row.entry));

fn trash_key(tenant: &Tenant, entry: &Entry) -> String {
    format!("{tenant}/{}/{}", entry.name, entry.id)
}

fn trashed(change: &Change, tenant: &Tenant, entry: &Entry) -> Result<TrashedSecret> {
    change.rows.get(&trash_key(tenant, entry))?.ok_or_else(|| entry.gone())
}

fn check_limit(change: &Change, tenant: &Tenant) -> Result<()> {
    match change.rows.list::<Secret>(&format!("{tenant}/"))?.len() < MAX_SECRETS {
        true => Ok(()),
        false => Err(conflict(format!("the limit of {MAX_SECRETS} secrets is reached"))),
    }
}

impl Secret {
    fn own_key(&self, keyring: &Keyring) -> Result<SecretBox> {
        let missing = || {
            ObjectError::Behind(format!(
                "this node lacks the key of secret {}; see `stead doctor`",
                self.name
            ))
        };
        Ok(keyring.secrets(&self.key).ok_or_else(missing)?)
    }

    pub(crate) fn open(&self, keyring: &Keyring) -> Result<String> {
        self.own_key(keyring)?
            .unseal(&self.key(), &self.sealed)
            .map_err(|error| ApiError::internal(error.to_string()))
    }
}

pub fn check_secret(name: &str, value: &str) -> Result<()> {
    if !(1..=128).contains(&name.len())
        || name.starts_with('.')
        || !name.chars().all(|c| c.is_ascii_alphanumeric() || "._-@".contains(c))
    {
        return Err(ApiError::invalid("invalid secret name")
            .next("use up to 128 letters, digits and the characters . _ - @"));
    }
    if !(1..=MAX_VALUE_BYTES).contains(&value.len()) {
        return Err(ApiError::invalid("a secret must have 1 byte to 64 KiB"));
    }
    Ok(())
}

fn destroy_key(change: &mut Change, secret: &Secret) -> Result<()> {
    change.put("", "", &KeyRow { id: secret.key.clone(), tenant: secret.tenant.clone(), destroyed: true })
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
        check_secret(name, value)?;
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
                    None => check_limit(change, &tenant)?,
                }
                change.put(
                    "",
                    "",
                    &KeyRow { id: secret.key.clone(), tenant: tenant.clone(), destroyed: false },
                )?;
                change.put("secret.set", name, &secret)
            })
            .await?;
        self.reconcile_keys().await.map(drop)
    }

    /// The value of a secret, for a caller with `secrets:Read`. A module reads its own as [`crate::actor`].
    pub fn secret(&self, caller: &Caller, tenant: Option<&Tenant>, name: &str) -> Result<String> {
        let tenant = self.manage_or(caller, tenant, "secrets:Read", name)?;
        let secret =
            self.rows()?.of_tenant::<Secret>(&tenant, name)?.ok_or_else(|| not_found("secret", name))?;
        secret.open(self.context().keyring())
    }

    /// The secrets of a tenant, for a caller with `secrets:Read` on all of them.
    pub fn secrets(&self, caller: &Caller, tenant: Option<&Tenant>) -> Result<Vec<Secret>> {
        Ok(self.rows()?.list(&format!("{}/", self.manage_or(caller, tenant, "secrets:Read", "")?))?)
    }

    /// Deletes a secret, into the trash if there is one. The caller needs `secrets:Write`.
    pub async fn delete_secret(&self, caller: &Caller, tenant: Option<&Tenant>, name: &str) -> Result<()> {
        let tenant = self.manage_or(caller, tenant, "secrets:Write", name)?;
        let has_trash = trash::is_available(&self.host).await;
        self.store
            .change(caller, |change| {
                let secret = change
                    .rows
                    .of_tenant::<Secret>(&tenant, name)?
                    .ok_or_else(|| not_found("secret", name))?;
                if has_trash {
                    let mut entry = Entry::new("secret", name, 0);
                    (entry.id, entry.deleted, entry.actor) = (
                        change.depend_on(&secret)?,
                        self.context().now(),
                        caller.identity.principal.0.clone(),
                    );
                    change.put(
                        "",
                        name,
                        &TrashedSecret { tenant: tenant.clone(), entry, secret: secret.clone() },
                    )?;
                } else {
                    destroy_key(change, &secret)?;
                }
                change.remove("secret.deleted", name, &secret)
            })
            .await?;
        self.reconcile_keys().await.map(drop)
    }

    pub(crate) async fn untrash_secret(
        &self,
        caller: &Caller,
        tenant: &Tenant,
        entry: &Entry,
        name: &str,
    ) -> Result<()> {
        let context = self.context();
        self.store
            .change(caller, |change| {
                let row = trashed(change, tenant, entry)?;
                let (value, mut secret) = (
                    row.secret.open(context.keyring())?,
                    Secret { name: name.to_owned(), ..row.secret.clone() },
                );
                check_secret(name, &value).and(check_limit(change, tenant))?;
                if change.rows.get::<Secret>(&secret.key())?.is_some() {
                    return Err(name_taken("secret", name));
                }
                // The ciphertext is bound to the name.
                secret.sealed = secret.own_key(context.keyring())?.seal(&secret.key(), &value, &context.rng);
                change.put("secret.restored", name, &secret)?;
                change.remove("", &entry.name, &row)
            })
            .await
    }

    pub(crate) async fn purge_secret(&self, caller: &Caller, tenant: &Tenant, entry: &Entry) -> Result<()> {
        self.store
            .change(caller, |change| {
                let row = trashed(change, tenant, entry)?;
                destroy_key(change, &row.secret)?;
                change.remove("secret.purged", &entry.name, &row)
            })
            .await?;
        self.reconcile_keys().await.map(drop)
    }
}
