//! Narrows the permissions of a restored file so that it gains no reader, and keeps the wider ones for its owner.

use super::metadata::{Ownership, set_acl};
use super::rules::{is_folder, path_to};
use super::{
    ACCESS_ACL_METADATA, DEFAULT_ACL_METADATA, FileDefaults, FilePermissions, FileRules, POSIX_METADATA,
    UnixUser, parent, right, stored_acl,
};
use crate::{Identity, ObjectError};
use std::collections::BTreeMap;
use std::sync::Arc;
use stead_event::{Position, TextMap};
use stead_view::ObjectRecord;

/// The permissions that a restore has withheld: their metadata, as JSON.
pub const WITHHELD_METADATA: &str = "stead:withheld";

/// Whether a restore has narrowed the permissions of a version, and nobody has reopened it or set others since.
pub fn is_withheld(metadata: &TextMap) -> bool {
    metadata.contains_key(WITHHELD_METADATA)
}

/// A version's [`WITHHELD_METADATA`] with another owner or group. New content clears the setuid and setgid bits.
pub fn withheld_after_change(
    metadata: &TextMap,
    uid: Option<u32>,
    gid: Option<u32>,
    has_new_content: bool,
) -> Option<String> {
    change_withheld(metadata, |saved| {
        let old = Ownership::read(saved);
        let mode = old.mode.map(|mode| if has_new_content { mode & 0o1777 } else { mode });
        Ownership { mode, uid: uid.or(old.uid), gid: gid.or(old.gid), ..old }.write(saved);
    })
}

/// A version's [`WITHHELD_METADATA`] with other ids in its owner, its group and its POSIX ACLs.
pub fn withheld_with_ids(
    metadata: &TextMap,
    users: &BTreeMap<u32, u32>,
    groups: &BTreeMap<u32, u32>,
) -> Option<String> {
    let mapped = |id: Option<u32>, ids: &BTreeMap<u32, u32>| id.map(|id| ids.get(&id).copied().unwrap_or(id));

    change_withheld(metadata, |saved| {
        let old = Ownership::read(saved);
        Ownership { uid: mapped(old.uid, users), gid: mapped(old.gid, groups), ..old }.write(saved);

        for name in [ACCESS_ACL_METADATA, DEFAULT_ACL_METADATA] {
            let acl = stored_acl(saved, name).map(|acl| acl.with_ids(users, groups));
            set_acl(saved, name, acl.as_ref());
        }
    })
}

fn change_withheld(metadata: &TextMap, change: impl FnOnce(&mut TextMap)) -> Option<String> {
    let text = metadata.get(WITHHELD_METADATA)?;
    // Reopening reports a damaged value.
    let Ok(mut saved) = serde_json::from_str::<TextMap>(text) else {
        return Some(text.clone());
    };

    change(&mut saved);
    Some(serde_json::json!(saved).to_string())
}

fn may(user: &UnixUser, permissions: &FilePermissions, wanted: u32) -> bool {
    permissions.granted(user) & wanted != 0
}

