//! Reads the users, groups, roles, tenants and credentials that authentication depends on.
//!
//! They are rows of the `identity` module in the system log, for all tenants. `stead-accounts` changes them.

mod rows;
mod shares;

pub use rows::*;
pub use shares::*;

use crate::scope::KeyScope;
use serde::Serialize;
use serde::de::DeserializeOwned;
use stead_event::body::Scope;
use stead_event::{Position, Tenant};
use stead_view::Views;
use stead_view::modules::{Reader, StateError, Table};

/// The module that owns the rows.
pub const MODULE: &str = "identity";

/// Maps `ROW_NAME/INDEX_KEY` to the key of a row.
pub const INDEX: Table<String> = Table::new("index");

/// A kind of row.
pub trait Row: Clone + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The name of its table, and of the event that stores it.
    const NAME: &'static str;
    /// The name of the event that removes it.
    const REMOVED: &'static str;
    /// Whether changes are serialized with all others of this sort in the tenant, because rules span several rows.
    const SERIALIZED: bool = false;
    /// Its table.
    const TABLE: Table<Self> = Table::new(Self::NAME);

    /// The primary key.
    fn key(&self) -> String;

    /// The tenant that owns it.
    fn tenant(&self) -> &Tenant;

    /// Further keys to find it by.
    fn index_keys(&self) -> Vec<String> {
        Vec::new()
    }
}

/// A snapshot of one module's rows.
pub struct Directory(Reader);

impl Directory {
    /// The rows of the `identity` module, as this node has applied them.
    pub fn open(views: &Views) -> Result<Self, StateError> {
        Self::of_module(views, MODULE)
    }

    /// The rows of another module that uses [`Row`].
    pub fn of_module(views: &Views, module: &str) -> Result<Self, StateError> {
        views.module(module, &Tenant::system()).map(Self)
    }

    /// A row, by its primary key.
    pub fn get<R: Row>(&self, key: &str) -> Result<Option<R>, StateError> {
        self.0.get(&R::TABLE, key)
    }

    /// A row whose key is `TENANT/NAME`.
    pub fn of_tenant<R: Row>(&self, tenant: &Tenant, name: &str) -> Result<Option<R>, StateError> {
        self.get(&format!("{tenant}/{name}"))
    }

    /// The rows whose primary keys start with `prefix`.
    pub fn list<R: Row>(&self, prefix: &str) -> Result<Vec<R>, StateError> {
        let rows = self.0.scan(&R::TABLE, prefix.as_bytes(), None, usize::MAX)?;
        Ok(rows.into_iter().map(|(_, row)| row).collect())
    }

    /// A row, by an index key.
    pub fn find<R: Row>(&self, index_key: &str) -> Result<Option<R>, StateError> {
        self.0.get(&INDEX, format!("{}/{index_key}", R::NAME))?.map_or(Ok(None), |key| self.get(&key))
    }

    /// The rows that have an index key which starts with `prefix`.
    pub fn find_all<R: Row>(&self, prefix: &str) -> Result<Vec<R>, StateError> {
        let keys = self.0.scan(&INDEX, format!("{}/{prefix}", R::NAME).as_bytes(), None, usize::MAX)?;
        keys.iter().filter_map(|(_, key)| self.get(key).transpose()).collect()
    }

    /// The position of a subject's last event.
    pub fn revision(&self, subject: &str) -> Result<Position, StateError> {
        self.0.revision(subject)
    }

    /// The position in the system log at which an account's password was last reset, or 0. Other passwords of the
    /// account, such as the one for SMB, are valid only if they were set later.
    pub fn last_password_reset(&self, account: &Account) -> Result<u64, StateError> {
        self.revision(&format!("ticket/{}", account.reset_mark_id()))
    }

    /// The current limits of a key that was created with the scope `stored`.
    pub fn key_scope(&self, access_key: &str, stored: &Scope) -> Result<KeyScope, StateError> {
        Ok(match self.get::<KeyGrants>(access_key)? {
            Some(row) => KeyScope::from(&Scope { read_only: stored.read_only, buckets: row.grants }),
            None => KeyScope::from(stored),
        })
    }

    /// The account that has a name now.
    pub fn account_named(&self, tenant: &Tenant, name: &str) -> Result<Option<Account>, StateError> {
        self.find(&format!("name/{tenant}/{name}"))
    }

    /// A tenant's accounts, without deleted ones, by name.
    pub fn accounts(&self, tenant: &Tenant) -> Result<Vec<Account>, StateError> {
        self.find_all(&format!("name/{tenant}/"))
    }

    /// Whether an account may be used: it is not disabled, and neither it nor its tenant was deleted.
    pub fn is_active(&self, account: &Account) -> Result<bool, StateError> {
        let tenant = self.get::<TenantRow>(account.tenant.as_str())?;
        Ok(!account.disabled && !account.deleted && tenant.is_none_or(|tenant| !tenant.deleted))
    }

    /// An account's roles, each with the way it was granted. A role may appear more than once.
    pub fn grants(&self, account: &Account) -> Result<Vec<(String, String)>, StateError> {
        let mut grants =
            Vec::from_iter(account.roles.iter().map(|role| (role.clone(), "directly".to_owned())));
        for name in &account.groups {
            let roles =
                self.of_tenant::<Group>(&account.tenant, name)?.into_iter().flat_map(|group| group.roles);
            grants.extend(roles.map(|role| (role, format!("through group {name}"))));
        }
        if let Some(External { provider, roles, .. }) = &account.external {
            grants.extend(roles.iter().map(|role| (role.clone(), format!("through provider {provider}"))));
        }
        Ok(grants)
    }

    /// An account's roles, sorted.
    pub fn roles(&self, account: &Account) -> Result<std::collections::BTreeSet<String>, StateError> {
        Ok(self.grants(account)?.into_iter().map(|(role, _)| role).collect())
    }

    /// The keys that `keyring` lacks, and those that it must erase. Deleting a tenant destroys all its keys.
    pub fn compare_keys(
        &self,
        keyring: &crate::keyring::Keyring,
    ) -> Result<(Vec<String>, Vec<String>), StateError> {
        let (tenants, mut missing, mut destroyed) = (self.list::<TenantRow>("")?, Vec::new(), Vec::new());
        for row in self.list::<KeyRow>("")? {
            let is_destroyed =
                row.destroyed || tenants.iter().any(|tenant| tenant.deleted && tenant.name == row.tenant);
            match (is_destroyed, keyring.key(&row.id)) {
                (false, None) => missing.push(row.id),
                (true, Some(_)) => destroyed.push(row.id),
                _ => {}
            }
        }
        Ok((missing, destroyed))
    }
}
