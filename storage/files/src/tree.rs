//! One consistent state of a bucket as a tree of files. Only the `authorize` methods check access.

mod naming;

use crate::attributes::{Posix, Signer};
use crate::state::{MOVED, PAST_ROOTS, row};
use crate::{ErrorKind, Kind, Node, Result, Share};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use stead_event::{Body, Position, TextMap, Timestamp};
pub use stead_module::auth::access::files::parent;
use stead_module::auth::access::files::{FileDefaults, ROOTS};
use stead_module::auth::access::{AccessRequest, Action, ObjectState};
use stead_module::log_archive;
use stead_module::state::Reader;
use stead_view::{BucketRecord, DirectoryRename, ListQuery, Locations, Names, ObjectRecord, Page};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Marks the inode of a directory that has no marker object. The other bits are a hash of its location.
pub const IMPLICIT: u64 = 1 << 62;
/// Other inodes are a log position in the low bits, and a hash of its event's id. A cluster that was restored from a
/// backup reuses positions, and an old handle must not reach another file.
pub const POSITION_BITS: u32 = 38;
/// The inodes of the root and snapshot directories.
const RESERVED: u64 = Node::SNAPSHOTS.inode;
const MAX_CACHED_KEYS: usize = 100_000;

/// The position of the event that created an inode.
fn creation(inode: u64) -> Position {
    (inode % (1 << POSITION_BITS)).saturating_sub(RESERVED)
}

/// A candidate for the inode that an object's event created.
fn own_inode(record: &ObjectRecord, attempt: u64) -> u64 {
    let hash = xxh3_64_with_seed(record.event.as_bytes(), attempt) >> (POSITION_BITS + 2);
    hash << POSITION_BITS | (record.seq + RESERVED)
}

/// The position of the line that leads from a file handle to this object, if that is not the object's own.
pub fn origin(metadata: &TextMap) -> Option<Position> {
    let posix = Posix::unverified(metadata)?;
    posix.inode.filter(|inode| !posix.moved && inode & IMPLICIT == 0).map(creation)
}

/// The query that authorizes a directory's listing, without returning entries.
fn entries_of(directory: &str) -> ListQuery {
    ListQuery { prefix: directory.to_owned(), delimiter: Some("/".into()), ..ListQuery::default() }
}

/// The last seen locations of inodes, by bucket and inode. Files cannot evict implicit directories, which are costly to find.
#[derive(Default)]
pub struct KeyCache {
    keys: [Mutex<HashMap<(u64, u64), String>>; 2],
    scan: Mutex<()>,
}

impl KeyCache {
    fn of(&self, inode: u64) -> &Mutex<HashMap<(u64, u64), String>> {
        &self.keys[usize::from(inode & IMPLICIT != 0)]
    }

    fn insert(&self, bucket: u64, inode: u64, key: &str) {
        let mut keys = self.of(inode).lock();
        if keys.get(&(bucket, inode)).is_none_or(|known| known != key) {
            if keys.len() >= MAX_CACHED_KEYS {
                keys.clear();
            }
            keys.insert((bucket, inode), key.to_owned());
        }
    }
}

/// A name in the tree.
#[derive(Clone)]
pub struct Entry {
    pub key: String,
    /// The key that the view stores it under, which the rename of a large directory does not change.
    pub location: String,
    pub inode: u64,
    /// Absent for the root and for implicit directories.
    pub record: Option<ObjectRecord>,
    pub metadata: TextMap,
    /// An event whose key is this one or lies below it, and its time.
    pub event: (Position, Timestamp),
    /// The keys in the inode's row, if it has one.
    pub keys: Arc<[String]>,
    pub posix: Posix,
    /// Whether this is the content of a directory's marker, which appears as a file in that directory.
    pub is_content: bool,
}

impl Entry {
    pub fn is_directory(&self) -> bool {
        !self.is_content && (self.key.is_empty() || self.key.ends_with('/'))
    }

    /// The key of the directory that contains the entry.
    pub fn directory(&self) -> &str {
        if self.is_content { &self.key } else { parent(&self.key) }
    }

    /// The last segment of the key.
    pub fn name(&self) -> &str {
        let name = &self.key[self.directory().len()..];
        name.strip_suffix('/').unwrap_or(name)
    }

