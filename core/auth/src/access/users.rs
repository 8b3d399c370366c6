//! The users of a tenant: names and canonical ids, both ways.

use super::files::{KEY_UIDS, UnixUser, WindowsDomain};
use crate::directory::{Account, Directory, Group, TenantRow};
use crate::identity::CredentialError;
use crate::scope::KeyScope;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use stead_view::{KeyRecord, Views};

/// The name of the node's administrator.
pub const ADMINISTRATOR: &str = "root";

/// The canonical id that S3 documents for anonymous callers.
pub const ANONYMOUS_ID: &str = "65a011a29cdf8ec533ec3d1ccaae921c";

/// The name of anonymous callers.
pub const ANONYMOUS: &str = "anonymous";

/// The ARN of a user of this node, as its requests have it.
pub(super) fn arn(name: &str) -> String {
    format!("arn:aws:iam:::user/{name}")
}

/// Everyone who has, or once had, an account or an access key.
#[derive(Clone, Debug, Default)]
pub struct Users {
    by_id: HashMap<String, String>,
    by_name: HashMap<String, String>,
    /// Canonical ids that have an access key without any restriction.
    whole: HashSet<String>,
    deleted: HashSet<String>,
    /// The Unix identities of accounts, by canonical id.
    unix: HashMap<String, Arc<UnixUser>>,
    by_uid: HashMap<u32, String>,
    gids: HashSet<u32>,
    /// The domain of their SIDs.
    pub(super) windows_domain: WindowsDomain,
}

impl Users {
    /// Builds it from current and revoked keys. A name belongs to the first key that was created with it.
    pub fn of(mut keys: Vec<KeyRecord>) -> Self {
        keys.sort_by_key(|key| key.created.0);
        let mut users = Self::default();
        for key in keys {
            if !key.scope.read_only && key.scope.buckets.is_empty() {
                users.whole.insert(key.canonical_id.clone());
            }
            users.by_name.entry(key.name.clone()).or_insert_with(|| key.canonical_id.clone());
            users.by_id.entry(key.canonical_id).or_insert(key.name);
        }
        users
    }

    /// The users of the views' tenant. A deleted user keeps its name only until another takes it.
    pub(super) fn read(views: &Views) -> Result<Self, CredentialError> {
        let tenant = views.names()?.tenant().clone();
        let mut keys = if tenant.as_str() == "main" { views.keys()?.keys()? } else { Vec::new() };
        // Only the root user can authenticate while the directory is unreadable.
        let Ok(directory) = Directory::open(views) else {
            return Ok(Self::of(keys));
        };
        let mut accounts = directory.list::<Account>(&format!("{tenant}/"))?;
        accounts.sort_by_key(|account| (account.deleted, std::cmp::Reverse(account.number)));
        let deleted = HashSet::from_iter(
            accounts.iter().filter(|account| account.deleted).map(|account| account.id.clone()),
        );
        keys.retain(|key| !deleted.contains(&key.canonical_id));
        let mut users = Self { deleted, ..Self::of(keys) };
        let root = directory.get::<TenantRow>(tenant.as_str())?.filter(|row| row.number > 0);
        users.whole.extend(
            accounts.iter().filter(|account| account.had_unrestricted_key).map(|account| account.id.clone()),
        );
        users.add_unix_users(&accounts, &directory.list::<Group>(&format!("{tenant}/"))?);
        let named = root.map(|row| (ADMINISTRATOR.to_owned(), row.owner)).into_iter();
        for (name, id) in named.chain(accounts.into_iter().map(|account| (account.name, account.id))) {
            users.by_name.entry(name.clone()).or_insert_with(|| id.clone());
            users.by_id.entry(id).or_insert(name);
        }
        Ok(users)
    }

    fn add_unix_users(&mut self, accounts: &[Account], groups: &[Group]) {
        let gids: HashMap<&String, u64> = groups.iter().map(|group| (&group.name, group.number)).collect();
        self.gids.extend(groups.iter().map(|group| group.number as u32));
        for account in accounts {
            let numbers = account.groups.iter().filter_map(|name| gids.get(name)).chain([&account.number]);
            let user =
                UnixUser { uid: account.number as u32, gids: numbers.map(|gid| *gid as u32).collect() };
            self.by_uid.insert(user.uid, account.id.clone());
            self.unix.insert(account.id.clone(), Arc::new(user));
        }
    }

