//! The rows of the directory. They are stored in events, so a field may be added only with a default.

use super::Row;
use crate::SecretBox;
use crate::keyring::Keyring;
use crate::secrets::SecretError;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_event::body::Scope;
use stead_event::{Position, Tenant, Timestamp};
use stead_runtime::Rng;

/// A user. The row of a deleted one stays, because stored policies and ACLs may name it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Account {
    /// The canonical id, as in S3.
    pub id: String,
    /// Its tenant.
    pub tenant: Tenant,
    /// The name, which events record as the actor.
    pub name: String,
    /// The POSIX user id.
    pub number: u64,
    /// The id of the key that seals its credentials and personal data.
    pub key: String,
    /// The roles that it was given directly.
    pub roles: BTreeSet<String>,
    /// The groups that it belongs to.
    pub groups: BTreeSet<String>,
    /// The provider that authenticates it, if any.
    pub external: Option<External>,
    /// Access keys from before the account. They keep their rights instead of following its roles.
    pub earlier_keys: BTreeSet<String>,
    /// Whether it only holds a tenant's access keys: it has no roles, and cannot sign in.
    pub keys_only: bool,
    /// Whether it was ever given an access key without a scope.
    pub had_unrestricted_key: bool,
    /// Whether its credentials are refused for now.
    pub disabled: bool,
    /// Whether it was deleted.
    pub deleted: bool,
    /// When it was created.
    pub created: Timestamp,
}

/// An account's link to an external provider.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct External {
    /// The provider's name.
    pub provider: String,
    /// A keyed hash of the issuer and the subject.
    pub subject: String,
    /// The roles that its groups mapped to at the last sign-in.
    pub roles: BTreeSet<String>,
}

impl Account {
    /// The id of the ticket that marks the last reset of its password.
    pub fn reset_mark_id(&self) -> String {
        format!("reset/{}", self.id)
    }

    /// `NAME` in the main tenant, and `TENANT/NAME` in others.
    pub fn sign_in_name(&self) -> String {
        match self.tenant == Tenant::main() {
            true => self.name.clone(),
            false => format!("{}/{}", self.tenant, self.name),
        }
    }

    /// Seals text under the account's key and then the cluster's, so that destroying or rotating either protects it.
    pub fn seal(
        &self,
        keys: (&SecretBox, &Keyring),
        label: &str,
        text: &str,
        rng: &Rng,
    ) -> Result<String, SecretError> {
        let own = keys.1.secrets(&self.key).ok_or(SecretError::Decryption)?;
        Ok(keys.0.seal(label, &own.seal(label, text, rng), rng))
    }

    /// The inverse of [`Self::seal`].
    pub fn unseal(
        &self,
        keys: (&SecretBox, &Keyring),
        label: &str,
        sealed: &str,
    ) -> Result<String, SecretError> {
        let own = keys.1.secrets(&self.key).ok_or(SecretError::Decryption)?;
        own.unseal(label, &keys.0.unseal(label, sealed)?)
    }
}

impl Row for Account {
    const NAME: &'static str = "user";
    const REMOVED: &'static str = "user-removed";
    const SERIALIZED: bool = true;

    fn key(&self) -> String {
        format!("{}/{}", self.tenant, self.id)
    }

    fn tenant(&self) -> &Tenant {
        &self.tenant
    }

    fn index_keys(&self) -> Vec<String> {
        let Self { tenant, name, .. } = self;
        let link = self.external.iter().map(|external| format!("link/{tenant}/{}", external.subject));
        link.chain([format!("name/{tenant}/{name}"), format!("id/{}", self.id)])
            .filter(|_| !self.deleted)
            .collect()
    }
}

/// A group of users.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Group {
    /// Its tenant.
    pub tenant: Tenant,
    /// Its name.
    pub name: String,
    /// The POSIX group id.
    pub number: u64,
    /// The roles of its members.
    pub roles: BTreeSet<String>,
}

impl Row for Group {
    const NAME: &'static str = "group";
    const REMOVED: &'static str = "group-removed";
    const SERIALIZED: bool = true;

    fn key(&self) -> String {
        format!("{}/{}", self.tenant, self.name)
    }

    fn tenant(&self) -> &Tenant {
        &self.tenant
    }
}

/// A custom role.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Role {
    /// Its tenant.
    pub tenant: Tenant,
    /// Its name.
    pub name: String,
    /// The policy, as JSON.
    pub policy: String,
}

impl Row for Role {
    const NAME: &'static str = "role";
    const REMOVED: &'static str = "role-removed";
    const SERIALIZED: bool = true;