    /// The content of a directory's marker as a file, unless it is empty.
    pub fn content(&self) -> Option<Self> {
        let record = self.record.as_ref().filter(|record| self.is_directory() && record.size > 0)?;
        let posix = Posix {
            kind: Kind::File,
            mode: self.posix.mode.map(|mode| mode & 0o666),
            uid: self.posix.uid,
            gid: self.posix.gid,
            ..Posix::default()
        };

        Some(Self {
            inode: own_inode(record, 0) ^ (1 << POSITION_BITS),
            keys: Arc::default(),
            posix,
            is_content: true,
            ..self.clone()
        })
    }

    /// Fails for the content of a marker, whose attributes belong to its directory.
    pub fn check_changeable(&self) -> Result<()> {
        match self.is_content {
            true => Err(ErrorKind::NotPermitted.with(
                "this file is the content of a key that ends with a slash; rename it before changing it",
            )),
            false => Ok(()),
        }
    }

    /// The record of a file that has content.
    pub fn file(&self) -> Result<&ObjectRecord> {
        self.record.as_ref().filter(|_| !self.is_directory()).ok_or_else(|| ErrorKind::IsDirectory.into())
    }
}

pub struct Tree<'a> {
    pub share: &'a Share,
    pub bucket: BucketRecord,
    pub at: Position,
    pub names: Names,
    pub locations: Locations,
    pub state: Reader,
    /// Read when the first entry needs them.
    pub defaults: OnceLock<FileDefaults>,
    last_row: Mutex<Option<(u64, Arc<[String]>)>>,
}

impl Share {
    /// The tree with every write that any node has acknowledged.
    pub(crate) async fn tree(&self, at: Position) -> Result<Tree<'_>> {
        let context = self.files.host.context();
        context.caught_up().await?;
        let tree = self.local_tree(at)?;
        context.views.at(&context.tenant, tree.names.position()?).await;
        Ok(tree)
    }

    /// The tree with the writes that this node has applied.
    pub(crate) fn local_tree(&self, at: Position) -> Result<Tree<'_>> {
        let context = self.files.host.context();
        context.check_caller(&self.caller.identity)?;
        self.caller.identity.check_read(&self.bucket)?;
        // The names and the module's tables are separate snapshots, which must not straddle a rename.
        let (names, state) = loop {
            let (names, state) = (context.views.names()?, self.files.host.state().read_local(&self.caller)?);
            if names.position()? == context.views.names()?.position()? {
                break (names, state);
            }
        };
        let bucket = if at == 0 { names.bucket(&self.bucket)? } else { names.bucket_at(&self.bucket, at)? };
        let (bucket, locations) = bucket
            .zip(names.locations(&self.bucket, (at != 0).then_some(at))?)
            .ok_or_else(|| ErrorKind::NotFound.with(format!("bucket {} does not exist", self.bucket)))?;
        if at != 0
            && !self.any_position
            && !names.snapshots(&self.bucket)?.iter().any(|snapshot| snapshot.position == at)
        {
            return Err(ErrorKind::Stale.with("the snapshot was deleted"));
        }
        Ok(Tree {
            share: self,
            bucket,
            at,
            names,
            locations,
            state,
            defaults: OnceLock::new(),
            last_row: Mutex::default(),
        })
    }
}

