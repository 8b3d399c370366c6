//! Reads the permissions of a bucket's files and folders, and caches those of the folders.

use super::{FileDefaults, FilePermissions};
use crate::ObjectError;
use crate::access::{Access, BucketAccess, Users};
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use stead_event::{Position, TextMap, Timestamp};
use stead_view::folders::FILES_MODULE;
use stead_view::modules::{StateError, Table};
use stead_view::{ListQuery, Names, ObjectRecord};

/// The metadata of each root folder by bucket id, with the position and time of its last change.
pub const ROOTS: Table<(TextMap, Position, Timestamp)> = Table::new("roots");
const MAX_CACHED_FOLDERS: usize = 1024;
/// Enough for a key and the folders above it.
const MAX_CACHED_HISTORIES: usize = 32;
/// The files that are searched for one which a deleted marker protected.
const MAX_SEARCHED_FILES: usize = 32;

/// States of one key, newest first.
pub(super) type States = Arc<[ObjectRecord]>;
type Cached<T> = RwLock<HashMap<String, Option<T>>>;

/// The permissions of recently used folders. It is replaced when any folder changes.
#[derive(Debug, Default)]
pub(in crate::access) struct FolderCache {
    /// The count of folder changes that it is valid for.
    changes: u64,
    markers: Cached<Arc<FilePermissions>>,
    /// The last marker of a folder that has none now, if it restricted access, and the position of its removal.
    removed: Cached<(Position, Arc<FilePermissions>)>,
}

fn cached<T: Clone>(
    cache: &Cached<T>,
    folder: &str,
    read: impl FnOnce() -> Result<Option<T>, ObjectError>,
) -> Result<Option<T>, ObjectError> {
    if let Some(found) = cache.read().get(folder) {
        return Ok(found.clone());
    }

    let found = read()?;
    let mut cache = cache.write();
    if cache.len() >= MAX_CACHED_FOLDERS {
        cache.clear();
    }
    cache.insert(folder.to_owned(), found.clone());
    Ok(found)
}

/// The key of the folder that contains a key. A folder's key ends with a slash, and the root's is empty.
pub fn parent(key: &str) -> &str {
    folder_of(key.strip_suffix('/').unwrap_or(key))
}

/// The folder in which a listing with this prefix starts.
pub fn folder_of(prefix: &str) -> &str {
    &prefix[..prefix.rfind('/').map_or(0, |slash| slash + 1)]
}

/// A folder and all folders above it, starting with the root.
pub fn path_to(folder: &str) -> impl DoubleEndedIterator<Item = &str> {
    std::iter::once("").chain(folder.match_indices('/').map(|(slash, _)| &folder[..=slash]))
}

pub(super) fn is_folder(key: &str) -> bool {
    key.is_empty() || key.ends_with('/')
}

/// The permissions of one bucket's files and folders, at one moment.
#[derive(Clone)]
pub struct FileRules<'a> {
    access: &'a Access,
    pub(super) name: &'a str,
    pub(super) bucket: Arc<BucketAccess>,
    pub(super) users: Arc<Users>,
    pub(super) names: Names,
    folders: Arc<FolderCache>,
    /// Callers often check all states of a key in turn.
    histories: Arc<RwLock<HashMap<String, States>>>,
}

impl Access {
    /// The current permissions of a bucket, or `None` if it does not exist.
    pub fn file_rules<'a>(&'a self, name: &'a str) -> Result<Option<FileRules<'a>>, ObjectError> {
        let Some(bucket) = self.bucket(name)? else {
            return Ok(None);
        };

        let changes = self.views.folder_changes();
        let mut folders = bucket.folders.read().clone();
        if folders.changes != changes {
            folders = Arc::new(FolderCache { changes, ..FolderCache::default() });
            *bucket.folders.write() = folders.clone();
        }

        // Opened after the count was read, so that the cache receives nothing older than itself.
        let names = self.views.names()?;
        let users = self.users()?;
        Ok(Some(FileRules { access: self, name, bucket, users, names, folders, histories: Arc::default() }))
    }

    /// Like [`Self::file_rules`], in a given snapshot.
    pub fn file_rules_in<'a>(
        &'a self,
        names: &Names,
        name: &'a str,
    ) -> Result<Option<FileRules<'a>>, ObjectError> {
        let users = self.users()?;
        let bucket = BucketAccess::read(names, name, &users)?;
        Ok(bucket.map(|bucket| FileRules {
            access: self,
            name,
            bucket: Arc::new(bucket),
            users,
            names: names.clone(),
            folders: Arc::default(),
            histories: Arc::default(),
        }))
    }
}

