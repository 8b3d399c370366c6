//! Tells the Unix ids of this tenant from those of other servers.

use crate::{ErrorKind, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use stead_module::auth::access::Users;
use stead_module::auth::access::files::FilePermissions;
use stead_module::auth::directory::{Directory, Group};
use stead_objects::ReadContext;

pub struct KnownIds {
    users: Arc<Users>,
    uids: BTreeMap<String, u32>,
    gids: BTreeMap<String, u32>,
    group_numbers: BTreeSet<u32>,
}

/// Whether a file is closed, and no user stands in for its unknown owner.
pub fn is_orphaned(permissions: &FilePermissions) -> bool {
    permissions.is_closed_for_unknown_owner() && permissions.owner().is_none()
}

impl KnownIds {
    pub fn read(context: &ReadContext) -> Result<Self> {
        let directory = Directory::open(&context.views)?;
        let accounts = directory.accounts(&context.tenant)?.into_iter();
        let groups = directory.list::<Group>(&format!("{}/", context.tenant))?.into_iter();
        let gids = BTreeMap::from_iter(groups.map(|group| (group.name, group.number as u32)));

        Ok(Self {
            users: context.access().users()?,
            uids: accounts.map(|account| (account.name, account.number as u32)).collect(),
            group_numbers: gids.values().copied().collect(),
            gids,
        })
    }

    pub fn has_user(&self, id: u32) -> bool {
        self.users.has_uid(id)
    }

    /// Every user is also the only member of a group with its own id.
    pub fn has_group(&self, id: u32) -> bool {
        self.group_numbers.contains(&id) || self.has_user(id)
    }

    /// Whether a Windows ACL names an account of another server. Every server has a root user.
    pub fn has_foreign_windows_acl(&self, permissions: &FilePermissions) -> bool {
        permissions.windows_ids().any(|id| id != 0 && !self.has_group(id))
    }

    pub fn uid(&self, name: &str) -> Result<u32> {
        let uid = self.uids.get(name).copied();
        uid.ok_or_else(|| ErrorKind::Invalid.with(format!("there is no user named {name:?}")))
    }

    pub fn gid(&self, name: &str) -> Result<u32> {
        let gid = self.gids.get(name).or(self.uids.get(name)).copied();
        gid.ok_or_else(|| ErrorKind::Invalid.with(format!("there is no group or user named {name:?}")))
    }
}