impl Tree<'_> {
    /// Signs attributes for a [location](Self::locate).
    pub fn signer<'a>(&'a self, location: &'a str) -> Signer<'a> {
        Signer { secrets: &self.share.files.host.context().secrets, bucket: self.bucket.id, key: location }
    }

    /// Lists the keys below a directory, or with `shallow` only its entries.
    pub fn list(&self, prefix: &str, after: Option<String>, shallow: bool, max: usize) -> Result<Page> {
        let query =
            ListQuery { prefix: prefix.to_owned(), after, delimiter: shallow.then(|| "/".into()), max };
        Ok(match self.at {
            0 => self.names.list(&self.share.bucket, &query)?,
            at => self.names.list_at(&self.share.bucket, &query, at)?,
        })
    }

    /// The directory or file with this key.
    pub fn get(&self, key: &str) -> Result<Option<Entry>> {
        if key.is_empty() {
            return self.root().map(Some);
        }
        let found = match key.ends_with('/') {
            true => self.list(key, None, false, 1)?.objects.pop(),
            false => self.object(key)?.map(|record| (key.to_owned(), record)),
        };
        let entry = |(first, record): (String, ObjectRecord)| match first == key {
            true => self.entry(first, record),
            false => self.implicit(key, (record.seq, record.at)),
        };
        found.map(entry).transpose()
    }

    /// The entry at a path without a trailing slash. A directory takes precedence over a file of the same name.
    pub fn find(&self, path: &str) -> Result<Option<Entry>> {
        match self.get(&format!("{path}/"))? {
            None => self.get(path),
            directory => Ok(directory),
        }
    }

    fn root(&self) -> Result<Entry> {
        let (bucket, after) = (self.bucket.id.to_be_bytes(), row(self.bucket.id, !self.at.saturating_add(1)));
        let stored = match self.at {
            0 => self.state.get(&ROOTS, bucket)?,
            _ => self.state.scan(&PAST_ROOTS, &bucket, Some(&after), 1)?.pop().map(|(_, root)| root),
        };
        let (metadata, position, time) =
            stored.unwrap_or((TextMap::new(), self.bucket.id, self.bucket.created));
        Ok(Entry {
            key: String::new(),
            location: String::new(),
            inode: Node::ROOT.inode,
            record: None,
            posix: Posix::decode(&metadata, &self.signer("")),
            metadata,
            event: (position, time),
            keys: Arc::default(),
            is_content: false,
        })
    }

    pub fn implicit(&self, key: &str, event: (Position, Timestamp)) -> Result<Entry> {
        let location = self.locate(key)?;
        let (inode, keys) =
            self.first_free(key, |attempt| xxh3_64_with_seed(location.as_bytes(), attempt) >> 2 | IMPLICIT)?;

        let mut metadata = TextMap::new();
        if self.at == 0
            && let Some(permissions) = self.rules()?.removed_marker(key)?
        {
            permissions.write_to(&mut metadata);
        }

        Ok(Entry {
            key: key.to_owned(),
            posix: Posix::decode(&metadata, &self.signer(&location)),
            location,
            inode,
            record: None,
            metadata,
            event,
            keys,
            is_content: false,
        })
    }

    pub fn entry(&self, key: String, record: ObjectRecord) -> Result<Entry> {
        let location = self.locate(&key)?;
        let posix = Posix::decode(&record.metadata, &self.signer(&location));
        let mut stored = None;
        if let Some(inode) = posix.inode.filter(|_| self.at == 0) {
            let keys = self.moved(inode)?;
            // A restored version can name an inode that has since moved or was deleted.
            stored = (keys.contains(&key) || keys.is_empty() && !posix.moved).then_some((inode, keys));
        }
        let own = |attempt| own_inode(&record, attempt);
        let (inode, keys) = stored.map_or_else(|| self.first_free(&key, own), Ok)?;
        Ok(Entry {
            location,
            key,
            inode,
            metadata: record.metadata.clone(),
            event: (record.seq, record.at),
            record: Some(record),
            keys,
            posix,
            is_content: false,
        })
    }

    /// The first candidate that has not moved to another key, and the keys in its row.
    fn first_free(&self, key: &str, candidate: impl Fn(u64) -> u64) -> Result<(u64, Arc<[String]>)> {
        let mut attempt = 0;
        loop {
            let inode = candidate(attempt);
            let keys = self.moved(inode)?;
            if keys.is_empty() || keys.iter().any(|moved| moved == key) {
                return Ok((inode, keys));
            }
            attempt += 1;
        }
    }

    /// The locations in an inode's row.
    pub fn row(&self, inode: u64) -> Result<Vec<String>> {
        match self.at {
            0 => Ok(self.state.get(&MOVED, row(self.bucket.id, inode))?.unwrap_or_default()),
            _ => Ok(Vec::new()),
        }
    }

    /// The keys in an inode's row. The last row is cached, because each of its keys leads back to it.
    fn moved(&self, inode: u64) -> Result<Arc<[String]>> {
        if let Some((_, keys)) = self.last_row.lock().as_ref().filter(|(last, _)| *last == inode) {
            return Ok(keys.clone());
        }
        let keys = self.row(inode)?.into_iter().map(|location| self.locations.key(&location));
        let keys: Arc<[String]> = keys.collect::<std::result::Result<_, _>>()?;
        *self.last_row.lock() = Some((inode, keys.clone()));
        Ok(keys)
    }

    fn object(&self, key: &str) -> Result<Option<ObjectRecord>> {
        let record = match self.at {
            0 => self.names.object(&self.share.bucket, key)?,
            at => self.names.object_at(&self.share.bucket, key, at)?,
        };
        Ok(record.filter(|record| !record.marker))
    }

    /// All names of an inode; at least one.
    pub fn links(&self, inode: u64) -> Result<Vec<Entry>> {
        let mut keys = self.moved(inode)?;
        if keys.is_empty()
            && let Some(location) = self.original_location(inode)?
        {
            keys = [self.locations.key(&location)?].into();
        }
        let mut links = Vec::new();
        for key in &*keys {
            let Some(entry) = self.get(key)? else {
                continue;
            };
            let found = if entry.inode == inode { Some(entry) } else { entry.content() };
            links.extend(found.filter(|found| found.inode == inode));
        }

        // Callers authorize the first name, and a file is open to a user who can reach any of its names.
        if links.len() > 1
            && let Some(files) = self.share.file_access()?
        {
            for index in 0..links.len() {
                if files.may_enter(parent(&links[index].key))? {
                    links.swap(0, index);
                    break;
                }
            }
        }

        match links.is_empty() {
            true => Err(ErrorKind::Stale.with("the file was deleted or replaced")),
            false => Ok(links),
        }
    }

    /// One name of an inode.
    pub fn inode(&self, inode: u64) -> Result<Entry> {
        Ok(self.links(inode)?.swap_remove(0))
    }

    pub fn directory(&self, node: Node) -> Result<Entry> {
        Some(self.inode(node.inode)?)
            .filter(Entry::is_directory)
            .ok_or_else(|| ErrorKind::NotDirectory.into())
    }

    fn original_location(&self, inode: u64) -> Result<Option<String>> {
        let cache = &self.share.files.keys;
        let cached = || cache.of(inode).lock().get(&(self.bucket.id, inode)).cloned();
        let key = match cached() {
            _ if inode == Node::ROOT.inode => return Ok(Some(String::new())),
            Some(key) => return Ok(Some(key)),
            None if inode & IMPLICIT == 0 => {
                let position = creation(inode);
                let key = self.key_at(position)?;
                key.map(|key| self.locations.at(position).locate(&key)).transpose()?
            }
            None => tokio::task::block_in_place(|| {
                let _one_scan = cache.scan.lock();
                cached().map_or_else(|| self.scan(inode), |key| Ok(Some(key)))
            })?,
        };
        Ok(key.inspect(|key| cache.insert(self.bucket.id, inode, key)))
    }

    /// The key that the event at a position stored in this bucket, or renamed a directory to.
    pub fn key_at(&self, position: Position) -> Result<Option<String>> {
        if position <= self.bucket.id || position > self.names.position()? {
            return Ok(None);
        }
        let context = self.share.files.host.context();
        let line = log_archive::line(&context.tail, &context.tenant, position)
            .map_err(|error| ErrorKind::Io.with(error.to_string()))?;
        Ok(match line.and_then(|line| line.event().ok()).map(|event| event.body) {
            Some(Body::ObjectPut(put)) if put.bucket == self.share.bucket => Some(put.key),
            Some(body) => DirectoryRename::of(&body)
                .filter(|rename| rename.bucket == self.share.bucket)
                .map(|rename| rename.to),
            None => None,
        })
    }

    /// Searches the bucket for an implicit directory whose handle predates this process, and caches those it passes.
    fn scan(&self, inode: u64) -> Result<Option<String>> {
        let (mut after, mut previous) = (None, String::new());
        loop {
            let page = self.list("", after, false, 1000)?;
            for (key, record) in page.objects {
                let directories = key.match_indices('/').map(|(slash, _)| &key[..=slash]);
                for directory in directories.filter(|directory| !previous.starts_with(directory)) {
                    let found = self.implicit(directory, (record.seq, record.at))?;
                    self.share.files.keys.insert(self.bucket.id, found.inode, &found.location);
                    if found.inode == inode {
                        return Ok(Some(found.location));
                    }
                }
                previous = key;
            }
            after = page.next;
            if after.is_none() {
                return Ok(None);
            }
        }
    }

    /// Caches the location of an inode that a client is about to learn.
    pub fn remember(&self, entry: &Entry) {
        if entry.keys.is_empty() {
            self.share.files.keys.insert(self.bucket.id, entry.inode, &entry.location);
        }
    }

    pub fn directory_ctime(&self, entry: &Entry) -> Result<i64> {
        let files = &self.share.files;
        files.changes.lock().get(files.host.context(), &self.share.bucket, &entry.key)
    }

    pub fn locate(&self, key: &str) -> Result<String> {
        Ok(self.locations.locate(key)?)
    }

    /// The number of an entry's names, and the time at which one of them was last written.
    pub fn link_state(&self, entry: &Entry) -> Result<(u32, Timestamp)> {
        if entry.keys.len() < 2 {
            return Ok((1, entry.event.1));
        }
        let links = self.links(entry.inode)?;
        let changed = links.iter().map(|link| link.event.1).max();
        Ok((links.len() as u32, changed.unwrap_or(entry.event.1)))
    }

    /// Whether the caller sees nothing in a directory but the way to its folders.
    pub fn shows_only_folders(&self, directory: &str) -> bool {
        let Share { files, bucket, caller, .. } = self.share;

        self.at == 0
            && !caller.identity.folders().is_empty()
            && files.objects.lists_only_folders(&caller.identity, bucket, &entries_of(directory))
    }

    /// Like [`Self::authorize_list`], but also accepts a directory on the way to the caller's folders.
    pub fn authorize_browse(&self, directory: &str) -> Result<()> {
        if self.is_filtered_snapshot() {
            return self.authorize_past_directory(directory);
        }
        match self.shows_only_folders(directory) {
            true => Ok(()),
            false => self.authorize_list(directory),
        }
    }

    pub fn authorize_list(&self, directory: &str) -> Result<()> {
        let Share { files, bucket, caller, .. } = self.share;
        let query = entries_of(directory);
        match self.at {
            0 => drop(files.objects.list(&caller.identity, bucket, &query)?),
            at => drop(files.objects.list_at(&caller.identity, bucket, &query, at)?),
        }
        Ok(())
    }

    /// Authorizes reading a file's content, or a directory's entries.
    pub fn authorize_read(&self, entry: &Entry) -> Result<()> {
        match entry.file() {
            Ok(record) => self.share.authorize_get(self.at, &entry.key, record),
            Err(_) => self.authorize_browse(&entry.key),
        }
    }

    /// Attributes are visible to a caller who may read the entry or look it up in its directory.
    pub fn authorize_stat(&self, entry: &Entry) -> Result<()> {
        self.authorize_read(entry).or_else(|_| self.authorize_lookup(entry.directory()))
    }

    /// Whether the caller may read and change an entry.
    pub fn permits(&self, entry: &Entry) -> (bool, bool) {
        // A directory's entries are authorized by their own keys.
        let writable = match entry.is_directory() {
            true => self.share.caller.identity.may_write(&self.share.bucket),
            false => {
                !entry.is_content
                    && self.authorize_write(&entry.key).is_ok()
                    && !self.is_locked_for_samba(&entry.key)
            }
        };
        (self.authorize_read(entry).is_ok(), writable && self.at == 0)
    }

    pub fn authorize_write(&self, key: &str) -> Result<()> {
        let Share { files, bucket, caller, .. } = self.share;
        Ok(files.host.context().authorize_object(&caller.identity, Action::PutObject, bucket, key, None)?)
    }
}

impl Share {
    pub(crate) fn authorize_get(&self, at: Position, key: &str, record: &ObjectRecord) -> Result<()> {
        let (context, ask) = (
            self.files.host.context(),
            AccessRequest::object(&self.caller.identity, Action::GetObject, &self.bucket, key),
        );
        Ok(match at {
            0 => context.authorize_action(&AccessRequest { object: ObjectState::Present(record), ..ask }),
            _ => context.authorize_past_state(&ask, record),
        }?)
    }
}
