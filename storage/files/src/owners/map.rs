//! Replaces the ids of another server in owners, groups and POSIX ACLs.
//!
//! The SIDs in a Windows ACL cannot be translated, because most servers do not derive them from Unix ids. Such an ACL
//! stays unless the caller asks to remove it: it may be all that protects a file with an open mode.

use super::api::{Advance, MapOwners};
use super::known::KnownIds;
use super::list::page_of;
use super::remembered::Ids;
use crate::edit::Edit;
use crate::tree::{Entry, Tree};
use crate::xattrs::{ACCESS_ACL, DEFAULT_ACL, WINDOWS_ACL};
use crate::{Change, ErrorKind, Result, Share};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashSet};
use stead_module::auth::access::files::{
    ACCESS_ACL_METADATA, DEFAULT_ACL_METADATA, FILE_DEFAULTS, FileDefaults, FileRules, POSIX_METADATA,
    WITHHELD_METADATA, stored_acl, withheld_with_ids,
};

const KEYS_PER_STEP: usize = 200;
/// A step ends after this much metadata, because one append holds all of it.
const BYTES_PER_STEP: usize = 512 << 10;

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct OwnersMapped {
    /// Whether nothing was changed.
    pub dry_run: bool,
    /// The number of files and folders that change. Each name of a hard-linked file counts.
    pub changed: u64,
    /// Whether the bucket's file defaults change.
    pub defaults_changed: bool,
    /// The number of files and folders whose Windows ACL still names accounts of another server.
    pub foreign_windows_acls: u64,
}

pub struct Mapping {
    users: Ids,
    groups: Ids,
    drops_windows_acls: bool,
    is_dry_run: bool,
    known: KnownIds,
}

/// The changes of one append.
#[derive(Default)]
struct Step {
    /// The names of a file, its change, and the permissions that a restore has withheld from it.
    changes: Vec<(Vec<Entry>, Change, Option<String>)>,
    keys: usize,
    changed: u64,
    foreign_windows_acls: u64,
    next: Option<String>,
}

fn resolve(names: &BTreeMap<String, String>, id_of: impl Fn(&str) -> Result<u32>) -> Result<Ids> {
    let mut ids = Ids::new();
    for (old, name) in names {
        let number = old.parse().map_err(|_| ErrorKind::Invalid.with(format!("{old:?} is not a Unix id")))?;
        ids.insert(number, id_of(name)?);
    }
    ids.retain(|old, new| old != new);

    // A second run would map such an id again.
    match ids.values().find(|new| ids.contains_key(new)) {
        Some(id) => {
            Err(ErrorKind::Invalid.with(format!("{id} is both an old and a new id; map it separately")))
        }
        None => Ok(ids),
    }
}

impl Mapping {
    pub fn new(request: &MapOwners, known: KnownIds) -> Result<Self> {
        if request.users.is_empty() && request.groups.is_empty() && !request.drop_windows_acls {
            return Err(ErrorKind::Invalid.with("give at least one user or group to map"));
        }

        Ok(Self {
            users: resolve(&request.users, |name| known.uid(name))?,
            groups: resolve(&request.groups, |name| known.gid(name))?,
            drops_windows_acls: request.drop_windows_acls,
            is_dry_run: request.dry_run,
            known,
        })
    }

    /// The change of an entry, and whether it keeps a Windows ACL of another server.
    fn change(&self, rules: &FileRules<'_>, entry: &Entry) -> (Change, bool) {
        let mut change = Change {
            uid: entry.posix.uid.and_then(|old| self.users.get(&old).copied()),
            gid: entry.posix.gid.and_then(|old| self.groups.get(&old).copied()),
            ..Change::default()
        };

        for (name, stored) in [(ACCESS_ACL, ACCESS_ACL_METADATA), (DEFAULT_ACL, DEFAULT_ACL_METADATA)] {
            let Some(mut old) = stored_acl(&entry.metadata, stored) else {
                continue;
            };
            // Storing an access ACL also sets the mode.
            if let Some(mode) = entry.posix.mode.filter(|_| name == ACCESS_ACL) {
                old = old.with_mode(mode);
            }
            let new = old.clone().with_ids(&self.users, &self.groups);
            if new != old {
                change.xattrs.push((name.to_owned(), Some(new.to_bytes().into())));
            }
        }

        // Without its ACL, a file of an unknown owner could become writable by everyone.
        let permissions = rules.of_metadata(&entry.key, &entry.metadata);
        let is_foreign = self.known.has_foreign_windows_acl(&permissions);
        let has_owner = change.uid.is_some() || permissions.has_known_owner();
        let is_dropped = is_foreign && has_owner && self.drops_windows_acls;
        if is_dropped {
            change.xattrs.push((WINDOWS_ACL.to_owned(), None));
        }
        (change, is_foreign && !is_dropped)
    }

