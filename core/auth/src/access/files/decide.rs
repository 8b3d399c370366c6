//! Applies the permissions of a file, and of the folders above it, to one user's request.

use super::rules::{folder_of, is_folder, path_to};
use super::{FilePermissions, FileRules, UnixUser, parent, right};
use crate::access::folders::is_in_home;
use crate::access::policy::Key;
use crate::access::{Access, AccessLevel, AccessRequest, Action, Folder, ObjectState, ResourceType};
use crate::{Identity, ObjectError};
use std::sync::Arc;
use stead_event::Position;
use stead_view::ObjectRecord;

/// The key of the file or folder whose permissions refuse a request, if there is one.
pub(super) type Obstacle<'k> = Result<Option<&'k str>, ObjectError>;

/// One user's access to the files of a bucket. It says nothing about roles, shares and policies.
#[derive(Clone)]
pub struct FileAccess<'a> {
    pub(super) rules: FileRules<'a>,
    user: Arc<UnixUser>,
    folders: &'a [Folder],
    /// The folders above this many bytes of a key are not checked.
    start: usize,
    /// The position whose paths the keys are, if not the present.
    pub(super) at: Option<Position>,
    /// From this many bytes of a key on, the user has only the rights that everyone has.
    visited: Option<usize>,
}

impl Access {
    /// The caller's access to a bucket's files. `None` if permissions do not bind it, or the bucket does not exist.
    pub fn files<'a>(
        &'a self,
        who: &'a Identity,
        bucket: &'a str,
    ) -> Result<Option<FileAccess<'a>>, ObjectError> {
        if !who.obeys_file_permissions() {
            return Ok(None);
        }

        let visited = who.visited_folder();
        let has_full_access =
            |folder: &&str| !who.has_restricted_file_access() || who.is_in_home(bucket, folder);
        if let Some(folder) = visited.filter(has_full_access) {
            return Ok(self.file_rules(bucket)?.map(|rules| rules.for_visitors(folder)));
        }

        Ok(self.file_rules(bucket)?.map(|rules| {
            let user = rules.users.unix_user(&who.canonical_id).cloned();
            let own = rules.for_user(user.unwrap_or_else(|| Arc::new(UnixUser::NOBODY)), who.folders());
            FileAccess { visited: visited.map(str::len), ..own }
        }))
    }

    /// The key of the file or folder whose permissions refuse a request, if there is one.
    pub(in crate::access) fn file_obstacle(
        &self,
        request: &AccessRequest<'_>,
    ) -> Result<Option<String>, ObjectError> {
        let is_listing = matches!(request.action, Action::ListBucket | Action::ListBucketVersions);
        let key = request.key.filter(|_| request.action.resource_type() == ResourceType::Object);
        if key.is_none() && !is_listing {
            return Ok(None);
        }
        // The most common request of a member needs no lookup.
        let is_visitor = request.who.visited_folder().is_some();
        if !is_visitor && key.is_some_and(|key| request.who.is_in_home(request.bucket, key)) {
            return Ok(None);
        }
        let Some(files) = self.files(request.who, request.bucket)? else {
            return Ok(None);
        };

        if let Some(key) = key {
            return Ok(files.object_obstacle(request, key)?.map(str::to_owned));
        }
        let prefix = request.values.get(&Key { name: "s3:prefix", tag: None });
        let prefix = prefix.and_then(|mut values| values.pop()).unwrap_or_default();
        Ok(files.list_obstacle(folder_of(&prefix))?.map(str::to_owned))
    }
}

impl<'a> FileRules<'a> {
    /// The access of a user who has this home and these shared folders.
    pub fn for_user(self, user: Arc<UnixUser>, folders: &'a [Folder]) -> FileAccess<'a> {
        FileAccess { rules: self, user, folders, start: 0, at: None, visited: None }
    }

    /// The access of visitors to a published folder. The folders above it do not count.
    pub fn for_visitors(self, folder: &str) -> FileAccess<'a> {
        FileAccess { start: folder.len(), ..self.for_user(Arc::new(UnixUser::NOBODY), &[]) }
    }
}

