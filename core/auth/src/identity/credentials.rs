//! Finds the identity behind an access key.

use super::{AccountDetails, CredentialError, Identity, Kind, Origin};
use crate::access::policy::RolePolicy;
use crate::access::{ADMINISTRATOR, Folder, MEMBER, Rights};
use crate::directory::{Account, Credential, Directory, FolderShare, Role, SHARING_MODULE, TenantRow};
use crate::keyring::Keyring;
use crate::scope::KeyScope;
use crate::tokens::{Claims, TokenError};
use crate::{ObjectError, SecretBox};
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use stead_event::{Position, Principal, Tenant, Timestamp};
use stead_runtime::Clock;
use stead_view::{KeyRecord, Views};
use subtle::ConstantTimeEq;

/// The limit of each table of the cache.
const MAX_CACHED_BUCKETS: usize = 4096;

/// Maps access keys to identities, with a bounded cache of their unsealed secrets.
///
/// The cache is emptied whenever the system log advances or the keyring changes, so a revocation takes
/// effect with the next request.
#[derive(Clone)]
pub struct Credentials {
    /// The tenant of the keys in `key.created` events.
    home: Tenant,
    /// The tenant whose keys [`Self::find`] accepts.
    tenant: Tenant,
    views: Views,
    pub(crate) secrets: SecretBox,
    keyring: Keyring,
    clock: Clock,
    cache: Arc<RwLock<Cache>>,
}

#[derive(Default)]
struct Cache {
    /// The position of the system log, and the version of the keyring.
    position: (Position, u64),
    identities: HashMap<String, Arc<Identity>>,
    /// By their text.
    policies: HashMap<String, Arc<RolePolicy>>,
    tenants: HashMap<String, Option<Arc<TenantRow>>>,
    /// The tokens whose signatures are valid.
    tokens: HashMap<String, Arc<Claims>>,
}

fn unknown(access_key: &str) -> CredentialError {
    CredentialError::Unknown(access_key.chars().take(128).collect())
}

impl Credentials {
    /// Reads keys from `views`, and decrypts their secrets with `secrets`.
    pub fn new(views: Views, secrets: SecretBox) -> Self {
        Self {
            home: Tenant::main(),
            tenant: Tenant::main(),
            views,
            secrets,
            keyring: Keyring::default(),
            clock: Clock::system(),
            cache: Arc::default(),
        }
    }

    /// Supplies the keys and the time that the credentials of accounts need.
    #[must_use]
    pub fn with_accounts(self, keyring: Keyring, clock: Clock) -> Self {
        Self { keyring, clock, ..self }
    }

    /// Issues identities for `tenant` instead of the main tenant.
    #[must_use]
    pub fn for_tenant(self, tenant: Tenant) -> Self {
        Self { home: tenant.clone(), tenant, cache: Arc::default(), ..self }
    }

    /// Shares the cache, but finds only the keys of another tenant.
    #[must_use]
    pub fn limited_to(&self, tenant: Tenant) -> Self {
        Self { tenant, ..self.clone() }
    }

