//! Lists the ids below a path that belong to no user or group.

use super::api::Advance;
use super::known::{KnownIds, is_orphaned};
use crate::tree::Tree;
use crate::{Result, Share};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use stead_event::TextMap;
use stead_module::auth::access::files::{
    ACCESS_ACL_METADATA, DEFAULT_ACL_METADATA, FilePermissions, stored_acl,
};
use stead_view::Page;

const PAGE: usize = 1000;

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct UnknownOwners {
    pub users: Vec<UnknownId>,
    pub groups: Vec<UnknownId>,
    /// The number of files and folders that are closed, and that no user owns.
    pub closed: u64,
    /// The number of files and folders whose Windows ACL names accounts of another server.
    pub foreign_windows_acls: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct UnknownId {
    pub id: u32,
    /// The number of files and folders that have it as their owner or group, or in a POSIX ACL.
    pub files: u64,
    /// How many of those are closed, and have no user as their owner.
    pub closed: u64,
    /// The first of them, as `BUCKET/KEY`.
    pub example: String,
}

#[derive(Default)]
struct Tally {
    users: BTreeMap<u32, UnknownId>,
    groups: BTreeMap<u32, UnknownId>,
    totals: UnknownOwners,
}

impl Tally {
    fn add(&mut self, known: &KnownIds, path: &str, metadata: &TextMap, permissions: &FilePermissions) {
        let closed = u64::from(is_orphaned(permissions));
        self.totals.closed += closed;
        self.totals.foreign_windows_acls += u64::from(known.has_foreign_windows_acl(permissions));

        let mut uids = BTreeSet::from_iter(permissions.uid());
        let mut gids = BTreeSet::from_iter(permissions.gid());
        for acl in
            [ACCESS_ACL_METADATA, DEFAULT_ACL_METADATA].iter().filter_map(|name| stored_acl(metadata, name))
        {
            uids.extend(acl.users());
            gids.extend(acl.groups());
        }
        uids.retain(|id| !known.has_user(*id));
        gids.retain(|id| !known.has_group(*id));

        for (rows, ids) in [(&mut self.users, uids), (&mut self.groups, gids)] {
            for id in ids {
                let row = rows.entry(id).or_insert_with(|| UnknownId {
                    id,
                    files: 0,
                    closed: 0,
                    example: path.into(),
                });
                row.files += 1;
                row.closed += closed;
            }
        }
    }
}

/// A page of the objects in a folder, or the file with this key.
pub fn page_of(tree: &Tree<'_>, key: &str, after: Option<String>, max: usize) -> Result<Page> {
    let mut page = tree.list(key, after, false, max)?;
    if !key.is_empty() && !key.ends_with('/') {
        page.objects.retain(|(found, _)| found == key);
        page.next = None;
    }
    Ok(page)
}

impl Share {
    pub(super) async fn unknown_owners(
        &self,
        key: &str,
        known: &KnownIds,
        advance: Advance<'_>,
    ) -> Result<UnknownOwners> {
        let mut tally = Tally::default();
        let mut after = None;
        loop {
            after = {
                let tree = self.local_tree(0)?;
                let rules = tree.rules()?;
                if let Some(root) = tree.get("")?.filter(|_| key.is_empty() && after.is_none()) {
                    tally.add(known, &self.bucket, &root.metadata, &rules.of_metadata("", &root.metadata));
                }

                let page = page_of(&tree, key, after, PAGE)?;
                for (key, record) in &page.objects {
                    tally.add(
                        known,
                        &format!("{}/{key}", self.bucket),
                        &record.metadata,
                        &rules.of(key, record),
                    );
                }
                advance(page.objects.len());
                page.next
            };
            if after.is_none() {
                break;
            }
            tokio::task::yield_now().await;
        }

        let users = tally.users.into_values().collect();
        let groups = tally.groups.into_values().collect();
        Ok(UnknownOwners { users, groups, ..tally.totals })
    }
}