impl<'a> FileAccess<'a> {
    /// The permissions of the bucket.
    pub fn rules(&self) -> &FileRules<'a> {
        &self.rules
    }

    /// The user's Unix id.
    pub fn uid(&self) -> u32 {
        self.user.uid
    }

    /// The user's [rights](right) to one file or folder, whatever the folders above it allow.
    pub fn granted(&self, key: &str, permissions: &FilePermissions) -> u32 {
        if self.is_visited(key) {
            return permissions.granted(&self.user) & permissions.granted(&UnixUser::NOBODY);
        }
        if self.is_in_home(key) {
            return right::ALL;
        }
        permissions.granted(&self.user)
    }

    fn is_visited(&self, key: &str) -> bool {
        self.visited.is_some_and(|start| key.len() >= start)
    }

    pub(super) fn is_in_home(&self, key: &str) -> bool {
        self.visited.is_none() && is_in_home(self.folders, self.rules.name, key)
    }

    pub(super) fn has(&self, key: &str, permissions: &FilePermissions, wanted: u32) -> bool {
        self.granted(key, permissions) & wanted == wanted
    }

    /// Whether a share of something below `folder` lets the user through it, on the way to `key`.
    fn is_opened(&self, folder: &str, permissions: &FilePermissions, key: &str, writes: bool) -> bool {
        if self.is_visited(folder) {
            return false;
        }

        let is_on_way = |share: &&Folder| {
            share.contains(self.rules.name, key)
                && share.prefix.len() > folder.len()
                && (share.writable || !writes)
        };
        // A share gives no more than its owner has.
        let owner_may_enter = |id: &String| {
            let owner = self.rules.users.unix_user(id);
            owner.is_some_and(|owner| permissions.granted(owner) & right::SEARCH != 0)
        };
        self.folders
            .iter()
            .filter(is_on_way)
            .any(|share| share.bound_owner.as_ref().is_none_or(owner_may_enter))
    }

    /// The first of `folder` and the folders above it in which the user lacks a right.
    fn path_obstacle<'k>(&self, folder: &'k str, wanted: u32, writes: bool) -> Obstacle<'k> {
        self.first_closed(folder, folder, wanted, writes, |step| self.folder_states(step))
    }

    /// Like [`Self::path_obstacle`], on the way to `key`. Each folder has all the permissions that `states` returns.
    pub(super) fn first_closed<'k, S: IntoIterator<Item = Arc<FilePermissions>>>(
        &self,
        folder: &'k str,
        key: &str,
        wanted: u32,
        writes: bool,
        states: impl Fn(&str) -> Result<S, ObjectError>,
    ) -> Obstacle<'k> {
        if self.is_in_home(key) {
            return Ok(None);
        }

        for step in path_to(folder).filter(|step| step.len() >= self.start) {
            for permissions in states(step)? {
                if !self.has(step, &permissions, wanted) && !self.is_opened(step, &permissions, key, writes) {
                    return Ok(Some(step));
                }
            }
        }
        Ok(None)
    }

    fn may_list_folder(&self, folder: &str) -> Result<bool, ObjectError> {
        let wanted = right::READ | right::SEARCH;
        Ok(self.folder_states(folder)?.all(|permissions| self.has(folder, &permissions, wanted)))
    }

    fn list_obstacle<'k>(&self, folder: &'k str) -> Obstacle<'k> {
        match self.path_obstacle(folder, right::SEARCH, false)? {
            None if !self.may_list_folder(folder)? => Ok(Some(folder)),
            obstacle => Ok(obstacle),
        }
    }

    /// Whether the user may look up names in a folder.
    pub fn may_enter(&self, folder: &str) -> Result<bool, ObjectError> {
        Ok(self.path_obstacle(folder, right::SEARCH, false)?.is_none())
    }

    /// Whether the user may list the keys with a prefix.
    pub fn may_list(&self, prefix: &str) -> Result<bool, ObjectError> {
        Ok(self.list_obstacle(folder_of(prefix))?.is_none())
    }

    /// Whether the user can find a key by listing folders. Only then may a search or an event name it.
    pub fn may_find(&self, key: &str) -> Result<bool, ObjectError> {
        let is_own_folder = self.folders.iter().any(|own| own.bucket == self.rules.name && own.prefix == key);
        self.may_browse(if is_own_folder { key } else { parent(key) })
    }

    /// Whether the user may list a folder and all folders above it.
    pub fn may_browse(&self, folder: &str) -> Result<bool, ObjectError> {
        Ok(self.path_obstacle(folder, right::READ | right::SEARCH, false)?.is_none())
    }

    /// The folder that hides a key from an authorized listing of `prefix`, if there is one.
    pub fn hiding_folder<'k>(&self, prefix: &str, key: &'k str) -> Obstacle<'k> {
        let listed = folder_of(prefix).len();
        for step in path_to(parent(key)).filter(|step| step.len() > listed) {
            if !self.may_list_folder(step)? {
                return Ok(Some(step));
            }
        }
        Ok(None)
    }

    /// Whether the user may read the current version of a key.
    pub fn may_read(&self, key: &str, record: &ObjectRecord) -> Result<bool, ObjectError> {
        Ok(self.file_obstacle(key, Some(record), right::READ)?.is_none())
    }

    /// Like [`Self::may_read`], for a caller that has already checked the folders above the key.
    pub fn may_read_entry(&self, key: &str, record: &ObjectRecord) -> Result<bool, ObjectError> {
        Ok(self.has(key, &self.rules.of(key, record), right::READ) && self.may_use_fork(key, right::READ)?)
    }

    /// Whether the user may change the permissions of a key. A folder needs no marker.
    pub fn may_control(&self, key: &str) -> Result<bool, ObjectError> {
        Ok(self.rules.existing(key)?.is_none_or(|permissions| self.has(key, &permissions, right::CONTROL)))
    }

    /// Whether the user may remove a file, or a folder as a whole, from its place.
    pub fn may_remove(&self, key: &str) -> Result<bool, ObjectError> {
        Ok(self.removal_obstacle(key)?.is_none())
    }

    /// Whether the user may create a key, or replace its file.
    pub fn may_write(&self, key: &str) -> Result<bool, ObjectError> {
        Ok(self.write_obstacle(key)?.is_none())
    }

    fn object_obstacle<'k>(&self, request: &AccessRequest<'_>, key: &'k str) -> Obstacle<'k> {
        let wanted = match request.action {
            Action::PutObject => return self.write_obstacle(key),
            Action::DeleteObject => return self.deletion_obstacle(key),
            Action::AbortMultipartUpload | Action::ListMultipartUploadParts => 0,
            Action::DeleteObjectVersion => return self.erasure_obstacle(key, request.version),
            action => match action.access_level() {
                AccessLevel::Read => right::READ,
                AccessLevel::Write => right::WRITE,
                AccessLevel::ManagePermissions | AccessLevel::Administer => right::CONTROL,
            },
        };

        match request.object {
            ObjectState::Present(record)
                if request.version.is_some() && !self.may_read_past(key, record)? =>
            {
                Ok(Some(key))
            }
            ObjectState::Present(record) => self.file_obstacle(key, Some(record), wanted),
            ObjectState::Missing => self.file_obstacle(key, None, wanted),
            ObjectState::Unknown => self.file_obstacle(key, self.rules.current(key)?.as_ref(), wanted),
        }
    }

    /// The obstacle on the way to a key. The way to a shared folder's own marker is open, like that to its files.
    fn way_obstacle<'k>(&self, key: &'k str, writes: bool) -> Obstacle<'k> {
        let obstacle = self.path_obstacle(folder_of(key), right::SEARCH, writes)?;
        Ok(obstacle.filter(|obstacle| *obstacle != key))
    }

    fn file_obstacle<'k>(&self, key: &'k str, record: Option<&ObjectRecord>, wanted: u32) -> Obstacle<'k> {
        let obstacle = self.way_obstacle(key, wanted & !right::READ != 0)?;
        let is_refused = record.is_some_and(|record| !self.has(key, &self.rules.of(key, record), wanted));
        Ok(obstacle.or((is_refused || !self.may_use_fork(key, wanted)?).then_some(key)))
    }

    /// macOS and Samba store a file's resource fork in `._NAME`, without the file's permissions.
    pub(super) fn may_use_fork(&self, key: &str, wanted: u32) -> Result<bool, ObjectError> {
        let folder = folder_of(key);
        let Some(name) = key[folder.len()..].strip_prefix("._").filter(|name| !name.is_empty()) else {
            return Ok(true);
        };

        // Some protocols leave the fork behind when they move or delete its file. It can be replaced, but stays private.
        let file = format!("{folder}{name}");
        let permissions = match wanted {
            right::READ => self.rules.newest(&file)?.map(Arc::new),
            _ => self.rules.existing(&file)?,
        };
        Ok(permissions.is_none_or(|permissions| self.has(&file, &permissions, wanted)))
    }

    fn write_obstacle<'k>(&self, key: &'k str) -> Obstacle<'k> {
        if let Some(obstacle) = self.way_obstacle(key, true)? {
            return Ok(Some(obstacle));
        }
        if !self.may_use_fork(key, right::WRITE)? {
            return Ok(Some(key));
        }
        if let Some(permissions) = self.rules.existing(key)? {
            return Ok((!self.has(key, &permissions, right::WRITE)).then_some(key));
        }

        // A new key creates the missing folders above it, so the nearest existing folder decides.
        let mut passed = Vec::new();
        for step in path_to(parent(key)).rev() {
            if !self.has(step, &*self.rules.folder(step)?, right::WRITE) {
                return Ok((!self.any_exists(&passed)?).then_some(step));
            }
            passed.push(step);
        }
        Ok(None)
    }

    /// A shared folder counts as existing: its recipient may write to it even while it is empty.
    fn any_exists(&self, folders: &[&str]) -> Result<bool, ObjectError> {
        for folder in folders {
            let is_own =
                |own: &Folder| own.writable && own.bucket == self.rules.name && own.prefix == *folder;
            if self.folders.iter().any(is_own) || self.rules.existing(folder)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn removal_obstacle<'k>(&self, key: &'k str) -> Obstacle<'k> {
        if let Some(obstacle) = self.way_obstacle(key, true)? {
            return Ok(Some(obstacle));
        }
        let Some(permissions) = self.rules.existing(key)?.filter(|_| !self.is_in_home(key)) else {
            return Ok(None);
        };

        let folder = parent(key);
        let around = self.rules.folder(folder)?;
        let in_folder = self.granted(folder, &around);
        let is_owner = |permissions: &FilePermissions| permissions.owner() == Some(self.user.uid);
        let is_ownerless = permissions.is_open() && !permissions.has_known_owner();
        let is_kept = around.is_sticky() && !is_ownerless && !is_owner(&around) && !is_owner(&permissions);
        if in_folder & right::WRITE == 0 || is_kept {
            return Ok(Some(folder));
        }

        let may_delete = in_folder & right::DELETE_CHILD != 0 || self.has(key, &permissions, right::DELETE);
        // Unlike Linux, Samba cannot remove what its user may not read.
        Ok((!may_delete || !self.has(key, &permissions, right::READ)).then_some(key))
    }

    /// Unlike a deletion, destroying a version cannot be undone, so it needs the rights to the file too.
    fn erasure_obstacle<'k>(&self, key: &'k str, version: Option<&str>) -> Obstacle<'k> {
        if let Some(obstacle) = self.deletion_obstacle(key)? {
            return Ok(Some(obstacle));
        }

        let named = version.map(|id| self.rules.names.version(self.rules.name, key, id)).transpose()?;
        let named = named.flatten().map(|record| self.rules.of(key, &record));
        let mut all = named.into_iter().chain(self.rules.newest(key)?);
        Ok((!all.all(|permissions| self.has(key, &permissions, right::READ | right::WRITE))).then_some(key))
    }

    /// Deleting only the marker of a folder discards its permissions.
    fn deletion_obstacle<'k>(&self, key: &'k str) -> Obstacle<'k> {
        match self.removal_obstacle(key)? {
            None if is_folder(key) && !self.may_control(key)? && self.rules.first_entry(key)?.is_some() => {
                Ok(Some(key))
            }
            obstacle => Ok(obstacle),
        }
    }
}