impl FileRules<'_> {
    /// The permissions that `metadata` gives a key, with the bucket's defaults.
    pub fn of_metadata(&self, key: &str, metadata: &TextMap) -> FilePermissions {
        FilePermissions::read(metadata, is_folder(key), None, &self.bucket.file_defaults, &self.users)
    }

    /// The permissions of a version, with the bucket's defaults.
    pub fn of(&self, key: &str, record: &ObjectRecord) -> FilePermissions {
        self.decode(key, record, &self.bucket.file_defaults)
    }

    /// The permissions that a version carries itself, and keeps when it is copied.
    pub fn own(&self, key: &str, record: &ObjectRecord) -> FilePermissions {
        self.decode(key, record, &FileDefaults::default())
    }

    fn decode(&self, key: &str, record: &ObjectRecord, defaults: &FileDefaults) -> FilePermissions {
        let writer = record.owner.as_deref().unwrap_or(&self.bucket.owner);
        FilePermissions::read(&record.metadata, is_folder(key), Some(writer), defaults, &self.users)
    }

    /// The current version of a key.
    pub(super) fn current(&self, key: &str) -> Result<Option<ObjectRecord>, ObjectError> {
        Ok(self.names.object(self.name, key)?.filter(|record| !record.marker))
    }

    /// All retained states of a key.
    pub(super) fn states(&self, key: &str) -> Result<States, ObjectError> {
        if let Some(states) = self.histories.read().get(key) {
            return Ok(states.clone());
        }

        let states: States = self.names.versions(self.name, key)?.into();
        let mut histories = self.histories.write();
        if histories.len() >= MAX_CACHED_HISTORIES {
            histories.clear();
        }
        histories.insert(key.to_owned(), states.clone());
        Ok(states)
    }

    /// The permissions of a key's newest version, even if the file was deleted since.
    pub(super) fn newest(&self, key: &str) -> Result<Option<FilePermissions>, ObjectError> {
        if let Some(current) = self.current(key)? {
            return Ok(Some(self.of(key, &current)));
        }
        Ok(self.states(key)?.iter().find(|state| !state.marker).map(|newest| self.of(key, newest)))
    }

    /// The first object below a folder, after its marker.
    pub(super) fn first_entry(&self, folder: &str) -> Result<Option<ObjectRecord>, ObjectError> {
        let query =
            ListQuery { prefix: folder.to_owned(), after: Some(folder.to_owned()), delimiter: None, max: 1 };
        Ok(self.names.list(self.name, &query)?.objects.pop().map(|(_, record)| record))
    }

    /// The permissions in a folder's marker. The root always has some.
    pub(super) fn marker(&self, folder: &str) -> Result<Option<Arc<FilePermissions>>, ObjectError> {
        cached(&self.folders.markers, folder, || {
            let permissions = match folder {
                "" => Some(self.root()?),
                _ => self.current(folder)?.map(|record| self.of(folder, &record)),
            };
            Ok(permissions.map(Arc::new))
        })
    }

    fn root(&self) -> Result<FilePermissions, ObjectError> {
        let tables = self.access.views.module(FILES_MODULE, self.names.tenant());
        match tables.and_then(|tables| tables.get(&ROOTS, self.bucket.record.id.to_be_bytes())) {
            Ok(stored) => {
                Ok(self.of_metadata("", &stored.map(|(metadata, ..)| metadata).unwrap_or_default()))
            }
            Err(StateError::Unavailable(error)) => {
                // Administrators and service keys can still use the bucket.
                tracing::warn!(bucket = self.name, %error, "cannot read the root folder's permissions; closing it");
                let closed = FileDefaults { directory_mode: Some("0".into()), ..FileDefaults::default() };
                Ok(FilePermissions::read(&TextMap::new(), true, None, &closed, &self.users))
            }
            Err(error) => Err(ObjectError::Behind(error.to_string())),
        }
    }

    /// The permissions of a file or folder that exists.
    pub fn existing(&self, key: &str) -> Result<Option<Arc<FilePermissions>>, ObjectError> {
        if !is_folder(key) {
            return Ok(self.current(key)?.map(|record| Arc::new(self.of(key, &record))));
        }

        let exists = self.marker(key)?.is_some() || self.first_entry(key)?.is_some();
        exists.then(|| self.folder(key)).transpose()
    }

    /// The permissions of a folder.
    pub fn folder(&self, folder: &str) -> Result<Arc<FilePermissions>, ObjectError> {
        if let Some(marker) = self.marker(folder)? {
            return Ok(marker);
        }
        Ok(self
            .removed_marker(folder)?
            .unwrap_or_else(|| Arc::new(self.of_metadata(folder, &TextMap::new()))))
    }

    /// The restrictions of a folder that has no marker.
    ///
    /// S3 clients delete a folder's marker before its files. It therefore applies until the files that it protected are gone.
    /// The node writes such a marker again before it removes any history.
    pub fn removed_marker(&self, folder: &str) -> Result<Option<Arc<FilePermissions>>, ObjectError> {
        let removed = cached(&self.folders.removed, folder, || {
            let states = self.names.versions(self.name, folder)?;
            let removal = states.first().map_or(0, |state| state.superseded.map_or(state.seq, |(at, _)| at));
            let last = states.iter().find(|state| !state.marker).map(|record| self.of(folder, record));
            Ok(last.filter(|last| !last.is_open()).map(|last| (removal, Arc::new(last))))
        })?;
        let Some((removal, permissions)) = removed else {
            return Ok(None);
        };

        let query = ListQuery { prefix: folder.to_owned(), max: MAX_SEARCHED_FILES, ..ListQuery::default() };
        for (key, record) in self.names.list(self.name, &query)?.objects {
            let is_older = |state: &ObjectRecord| state.seq < removal;
            if is_older(&record) || self.states(&key)?.iter().take_while(|state| !state.marker).any(is_older)
            {
                return Ok(Some(permissions));
            }
        }
        Ok(None)
    }
}