    /// The Unix identity of the account with this canonical id.
    pub fn unix_user(&self, id: &str) -> Option<&Arc<UnixUser>> {
        self.unix.get(id)
    }

    /// The Unix identities of all accounts.
    pub(super) fn unix_users(&self) -> impl Iterator<Item = &UnixUser> {
        self.unix.values().map(|user| &**user)
    }

    /// The canonical ids and names of all users.
    pub(super) fn all(&self) -> impl Iterator<Item = (&str, &str)> {
        self.by_id.iter().map(|(id, name)| (id.as_str(), name.as_str()))
    }

    /// The canonical id of the account with this Unix id.
    pub fn id_of_uid(&self, uid: u32) -> Option<&str> {
        self.by_uid.get(&uid).map(String::as_str)
    }

    /// The name of the account with this Unix id.
    pub fn name_of_uid(&self, uid: u32) -> Option<&str> {
        self.name_of(self.id_of_uid(uid)?)
    }

    /// Whether a Unix id is that of an account, even a deleted one, or of an access key.
    pub fn has_uid(&self, uid: u32) -> bool {
        self.by_uid.contains_key(&uid) || KEY_UIDS.contains(&uid.into())
    }

    /// Whether a Unix id is that of a group, including the one that each user has.
    pub fn has_gid(&self, gid: u32) -> bool {
        self.gids.contains(&gid) || self.has_uid(gid)
    }

    /// Like [`Self::id_of`], but not for a deleted user.
    pub fn current_id_of(&self, who: &str) -> Option<&str> {
        self.id_of(who).filter(|id| !self.deleted.contains(*id))
    }

    /// Whether a user has this canonical id.
    pub fn knows(&self, id: &str) -> bool {
        self.by_id.contains_key(id)
    }

    /// The canonical id of a user, by name or by canonical id.
    pub fn id_of(&self, who: &str) -> Option<&str> {
        match self.by_name.get(who) {
            Some(id) => Some(id),
            None => self.by_id.get_key_value(who).map(|(id, _)| id.as_str()),
        }
    }

    /// The name of the user with this canonical id.
    pub fn name_of(&self, id: &str) -> Option<&str> {
        match id {
            ANONYMOUS_ID => Some(ANONYMOUS),
            id => self.by_id.get(id).map(String::as_str),
        }
    }

    /// Whether a user has, or had, an access key without any restriction.
    pub fn has_unrestricted_key(&self, id: &str) -> bool {
        self.whole.contains(id)
    }

    /// Whether the scope of a user's key grants access by itself, rather than only limiting the user's permissions.
    pub fn scope_grants_access(&self, id: &str, scope: &KeyScope) -> bool {
        scope.has_grants() || (scope.read_only && !self.has_unrestricted_key(id))
    }

    /// The administrator's canonical id. Empty if no administrator key was ever created.
    pub fn administrator(&self) -> &str {
        self.by_name.get(ADMINISTRATOR).map_or("", String::as_str)
    }
}

#[cfg(test)]
impl Users {
    /// Users by name and canonical id.
    pub(crate) fn table(pairs: &[(&str, &str)]) -> Self {
        let pair = |(name, id): &(&str, &str)| ((*name).to_owned(), (*id).to_owned());
        Self {
            by_name: pairs.iter().map(pair).collect(),
            by_id: pairs.iter().map(pair).map(|(name, id)| (id, name)).collect(),
            whole: pairs.iter().map(|(_, id)| (*id).to_owned()).collect(),
            ..Self::default()
        }
    }

    /// Accounts by canonical id and Unix id.
    pub(crate) fn with_uids(pairs: &[(&str, u32)]) -> Self {
        let mut users = Self::default();
        for &(id, uid) in pairs {
            users.by_uid.insert(uid, id.to_owned());
            users.unix.insert(id.to_owned(), Arc::new(UnixUser { uid, gids: vec![uid] }));
        }
        users
    }
}
