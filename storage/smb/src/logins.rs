//! Derives Samba's users from the accounts and access keys of the main tenant.

use crate::nt_hash::nt_hash;
use crate::passwords::Password;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use stead_event::Tenant;
use stead_module::Host;
use stead_module::auth::access::files::{KEY_UIDS, UnixUser};
use stead_module::auth::directory::{Account, Credential, CredentialKind, Directory, Group};
use stead_module::auth::{Identity, ObjectError};
use stead_module::resources::Result;

/// Samba needs these two itself. No name in Stead starts with an underscore.
const SYSTEM_USERS: [(&str, u64); 2] = [("root", 0), ("_guest", 65534)];

/// The owner of a login's rights.
#[derive(Clone, PartialEq)]
pub enum Principal {
    /// An account's id.
    Account(String),
    /// An access key's id.
    Key(String),
}

#[derive(Clone, PartialEq)]
pub struct Login {
    /// The user name in Samba: an account's name, or an access key's id in lowercase.
    pub name: String,
    /// The name of the user in Stead.
    pub user: String,
    pub principal: Principal,
    pub uid: u64,
    groups: BTreeSet<String>,
    /// Without it, the user cannot sign in, but can still own files and appear in ACLs.
    nt_hash: Option<String>,
}

#[derive(Default, PartialEq)]
pub struct Logins {
    pub by_name: BTreeMap<String, Login>,
    groups: BTreeMap<String, u64>,
}

impl Principal {
    /// The identity with its current roles. Fails once the key is revoked or the account is disabled.
    pub fn identity(&self, host: &Host) -> Result<Arc<Identity>> {
        let (context, credentials) = (host.context(), host.context().credentials());
        let id = match self {
            Self::Key(id) => return Ok(credentials.find(id)?),
            Self::Account(id) => id,
        };
        let directory = Directory::open(&context.views)?;
        match directory.of_tenant::<Account>(&Tenant::main(), id)? {
            Some(account) if directory.is_active(&account)? => {
                Ok(credentials.of_account(&directory, &account, None)?.into())
            }
            _ => {
                Err(ObjectError::Denied { who: id.clone(), what: "sign in to".into(), on: "SMB".into() }
                    .into())
            }
        }
    }
}

impl Login {
    pub fn can_sign_in(&self) -> bool {
        self.nt_hash.is_some()
    }
}

/// Names become paths, arguments of the hook and fields of colon-separated files.
fn is_safe(name: &str) -> bool {
    name.len() <= 64
        && name != "root"
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-@".contains(c))
}

impl Logins {
    pub fn read(host: &Host) -> Result<Self> {
        let (context, main) = (host.context(), Tenant::main());
        let (directory, mut logins) = (Directory::open(&context.views)?, Self::default());
        for account in directory.accounts(&main)? {
            let password = Password::of(host, &account)?.filter(|_| !account.disabled);
            logins.insert(Login {
                nt_hash: password.and_then(|password| password.nt_hash(host, &account)),
                name: account.name.clone(),
                user: account.name,
                principal: Principal::Account(account.id),
                uid: account.number,
                groups: account.groups,
            });
        }
        let logged = context.views.keys()?.keys()?.into_iter();
        let issued = directory.find_all::<Credential>(&format!("{main}/"))?.into_iter();
        let issued = issued.filter(|key| key.kind == CredentialKind::Key).map(|key| key.id);
        for id in logged.map(|key| key.access_key).chain(issued) {
            let key = match context.credentials().find(&id) {
                Ok(key) => key,
                // The key was revoked or has expired.
                Err(error) if error.code() == stead_module::codes::UNKNOWN_KEY => continue,
                Err(error) => {
                    tracing::warn!(%error, "cannot read an access key; disabling its SMB login");
                    continue;
                }
            };
            let account = directory.of_tenant::<Account>(&main, &key.canonical_id)?;
            let hash = u64::from_str_radix(&format!("{:.15}", key.canonical_id), 16).unwrap_or(0);
            let derived_uid = KEY_UIDS.start + hash % (KEY_UIDS.end - KEY_UIDS.start);
            logins.insert(Login {
                name: id.to_ascii_lowercase(),
                user: key.principal.0.clone(),
                principal: Principal::Key(id),
                uid: account.as_ref().map_or(derived_uid, |account| account.number),
                groups: account.map(|account| account.groups).unwrap_or_default(),
                nt_hash: Some(nt_hash(key.secret())),
            });
        }
        let groups = directory.list::<Group>(&format!("{main}/"))?.into_iter();
        let groups = groups.filter(|group| is_safe(&group.name));
        logins.groups = groups.map(|group| (group.name, group.number)).collect();
        Ok(logins)
    }

    /// The ids under which Samba acts for a login. Its own group has its uid.
    pub fn unix_user(&self, login: &Login) -> UnixUser {
        let gids = login.groups.iter().filter_map(|name| self.groups.get(name)).chain([&login.uid]);
        UnixUser { uid: login.uid as u32, gids: gids.map(|gid| *gid as u32).collect() }
    }

    fn insert(&mut self, login: Login) {
        if is_safe(&login.name) {
            self.by_name.entry(login.name.clone()).or_insert(login);
        }
    }

    /// Accounts come first, because the first name of a uid is shown as the owner of its files.
    fn ordered(&self) -> Vec<&Login> {
        let mut logins = Vec::from_iter(self.by_name.values());
        logins.sort_by_key(|login| matches!(login.principal, Principal::Key(_)));
        logins
    }

    /// The content of `/etc/passwd`.
    pub fn passwd(&self) -> String {
        let own = self.ordered().into_iter().map(|login| (login.name.as_str(), login.uid));
        let line = |(name, uid)| format!("{name}:x:{uid}:{uid}::/:/bin/false\n");
        SYSTEM_USERS.into_iter().chain(own).map(line).collect()
    }

    /// The content of `/etc/group`.
    pub fn group(&self) -> String {
        let own = self.groups.iter().map(|(name, gid)| (name.as_str(), *gid));
        let line = |(name, gid): (&str, u64)| {
            let members = self.by_name.values().filter(|login| login.groups.contains(name));
            let members = Vec::from_iter(members.map(|login| login.name.as_str())).join(",");
            format!("{name}:x:{gid}:{members}\n")
        };
        SYSTEM_USERS.into_iter().chain(own).map(line).collect()
    }

    /// Samba's password file. This backend derives a user's SID from the uid, so it is equal on all nodes.
    pub fn smbpasswd(&self) -> String {
        let no_hash = "X".repeat(32);
        let line = |login: &Login| {
            // X: the password does not expire. D: the user is disabled.
            let (hash, flags) = login.nt_hash.as_ref().map_or((&no_hash, "DU"), |hash| (hash, "UX"));
            format!("{}:{}:{no_hash}:{hash}:[{flags:11}]:LCT-00000001:\n", login.name, login.uid)
        };
        self.ordered().into_iter().map(line).collect()
    }
}
