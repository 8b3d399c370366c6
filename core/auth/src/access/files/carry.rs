//! The permissions of uploads and copies, whose protocols know none. Storing a file never removes a restriction.

use super::metadata::{Ownership, set_acl};
use super::rules::{is_folder, path_to};
use super::{
    ACCESS_ACL_METADATA, DEFAULT_ACL_METADATA, FileAccess, FilePermissions, FileRules, POSIX_METADATA,
    parent, right,
};
use crate::access::Access;
use crate::{Identity, ObjectError};
use stead_event::TextMap;
use stead_view::ObjectRecord;

impl Access {
    /// Gives a copy the restrictions of its source, unless the request has set permissions of its own.
    pub fn keep_restrictions(
        &self,
        bucket: &str,
        key: &str,
        source: &ObjectRecord,
        metadata: &mut TextMap,
    ) -> Result<(), ObjectError> {
        let has_others = |own| Some(own) != source.metadata.get(POSIX_METADATA);
        if metadata.get(POSIX_METADATA).is_some_and(has_others) {
            return Ok(());
        }

        let permissions = self.file_rules(bucket)?.map(|rules| rules.own(key, source));
        if let Some(mut permissions) = permissions.filter(|permissions| !permissions.is_open()) {
            if permissions.owner().is_none() {
                // Unchanged attributes keep their signature, which a restored device or hard link needs.
                permissions.ownership.closed_by = Ownership::read(&source.metadata).closed_by;
            }
            permissions.write_to(metadata);
        }
        Ok(())
    }

    /// Gives an upload the restrictions of the file that it replaces, or the default ACL of its folder.
    pub fn inherit_restrictions(
        &self,
        who: &Identity,
        bucket: &str,
        key: &str,
        metadata: &mut TextMap,
    ) -> Result<(), ObjectError> {
        let Some(rules) = self.file_rules(bucket)? else {
            return Ok(());
        };

        let replaced = match rules.current(key)? {
            Some(record) if record.metadata.contains_key(POSIX_METADATA) => rules.own(key, &record),
            Some(_) => return Ok(()),
            // The folder may still be protected by a marker that was deleted.
            None if is_folder(key) && rules.first_entry(key)?.is_some() => (*rules.folder(key)?).clone(),
            None => return rules.apply_default_acl(who, key, metadata),
        };
        if replaced.is_open() {
            return Ok(());
        }

        let own = rules.of_metadata(key, metadata);
        let has_own = metadata.contains_key(POSIX_METADATA) && !own.is_open();
        if has_own
            && !rules.adds_readers(key, &replaced, &own)
            && self.files(who, bucket)?.map_or(Ok(true), |files| files.may_control(key))?
        {
            return Ok(());
        }

        replaced.write_to(metadata);
        if has_own {
            // A copy keeps its own restrictions too.
            rules.withhold(who, key, metadata, &[replaced, own], false);
        }
        Ok(())
    }

    /// Makes the caller the owner of a copy that it could not change otherwise, as `cp` does.
    pub fn own_copy(
        &self,
        who: &Identity,
        bucket: &str,
        key: &str,
        metadata: &mut TextMap,
    ) -> Result<(), ObjectError> {
        let owner = self
            .files(who, bucket)?
            .and_then(|files| files.owner_of_copy(key, &files.rules.of_metadata(key, metadata)));
        if let Some(uid) = owner {
            Ownership { uid: Some(uid), closed_by: None, ..Ownership::read(metadata) }.write(metadata);
        }
        Ok(())
    }
}

impl FileAccess<'_> {
    /// The user's id, if a copy with these permissions needs it as its owner for the user to change it.
    pub fn owner_of_copy(&self, key: &str, permissions: &FilePermissions) -> Option<u32> {
        let is_read_only = self.granted(key, permissions) & (right::READ | right::WRITE) == right::READ;
        Some(self.uid()).filter(|uid| is_read_only && self.rules.users.has_uid(*uid))
    }
}

impl FileRules<'_> {
    /// The owner of a file that inherits an ACL, if its client names none. Below an unknown owner it stays unknown, so
    /// that the file takes the access of its place like its neighbors.
    pub fn inherited_owner(&self, who: &Identity, folder_owner: Option<u32>) -> Option<u32> {
        let is_known = folder_owner.is_some_and(|uid| self.users.has_uid(uid));
        self.bound_uid(who).filter(|_| is_known).or(folder_owner)
    }

    /// The Unix id of a caller whom permissions bind.
    pub fn bound_uid(&self, who: &Identity) -> Option<u32> {
        let user = self.users.unix_user(&who.canonical_id).filter(|_| who.has_restricted_file_access());
        user.map(|user| user.uid)
    }

    fn apply_default_acl(
        &self,
        who: &Identity,
        key: &str,
        metadata: &mut TextMap,
    ) -> Result<(), ObjectError> {
        if metadata.contains_key(POSIX_METADATA) {
            return Ok(());
        }

        // Folders without a marker pass on the default ACL of the nearest one above them.
        let mut markers = path_to(parent(key)).rev().filter_map(|folder| self.marker(folder).transpose());
        let Some(folder) = markers.next().transpose()? else {
            return Ok(());
        };
        let Some(default) = &folder.default_acl else {
            return Ok(());
        };

        let acl = default.inherited(if is_folder(key) { 0o777 } else { 0o666 });
        let mut inherited = metadata.clone();
        let uid = self.inherited_owner(who, folder.uid());
        Ownership { mode: Some(acl.mode()), uid, gid: folder.gid(), closed_by: None }.write(&mut inherited);
        set_acl(&mut inherited, ACCESS_ACL_METADATA, Some(&acl).filter(|acl| acl.is_extended()));
        set_acl(&mut inherited, DEFAULT_ACL_METADATA, Some(default).filter(|_| is_folder(key)));

        // Samba gives ordinary folders a default ACL that restricts nothing.
        if is_folder(key) || !self.of_metadata(key, &inherited).is_open() {
            *metadata = inherited;
        }
        Ok(())
    }
}