    /// Verifies an access key of any tenant and its secret. An unknown key and a wrong secret give the same error.
    pub fn verify(&self, access_key: &str, secret: &str) -> Result<Arc<Identity>, ObjectError> {
        match self.find_in_any_tenant(access_key) {
            Ok(identity) if bool::from(identity.secret.as_bytes().ct_eq(secret.as_bytes())) => Ok(identity),
            Ok(_) | Err(CredentialError::Unknown(_)) => {
                Err(Identity::anonymous().denied("authenticate with", "this access key and secret"))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// The identity behind an access key of this tenant.
    pub fn find(&self, access_key: &str) -> Result<Arc<Identity>, CredentialError> {
        let identity = self.find_in_any_tenant(access_key)?;
        Some(identity)
            .filter(|identity| identity.tenant() == Some(&self.tenant))
            .ok_or_else(|| unknown(access_key))
    }

    /// Like [`Self::find`], for a gateway that then serves the request in the identity's tenant.
    pub fn find_in_any_tenant(&self, access_key: &str) -> Result<Arc<Identity>, CredentialError> {
        let read = || self.read(access_key).map(Arc::new);
        let identity =
            self.cached(access_key, |cache| &cache.identities, |cache| &mut cache.identities, read)?;
        match identity.expires() {
            Some(expires) if Timestamp::from_micros(self.clock.now_micros()) >= expires => {
                Err(unknown(access_key))
            }
            _ => Ok(identity),
        }
    }

    /// The row of a tenant, which may have been deleted.
    pub fn tenant(&self, tenant: &Tenant) -> Result<Option<Arc<TenantRow>>, CredentialError> {
        let read = || Ok(Directory::open(&self.views)?.get(tenant.as_str())?.map(Arc::new));
        self.cached(tenant.as_str(), |cache| &cache.tenants, |cache| &mut cache.tenants, read)
    }

    /// The current root key if `access_key` is one that a rotation has replaced; otherwise `access_key`.
    pub fn successor(&self, access_key: &str) -> String {
        let row = self.tenant(&Tenant::main()).ok().flatten();
        let keys = row.as_ref().map_or(&[][..], |row| &row.root_keys);
        let current = keys.last().filter(|_| keys.iter().any(|key| key == access_key));
        current.map_or(access_key, String::as_str).to_owned()
    }

    /// The identity that an unrestricted key of an account has, without a secret. It can use only `role`, if given.
    pub fn of_account(
        &self,
        directory: &Directory,
        account: &Account,
        role: Option<&str>,
    ) -> Result<Identity, CredentialError> {
        let mut rights = self.own_rights(directory, account, role)?;
        if role.is_none_or(|role| role == MEMBER) {
            for share in self.shares_with(directory, account)? {
                rights.add_folder(Folder::shared(directory, share)?);
            }
            rights.shorten_paths(&signed(&account.tenant, &account.name, &account.id));
        }
        Ok(Identity {
            account: AccountDetails {
                rights: (!account.keys_only).then(|| Arc::new(rights)),
                ..AccountDetails::default()
            },
            ..signed(&account.tenant, &account.name, &account.id)
        })
    }

    /// The shares that are in effect for an account, oldest first.
    fn shares_with(
        &self,
        directory: &Directory,
        account: &Account,
    ) -> Result<Vec<FolderShare>, CredentialError> {
        // Users can still sign in while this node cannot read the shares.
        let Ok(rows) = Directory::of_module(&self.views, SHARING_MODULE) else {
            return Ok(Vec::new());
        };
        let mut shares = Vec::new();
        for recipient in directory.recipients(account)? {
            for share in rows.find_all::<FolderShare>(&recipient.index_prefix(&account.tenant))? {
                if share.owner.as_ref() != Some(&account.id) && self.is_in_effect(directory, &share)? {
                    shares.push(share);
                }
            }
        }
        shares.sort_by_key(|share| share.created);
        Ok(shares)
    }

    /// Whether the owner of a share is active, and still has the access that it shares.
    pub fn is_in_effect(&self, directory: &Directory, share: &FolderShare) -> Result<bool, CredentialError> {
        let Some(id) = &share.owner else {
            return Ok(true);
        };
        match directory.of_tenant::<Account>(&share.tenant, id)? {
            Some(owner) if directory.is_active(&owner)? => {
                let (rights, who) =
                    (self.own_rights(directory, &owner, None)?, signed(&owner.tenant, &owner.name, id));
                Ok(rights.may_share(&who, &share.bucket, &share.prefix, share.writable))
            }
            _ => Ok(false),
        }
    }

    /// The rights of an account's roles, with its home.
    fn own_rights(
        &self,
        directory: &Directory,
        account: &Account,
        role: Option<&str>,
    ) -> Result<Rights, CredentialError> {
        let mut roles = Vec::new();
        for name in directory.roles(account)?.into_iter().filter(|name| role.is_none_or(|only| only == name))
        {
            let policy = match RolePolicy::built_in(&name) {
                Some(policy) => policy,
                None => match directory.of_tenant::<Role>(&account.tenant, &name)? {
                    Some(Role { policy, .. }) => self.policy(&policy)?,
                    None => continue,
                },
            };
            roles.push((name, policy));
        }
        let mut rights = Rights::new(roles, self.clock.clone());
        if role.is_none_or(|role| role == MEMBER) && directory.is_member(account)? {
            rights.add_folder(Folder::home(directory, account)?);
        }
        Ok(rights)
    }

    fn policy(&self, text: &str) -> Result<Arc<RolePolicy>, CredentialError> {
        let parse = || Ok(Arc::new(RolePolicy::stored(text)));
        self.cached(text, |cache| &cache.policies, |cache| &mut cache.policies, parse)
    }

    /// Calls `verify` unless the token's claims are cached.
    pub(crate) fn token_claims(
        &self,
        token: &str,
        verify: impl FnOnce() -> Result<Arc<Claims>, TokenError>,
    ) -> Result<Arc<Claims>, TokenError> {
        self.cached(token, |cache| &cache.tokens, |cache| &mut cache.tokens, verify)
    }

    fn cached<T: Clone, E>(
        &self,
        key: &str,
        table: fn(&Cache) -> &HashMap<String, T>,
        table_mut: fn(&mut Cache) -> &mut HashMap<String, T>,
        read: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        // Read before the view, so that an entry is never older than its position says.
        let position = (self.views.position(&Tenant::system()), self.keyring.version());
        {
            let cache = self.cache.read();
            if let Some(found) = table(&cache).get(key).filter(|_| cache.position == position) {
                return Ok(found.clone());
            }
        }
        let found = read()?;
        let mut cache = self.cache.write();
        if cache.position != position || table(&cache).len() >= MAX_CACHED_BUCKETS {
            *cache = Cache { position, ..Cache::default() };
        }
        table_mut(&mut cache).insert(key.to_owned(), found.clone());
        Ok(found)
    }

    fn read(&self, access_key: &str) -> Result<Identity, CredentialError> {
        let found = match self.views.keys()?.key(access_key)? {
            Some(record) if record.revoked.is_some() => None,
            Some(record) => self.read_key(record)?,
            None => self.read_credential(access_key)?,
        };
        found.ok_or_else(|| unknown(access_key))
    }

    /// A key from a `key.created` event. The root user's keys without grants do not depend on the directory.
    fn read_key(&self, record: KeyRecord) -> Result<Option<Identity>, CredentialError> {
        let mut identity = signed(&self.home, &record.name, &record.canonical_id);
        if record.name != ADMINISTRATOR {
            let directory = Directory::open(&self.views)?;
            match directory.of_tenant::<Account>(&self.home, &record.canonical_id)? {
                Some(account) if !directory.is_active(&account)? => return Ok(None),
                Some(account)
                    if record.scope.buckets.is_empty()
                        && !account.earlier_keys.contains(&record.access_key) =>
                {
                    identity = self.of_account(&directory, &account, None)?;
                    identity.account.history_start = Some(0);
                }
                _ => {}
            }
        }
        let secret = self.secrets.unseal(&record.access_key, &record.sealed_secret);
        let secret = secret.map_err(|_| CredentialError::Sealed(record.access_key.clone()))?;
        let scope = match record.scope.buckets.is_empty() {
            true => KeyScope::from(&record.scope),
            false => Directory::open(&self.views)?.key_scope(&record.access_key, &record.scope)?,
        };
        Ok(Some(identity.with_key(record.access_key, secret, scope)))
    }

    fn read_credential(&self, access_key: &str) -> Result<Option<Identity>, CredentialError> {
        let directory = Directory::open(&self.views)?;
        let Some(credential) =
            directory.get::<Credential>(access_key)?.filter(|found| found.revoked.is_none())
        else {
            return Ok(None);
        };
        let account = match directory.of_tenant::<Account>(&credential.tenant, &credential.user)? {
            Some(account) if directory.is_active(&account)? => account,
            _ => return Ok(None),
        };
        let secret = account.unseal((&self.secrets, &self.keyring), access_key, &credential.sealed_secret);
        let secret = secret.map_err(|_| CredentialError::Sealed(access_key.to_owned()))?;
        let mut identity = self.of_account(&directory, &account, credential.role.as_deref())?;
        identity.account = AccountDetails {
            rights: identity.account.rights.take().filter(|_| !credential.ignores_roles),
            kind: Some(credential.kind),
            expires: credential.expires,
            history_start: Some(credential.history_start),
            permit: None,
            delegated: false,
            ignores_file_permissions: false,
            visited_folder: None,
        };
        let scope = directory.key_scope(access_key, &credential.scope)?;
        Ok(Some(identity.with_key(credential.id, secret, scope)))
    }
}

fn signed(tenant: &Tenant, name: &str, canonical_id: &str) -> Identity {
    Identity {
        principal: Principal(name.to_owned()),
        access_key: String::new(),
        canonical_id: canonical_id.to_owned(),
        scope: KeyScope::default(),
        kind: Kind::Signed,
        user: name.to_owned(),
        key_scope: KeyScope::default(),
        secret: String::new(),
        tenant: Some(tenant.clone()),
        origin: Origin::default(),
        account: AccountDetails::default(),
    }
}

impl Identity {
    fn with_key(self, access_key: String, secret: String, scope: KeyScope) -> Self {
        Self { access_key, secret, key_scope: scope.clone(), scope, ..self }
    }
}