    fn key(&self) -> String {
        format!("{}/{}", self.tenant, self.name)
    }

    fn tenant(&self) -> &Tenant {
        &self.tenant
    }
}

/// A tenant. `main` has a row only after its first key rotation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TenantRow {
    /// Its name.
    pub name: Tenant,
    /// Unique among all tenants, and 0 for `main`.
    pub number: u64,
    /// The canonical id that owns its administrators' buckets.
    pub owner: String,
    /// The ids of its encryption keys, oldest first. The first key of `main` is `secret.key`, and is not listed.
    pub keys: Vec<String>,
    /// The successive root access keys of `main`, oldest first.
    pub root_keys: Vec<String>,
    /// Its limits.
    pub quota: TenantQuota,
    /// Whether it was deleted.
    pub deleted: bool,
    /// When it was created.
    pub created: Timestamp,
    /// When its key was last rotated.
    pub rotated: Option<Timestamp>,
}

/// The limits of a tenant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantQuota {
    /// The total size of objects, noncurrent versions and databases.
    pub bytes: Option<u64>,
    /// The number of current objects.
    pub objects: Option<u64>,
    /// The number of buckets.
    pub buckets: Option<u64>,
}

impl Row for TenantRow {
    const NAME: &'static str = "tenant";
    const REMOVED: &'static str = "tenant-removed";
    const SERIALIZED: bool = true;

    fn key(&self) -> String {
        self.name.to_string()
    }

    fn tenant(&self) -> &Tenant {
        &self.name
    }
}

/// The purpose of a credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CredentialKind {
    /// An access key for a program.
    Key,
    /// The result of a sign-in. Only a session may change its own account.
    Session,
    /// The result of `AssumeRoleWithWebIdentity`.
    Temporary,
}

/// An access key and its secret, which belong to an account.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Credential {
    /// The access key id.
    pub id: String,
    /// Its tenant.
    pub tenant: Tenant,
    /// The id of its account.
    pub user: String,
    /// Its purpose.
    pub kind: CredentialKind,
    /// A description, or the sign-in method of a session.
    pub label: String,
    /// The secret, [sealed](Account::seal) with the id as its label.
    pub sealed_secret: String,
    /// The limits of its access.
    pub scope: Scope,
    /// Whether its scope and its user's ownership decide its rights, as for a key without an account.
    pub ignores_roles: bool,
    /// The only role of the account that it may use.
    pub role: Option<String>,
    /// The first position of the tenant's log that a scoped key may read the history of.
    pub history_start: Position,
    /// When it was created.
    pub created: Timestamp,
    /// When it stops working.
    pub expires: Option<Timestamp>,
    /// When it was revoked.
    pub revoked: Option<Timestamp>,
}

impl Credential {
    /// Whether it has neither expired nor been revoked.
    pub fn is_valid(&self, now: Timestamp) -> bool {
        self.revoked.is_none() && self.expires.is_none_or(|expires| now < expires)
    }
}

impl Row for Credential {
    const NAME: &'static str = "credential";
    const REMOVED: &'static str = "credential-removed";

    fn key(&self) -> String {
        self.id.clone()
    }

    fn tenant(&self) -> &Tenant {
        &self.tenant
    }

    fn index_keys(&self) -> Vec<String> {
        vec![format!("{}/{}/{}", self.tenant, self.user, self.id)]
    }
}

/// The grants that replace those with which an access key was created.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct KeyGrants {
    /// The access key id.
    pub access_key: String,
    /// The key's tenant.
    pub tenant: Tenant,
    /// The [grants](crate::scope::Grant) as text. Never empty.
    pub grants: Vec<String>,
    /// Whether a bare name was bound to several kinds, and no administrator has chosen among them.
    pub is_ambiguous: bool,
}

impl Row for KeyGrants {
    const NAME: &'static str = "key-grants";
    const REMOVED: &'static str = "key-grants-removed";

    fn key(&self) -> String {
        self.access_key.clone()
    }

    fn tenant(&self) -> &Tenant {
        &self.tenant
    }
}

/// A key of the [`Keyring`]. Every member must hold it until it is destroyed, and must then erase it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct KeyRow {
    /// The key's id.
    pub id: String,
    /// The tenant whose data it seals.
    pub tenant: Tenant,
    /// Whether it was destroyed.
    pub destroyed: bool,
}

impl Row for KeyRow {
    const NAME: &'static str = "key";
    const REMOVED: &'static str = "key-removed";

    fn key(&self) -> String {
        self.id.clone()
    }

    fn tenant(&self) -> &Tenant {
        &self.tenant
    }
}
