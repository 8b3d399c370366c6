//! Treats shares and links alike, and stores those of deleted folders until a restore.
//!
//! A suspended grant is a row of its own kind, so that neither `stead-auth` nor a link's visitor can find it.

use crate::links::Link;
use serde::{Deserialize, Serialize};
use stead_accounts::store::Change;
use stead_accounts::{FolderShare, Result, row};
use stead_event::{Position, Tenant, Timestamp};
use stead_module::auth::directory::Directory;

const MAX_SUSPENDED_SECS: i64 = 366 * 86_400;

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Item {
    Share(FolderShare),
    Link(Link),
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Suspension {
    /// A position in the tenant's log at which the path was unused.
    pub position: Position,
    pub at: Timestamp,
}

/// A share or a link. It is stored in this form only while it is suspended.
#[derive(Clone, Serialize, Deserialize)]
pub struct Grant {
    pub tenant: Tenant,
    pub id: String,
    pub item: Item,
    pub suspension: Option<Suspension>,
}

row!(Grant, "suspended", |grant| format!("{}/{}", grant.tenant, grant.id));

impl Grant {
    /// The active and suspended grants whose row key starts with `prefix`, without expired active links.
    pub fn list(rows: &Directory, prefix: &str, now: Timestamp) -> Result<Vec<Self>> {
        let active = |tenant, id, item| Self { tenant, id, item, suspension: None };
        let mut all = rows.list::<Self>(prefix)?;
        for share in rows.list::<FolderShare>(prefix)? {
            all.push(active(share.tenant.clone(), share.id.clone(), Item::Share(share)));
        }
        for link in rows.list::<Link>(prefix)? {
            if now < link.expires {
                all.push(active(link.tenant.clone(), link.id.clone(), Item::Link(link)));
            }
        }
        Ok(all)
    }

    /// The bucket and the key.
    pub fn target(&self) -> (&str, &str) {
        match &self.item {
            Item::Share(share) => (&share.bucket, &share.prefix),
            Item::Link(link) => (&link.bucket, &link.key),
        }
    }

    pub fn owner(&self) -> Option<&String> {
        match &self.item {
            Item::Share(share) => share.owner.as_ref(),
            Item::Link(link) => link.owner.as_ref(),
        }
    }

    pub fn created(&self) -> Timestamp {
        match &self.item {
            Item::Share(share) => share.created,
            Item::Link(link) => link.created,
        }
    }

    pub fn is_expired(&self, now: Timestamp) -> bool {
        match &self.item {
            Item::Share(_) => {
                self.suspension.is_some_and(|since| since.at.plus_secs(MAX_SUSPENDED_SECS) <= now)
            }
            Item::Link(link) => link.expires <= now,
        }
    }

    /// The grant at another key. It ignores the history up to `position`, when another folder may have had that key.
    pub fn moved(&self, key: String, position: Position) -> Self {
        let mut moved = self.clone();
        match &mut moved.item {
            Item::Share(share) => {
                share.prefix = key;
                share.history_start = position + 1;
            }
            Item::Link(link) => link.key = key,
        }
        if let Some(suspension) = &mut moved.suspension {
            suspension.position = position;
        }
        moved
    }

    /// The action and target for the audit log. An empty verb leaves no entry.
    fn audit(&self, verb: &str) -> (String, String) {
        if verb.is_empty() {
            return Default::default();
        }
        let kind = match self.item {
            Item::Share(_) => "share",
            Item::Link(_) => "link",
        };
        let (bucket, key) = self.target();
        (format!("{kind}.{verb}"), format!("{bucket}/{key}"))
    }

    pub fn save(&self, change: &mut Change, verb: &str) -> Result<()> {
        let (action, target) = self.audit(verb);
        match &self.item {
            _ if self.suspension.is_some() => change.put(&action, &target, self),
            Item::Share(share) => change.put(&action, &target, share),
            Item::Link(link) => change.put(&action, &target, link),
        }
    }

    pub fn remove(&self, change: &mut Change, verb: &str) -> Result<()> {
        let (action, target) = self.audit(verb);
        match &self.item {
            _ if self.suspension.is_some() => change.remove(&action, &target, self),
            Item::Share(share) => change.remove(&action, &target, share),
            Item::Link(link) => change.remove(&action, &target, link),
        }
    }

    pub fn resume(mut self, change: &mut Change) -> Result<()> {
        self.remove(change, "")?;
        self.suspension = None;
        self.save(change, "restored")
    }
}

/// The suspended shares and links of a tenant.
pub fn suspended(rows: &Directory, tenant: &Tenant) -> Result<(Vec<FolderShare>, Vec<Link>)> {
    let mut shares = Vec::new();
    let mut links = Vec::new();
    for grant in rows.list::<Grant>(&format!("{tenant}/"))? {
        match grant.item {
            Item::Share(share) => shares.push(share),
            Item::Link(link) => links.push(link),
        }
    }
    Ok((shares, links))
}