impl FileRules<'_> {
    /// Whether the tenant has any account that permissions could bind.
    pub fn has_accounts(&self) -> bool {
        self.users.unix_users().next().is_some()
    }

    fn any_user(&self, test: impl Fn(&UnixUser) -> bool) -> bool {
        test(&UnixUser::NOBODY) || self.users.unix_users().any(test)
    }

    /// Whether `after` lets somebody read a file, or list or enter a folder, whom `before` did not.
    pub fn adds_readers(&self, key: &str, before: &FilePermissions, after: &FilePermissions) -> bool {
        let reading = if is_folder(key) { right::READ | right::SEARCH } else { right::READ };
        !before.is_open() && self.any_user(|user| after.granted(user) & !before.granted(user) & reading != 0)
    }

    /// The permissions of the folders above a key, starting with the root. `planned` overrides the stored ones.
    pub fn folders_above(
        &self,
        key: &str,
        planned: &[(String, Arc<FilePermissions>)],
    ) -> Result<Vec<Arc<FilePermissions>>, ObjectError> {
        let permissions = |folder: &str| match planned.iter().find(|(own, _)| own == folder) {
            Some((_, permissions)) => Ok(permissions.clone()),
            None => self.folder(folder),
        };
        path_to(parent(key)).map(permissions).collect()
    }

    /// Like [`Self::folders_above`], just before the event at `end` removed a state. The root has no history.
    pub fn past_folders_above(
        &self,
        key: &str,
        record: &ObjectRecord,
        end: Position,
    ) -> Result<Vec<Arc<FilePermissions>>, ObjectError> {
        let permissions = |folder: &str| {
            if folder.is_empty() {
                return self.folder(folder);
            }
            let past = self.past_folder(folder, record, end)?;
            Ok(past.unwrap_or_else(|| Arc::new(self.of_metadata(folder, &TextMap::new()))))
        };
        path_to(parent(key)).map(permissions).collect()
    }

    /// Whether a file gains a reader if the folders `after` are above it instead of the folders `before`.
    pub fn folders_add_readers(
        &self,
        file: &FilePermissions,
        before: &[Arc<FilePermissions>],
        after: &[Arc<FilePermissions>],
    ) -> bool {
        let mut closed = before.iter().enumerate().filter(|(_, folder)| !folder.is_open());
        closed.any(|(depth, folder)| {
            // A share leads past the folders above it, so those cannot make up for one that has opened.
            let remaining = &after[depth.min(after.len().saturating_sub(1))..];
            self.any_user(|user| {
                !may(user, folder, right::SEARCH)
                    && may(user, file, right::READ)
                    && remaining.iter().all(|now| may(user, now, right::SEARCH))
            })
        })
    }

    /// Narrows the permissions in `metadata` to the readers that all `limits` have, or to the owner if `is_doubtful`.
    /// Returns whether it has changed them.
    pub fn withhold(
        &self,
        who: &Identity,
        key: &str,
        metadata: &mut TextMap,
        limits: &[FilePermissions],
        is_doubtful: bool,
    ) -> bool {
        let wanted = self.of_metadata(key, metadata);
        let exceeds = |permissions: &FilePermissions| {
            limits.iter().any(|limit| self.adds_readers(key, limit, permissions))
        };
        if !is_doubtful && !exceeds(&wanted) {
            return false;
        }

        let narrowest = limits.iter().find(|limit| !is_doubtful && !exceeds(limit)).cloned();
        let mut narrow = narrowest.unwrap_or_else(|| wanted.for_owner_only(self.bound_uid(who)));
        if !self.adds_readers(key, &narrow, &wanted) {
            return false;
        }

        narrow.withheld = Some(self.withheld_form(key, metadata));
        narrow.write_to(metadata);
        true
    }

    /// The [`WITHHELD_METADATA`] from which [`Self::reopen`] restores the permissions in `metadata`.
    pub fn withheld_form(&self, key: &str, metadata: &TextMap) -> String {
        if let Some(earlier) = metadata.get(WITHHELD_METADATA) {
            return earlier.clone();
        }

        // Only the original text has the signature that setuid bits, devices and hard links need.
        let mut saved = TextMap::new();
        saved.extend(metadata.get(POSIX_METADATA).map(|text| (POSIX_METADATA.to_owned(), text.clone())));
        self.without_defaults(key, metadata).write_to(&mut saved);
        serde_json::json!(saved).to_string()
    }

    /// Gives a version the permissions that a restore has withheld.
    pub fn reopen(&self, key: &str, metadata: &mut TextMap) -> Result<(), ObjectError> {
        let Some(text) = metadata.get(WITHHELD_METADATA) else {
            return Ok(());
        };
        let saved: TextMap = serde_json::from_str(text)
            .map_err(|error| ObjectError::State(format!("the withheld permissions of {key:?}: {error}")))?;

        self.without_defaults(key, &saved).write_to(metadata);
        if let Some(signed) = saved.get(POSIX_METADATA).filter(|text| !text.starts_with("- ")) {
            metadata.insert(POSIX_METADATA.into(), signed.clone());
        }

        // An object from S3 had no attributes at all.
        if metadata.get(POSIX_METADATA).is_some_and(|text| text == Ownership::EMPTY) {
            metadata.remove(POSIX_METADATA);
        }
        Ok(())
    }

    fn without_defaults(&self, key: &str, metadata: &TextMap) -> FilePermissions {
        FilePermissions::read(metadata, is_folder(key), None, &FileDefaults::default(), &self.users)
    }
}