    /// Plans the changes of the first entries of a page, which continues after `next`.
    fn plan(&self, tree: &Tree<'_>, entries: Vec<Entry>, next: Option<String>) -> Result<Step> {
        let rules = tree.rules()?;
        let mut step = Step { next, ..Step::default() };
        let mut inodes = HashSet::new();
        let mut bytes = 0;

        for entry in entries {
            let (change, keeps_foreign_acl) = self.change(&rules, &entry);
            step.foreign_windows_acls += u64::from(keeps_foreign_acl);
            let withheld = withheld_with_ids(&entry.metadata, &self.users, &self.groups);
            if change == Change::default() && withheld.as_ref() == entry.metadata.get(WITHHELD_METADATA) {
                continue;
            }
            if self.is_dry_run {
                step.changed += 1;
                continue;
            }
            if !inodes.insert(entry.inode) {
                continue;
            }

            let key = entry.key.clone();
            let links = if entry.keys.len() > 1 { tree.links(entry.inode)? } else { vec![entry] };
            bytes += links.iter().flat_map(|link| link.metadata.values()).map(String::len).sum::<usize>();
            step.changed += links.len() as u64;
            step.changes.push((links, change, withheld));
            if bytes > BYTES_PER_STEP && !key.is_empty() {
                step.next = Some(key);
                break;
            }
        }
        Ok(step)
    }

    fn plan_page(&self, tree: &Tree<'_>, key: &str, after: Option<String>) -> Result<Step> {
        let page = page_of(tree, key, after, KEYS_PER_STEP)?;
        let keys = page.objects.len();

        // The other objects follow the bucket's defaults.
        let files =
            page.objects.into_iter().filter(|(_, record)| record.metadata.contains_key(POSIX_METADATA));
        let entries = files.map(|(key, record)| tree.entry(key, record)).collect::<Result<_>>()?;
        Ok(Step { keys, ..self.plan(tree, entries, page.next)? })
    }
}

impl Share {
    pub(super) async fn map_owners(
        &self,
        key: &str,
        mapping: &Mapping,
        advance: Advance<'_>,
    ) -> Result<OwnersMapped> {
        let mut report = OwnersMapped { dry_run: mapping.is_dry_run, ..OwnersMapped::default() };
        let mut count = |step: &Step| {
            report.changed += step.changed;
            report.foreign_windows_acls += step.foreign_windows_acls;
            advance(step.keys);
        };

        if !mapping.is_dry_run {
            self.remember_ids(key, &mapping.users, &mapping.groups).await?;
        }

        // An open file can have an owner that is not committed yet.
        self.files.flush(Some(&self.bucket)).await;

        // This comes first, because changing a file's owner also stores the defaults that it has.
        let defaults_changed = key.is_empty() && self.map_defaults(mapping).await?;
        if key.is_empty() {
            count(&self.apply(|tree| mapping.plan(tree, Vec::from_iter(tree.get("")?), None)).await?);
        }

        let mut after = None;
        loop {
            let step = self.apply(|tree| mapping.plan_page(tree, key, after.clone())).await?;
            count(&step);
            after = step.next;
            if after.is_none() {
                return Ok(OwnersMapped { defaults_changed, ..report });
            }
            tokio::task::yield_now().await;
        }
    }

    async fn apply(&self, plan: impl Fn(&Tree<'_>) -> Result<Step>) -> Result<Step> {
        let commit = |edit: &mut Edit<'_>| {
            let step = plan(edit.tree)?;
            for (links, change, withheld) in &step.changes {
                edit.update_withholding(links, change, None, withheld.clone())?;
            }
            Ok(step)
        };
        self.edit(commit).await
    }

    async fn map_defaults(&self, mapping: &Mapping) -> Result<bool> {
        let old = FileDefaults::read(&self.files.host.context().views.names()?, &self.bucket)?;
        let mapped = |id: Option<u32>, ids: &Ids| id.map(|id| ids.get(&id).copied().unwrap_or(id));
        let new = FileDefaults {
            uid: mapped(old.uid, &mapping.users),
            gid: mapped(old.gid, &mapping.groups),
            ..old.clone()
        };

        if new != old && !mapping.is_dry_run {
            let document = Some(serde_json::json!(new).to_string());
            self.files
                .objects
                .configure_bucket(&self.bucket, FILE_DEFAULTS, document, self.caller.clone())
                .await?;
        }
        Ok(new != old)
    }
}
