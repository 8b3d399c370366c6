//! A caller's view of a bucket, and the operations that change nothing.

use crate::attributes::nanos;
use crate::pending::{merged_xattrs, overlay};
use crate::shared_mount::SHORT_PATH_ETAG;
use crate::transfer::concat;
use crate::tree::{Entry, Tree, parent};
use crate::{ErrorKind, Files, Kind, Node, ReadAhead, Result, Stat, Xattrs};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use stead_event::Position;
use stead_module::auth::Caller;
use xxhash_rust::xxh3::xxh3_64;

/// The largest read or write.
pub const MAX_IO_BYTES: usize = 1 << 20;
/// Exists in the root directory without being listed.
const SNAPSHOTS: &str = ".snapshots";
/// Cookies up to this value are left to gateways, for `.` and `..`.
const RESERVED_COOKIES: u64 = 2;

/// A bucket as a file system. Cheap to clone.
#[derive(Clone)]
pub struct Share {
    pub(crate) files: Arc<Files>,
    pub(crate) bucket: String,
    pub(crate) caller: Caller,
    /// Whether nodes may name any retained position, rather than only snapshots.
    pub(crate) any_position: bool,
    /// The Unix identity under which Samba acts. The SMB module adds it to each request as an extension.
    pub(crate) samba: Option<Arc<crate::UnixUser>>,
    /// The local id of a mount's only user. It changes the attributes that are shown, and grants nothing.
    pub(crate) mount_uid: Option<u32>,
}

/// A name in a directory.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DirEntry {
    /// The name.
    pub name: String,
    /// Continues the listing after this entry, on any node and even if the entry is deleted. Always above 2.
    pub cookie: u64,
    /// The attributes.
    pub stat: Stat,
}

/// The size and remaining capacity of a bucket.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Usage {
    pub bytes: u64,
    pub free_bytes: u64,
    pub files: u64,
    pub free_files: u64,
}

impl Share {
    /// The attributes of a node.
    pub async fn stat(&self, node: Node) -> Result<Stat> {
        let pending = self.pending(node).await?;
        let tree = self.tree(node.at).await?;
        if node == Node::SNAPSHOTS {
            return snapshots_directory(&tree);
        }
        let entry = tree.inode(node.inode)?;
        tree.authorize_stat(&entry)?;
        let mut stat = tree.stat(&entry)?;
        if let Some(mut pending) = pending {
            overlay(&mut pending, entry.file()?, &mut stat).await?;
        }
        Ok(stat)
    }

    /// Adds uncommitted changes to attributes that were just read.
    async fn refresh(&self, stat: Stat) -> Result<Stat> {
        match self.slot(stat.node)? {
            Some(_) => self.stat(stat.node).await.or(Ok(stat)),
            None => Ok(stat),
        }
    }

    /// Finds a name in a directory, including `.` and `..`.
    pub async fn lookup(&self, directory: Node, name: &str) -> Result<Stat> {
        match (directory, name) {
            (_, ".") => return self.stat(directory).await,
            (Node::SNAPSHOTS | Node::ROOT, "..") => return self.stat(Node::ROOT).await,
            (Node { inode: 1, .. }, "..") => return self.stat(Node::SNAPSHOTS).await,
            (Node::SNAPSHOTS, _) => {
                let tree = self.tree(0).await?;
                snapshots_directory(&tree)?;
                let snapshots = self.named_snapshots(&tree)?;
                let at = snapshots.iter().find(|(own, _)| own == name).map(|(_, at)| *at);
                return self.stat(Node { at: at.ok_or(ErrorKind::NotFound)?, ..Node::ROOT }).await;
            }
            _ => {}
        }
        let tree = self.tree(directory.at).await?;
        let directory = tree.directory(directory)?;
        let found = match name {
            ".." => tree.get(parent(&directory.key))?,
            name => tree.child(&directory, name)?,
        };
        let mut stat = self.found(&tree, &format!("{}{name}", directory.key), found).await?;

        if self.samba.is_some()
            && stat.kind == Kind::Directory
            && tree.short_path(&directory.key, &tree.stored_name(&directory.key, name)?).is_some()
        {
            SHORT_PATH_ETAG.clone_into(&mut stat.etag);
        }
        Ok(stat)
    }

    /// Finds a path from the root. It needs no access to the directories on the way.
    pub async fn resolve(&self, path: &[&str]) -> Result<Stat> {
        let (mut tree, mut path) = (self.tree(0).await?, path);
        if let [SNAPSHOTS, snapshot, rest @ ..] = path
            && tree.find(SNAPSHOTS)?.is_none()
        {
            (tree, path) = (self.local_tree(self.lookup(Node::SNAPSHOTS, snapshot).await?.node.at)?, rest);
        }
        let Some((name, parents)) = path.split_last() else {
            return self.found(&tree, "", tree.get("")?).await;
        };

        let directory = tree.directory_key(parents)?;
        self.found(&tree, &format!("{directory}{name}"), tree.named(&directory, name)?).await
    }

    /// The key for which a path stands, without a final slash. Nothing needs to exist there.
    pub fn key_of(&self, path: &[&str]) -> Result<String> {
        let tree = self.local_tree(0)?;
        let Some((name, parents)) = path.split_last() else {
            return Ok(String::new());
        };
        let directory = tree.directory_key(parents)?;

        let key =
            tree.named(&directory, name)?.map_or_else(|| format!("{directory}{name}"), |entry| entry.key);
        Ok(key.strip_suffix('/').unwrap_or(&key).to_owned())
    }

    /// An error as the caller may see it, without the names of the folders above its shares.
    pub fn shown_error(&self, error: crate::Error) -> crate::Error {
        error.kind.with(self.caller.identity.shown_message(&error.message, str::to_owned))
    }

    async fn found(&self, tree: &Tree<'_>, path: &str, entry: Option<Entry>) -> Result<Stat> {
        if entry.is_none() && path == SNAPSHOTS && tree.at == 0 && self.samba.is_some() {
            return snapshots_directory(tree);
        }
        // On the way to a user's folders, all other names appear to be absent.
        let is_hidden = |entry: &Entry| tree.authorize_stat(entry).is_err();
        let is_filtered = tree.shows_only_folders(parent(path)) || tree.is_filtered_snapshot();
        if is_filtered && entry.as_ref().is_none_or(is_hidden) {
            return Err(ErrorKind::NotFound.into());
        }
        match entry {
            Some(entry) => {
                tree.authorize_stat(&entry)?;
                self.refresh(tree.stat(&entry)?).await
            }
            None if path == SNAPSHOTS && tree.at == 0 => snapshots_directory(tree),
            None => tree.authorize_lookup(parent(path)).and(Err(ErrorKind::NotFound.into())),
        }
    }

    /// Lists about `max` entries after a cookie, and says whether they are the last. A cookie up to 2 starts the listing.
    pub async fn list(&self, directory: Node, cookie: u64, max: usize) -> Result<(Vec<DirEntry>, bool)> {
        self.list_as(directory, cookie, max, |_, _, entry| entry).await
    }

    /// Like [`Self::list`], and converts each result together with its entry in the tree.
    pub(crate) async fn list_as<T>(
        &self,
        directory: Node,
        cookie: u64,
        max: usize,
        convert: impl Fn(&Tree<'_>, &Entry, DirEntry) -> T,
    ) -> Result<(Vec<T>, bool)> {
        let tree = self.tree(directory.at).await?;
        let (position, mut entries) = (cookie.saturating_sub(RESERVED_COOKIES), Vec::new());
        if directory == Node::SNAPSHOTS {
            snapshots_directory(&tree)?;
            let snapshots = self.named_snapshots(&tree)?;
            for (name, at) in snapshots.into_iter().filter(|(_, at)| *at > position) {
                let past = self.local_tree(at)?;
                if past.authorize_browse("").is_ok() {
                    let root = past.directory(Node::ROOT)?;
                    let listed = DirEntry { name, cookie: at + RESERVED_COOKIES, stat: past.stat(&root)? };
                    entries.push(convert(&past, &root, listed));
                }
            }
            return Ok((entries, true));
        }
        let prefix = tree.directory(directory)?.key;
        tree.authorize_browse(&prefix)?;
        let is_filtered = tree.is_filtered_snapshot();
        let is_shown = |entry: &Entry| -> Result<bool> {
            let is_private = is_filtered && tree.authorize_read(entry).is_err();
            Ok(!is_private && !self.stops_samba(&tree, entry)?)
        };

        if let Some(mut ways) = tree.ways_to_folders(&prefix)? {
            // These entries are not in the order of their keys. They are few, so one page has all of them.
            ways.retain(|(name, _)| cookie_of_name(name) > cookie);
            ways.sort_by_key(|(name, _)| cookie_of_name(name));
            for (name, entry) in ways {
                if is_shown(&entry)? {
                    let listed = DirEntry { cookie: cookie_of_name(&name), name, stat: tree.stat(&entry)? };
                    entries.push(convert(&tree, &entry, listed));
                }
            }
            return Ok((entries, true));
        }

        let mut after = (position != 0).then(|| key_of_cookie(&tree, &prefix, position)).transpose()?;
        loop {
            let page = tree.list(&prefix, after, true, max.clamp(1, 1000))?;
            for entry in entries_of_page(&tree, &prefix, page.objects, page.prefixes)? {
                if !is_shown(&entry)? {
                    continue;
                }
                let stat = self.refresh(tree.stat(&entry)?).await?;
                let listed = DirEntry {
                    name: tree.listed_name(&entry)?,
                    cookie: naming_event(&tree, &entry)? + RESERVED_COOKIES,
                    stat,
                };
                entries.push(convert(&tree, &entry, listed));
            }
            after = page.next;
            if after.is_none() || !entries.is_empty() {
                return Ok((entries, after.is_none()));
            }
        }
    }

    /// Reads up to `len` bytes of a file, or of a symbolic link's target. Also returns the attributes.
    pub async fn read(&self, node: Node, offset: u64, len: usize) -> Result<(Bytes, Stat)> {
        let (parts, stat, ahead) = self.read_parts(node, offset, len).await?;
        ahead.start();
        Ok((concat(parts), stat))
    }

    /// Like [`Self::read`], for a server that sends the data without copying it. The data is in consecutive parts.
    pub async fn read_parts(
        &self,
        node: Node,
        offset: u64,
        len: usize,
    ) -> Result<(Vec<Bytes>, Stat, ReadAhead)> {
        let (len, pending) = (len.min(MAX_IO_BYTES), self.pending(node).await?);
        let download = self.download(node).await?;
        let mut stat = download.stat.clone();
        if let Some(mut pending) = pending {
            let editor = overlay(&mut pending, &download.record, &mut stat).await?;
            return Ok((vec![editor.read(offset, len).await?.into()], stat, ReadAhead::default()));
        }
        let parts = download.parts(offset, len).await?;
        Ok((parts, stat, ReadAhead(Some((download, offset.saturating_add(len as u64))))))
    }

    /// The extended attributes of a node.
    pub async fn xattrs(&self, node: Node) -> Result<Xattrs> {
        if node == Node::SNAPSHOTS {
            return Ok(Xattrs::new());
        }
        let pending = self.pending(node).await?;
        let tree = self.tree(node.at).await?;
        let entry = tree.inode(node.inode)?;
        tree.authorize_read(&entry)?;
        let mut xattrs = merged_xattrs(&entry, pending.as_deref().and_then(Option::as_ref));
        tree.show_acls(&entry, &mut xattrs)?;
        drop(pending);
        self.with_pending_mode(node, xattrs).await
    }

    /// Whether the caller may read and change a node.
    pub async fn permits(&self, node: Node) -> Result<(bool, bool)> {
        if node == Node::SNAPSHOTS {
            return Ok((true, false));
        }
        let tree = self.tree(node.at).await?;
        Ok(tree.permits(&tree.inode(node.inode)?))
    }
}

/// A cookie that a program with 32-bit offsets can hold.
fn cookie_of_name(name: &str) -> u64 {
    (xxh3_64(name.as_bytes()) >> 34) + RESERVED_COOKIES + 1
}

/// The position of an event that has the entry's present name in its key.
fn naming_event(tree: &Tree<'_>, entry: &Entry) -> Result<Position> {
    let mut position = entry.event.0;
    if entry.is_directory() && tree.locations.is_redirected() {
        for (first, _) in tree.list(&entry.key, None, false, 1)?.objects {
            let renames = tree.locations.renames(parent(&entry.key), &first)?;
            position = renames.into_iter().fold(position, Position::max);
        }
    }
    Ok(position)
}

/// The key after which a listing continues. The directory may have had another path at the cookie's position.
fn key_of_cookie(tree: &Tree<'_>, directory: &str, position: Position) -> Result<String> {
    let key = tree.key_at(position)?;
    let key = key.ok_or_else(|| ErrorKind::Invalid.with("invalid directory cookie"))?;
    let (location, past) = (tree.locate(directory)?, tree.locations.at(position));
    for end in [0].into_iter().chain(key.match_indices('/').map(|(slash, _)| slash + 1)) {
        if past.locate(&key[..end])? == location {
            return Ok(format!("{directory}{}", &key[end..]));
        }
    }
    Err(ErrorKind::Invalid.with("the directory was renamed during the listing"))
}

/// The entries of a page in key order.
fn entries_of_page(
    tree: &Tree<'_>,
    prefix: &str,
    objects: Vec<(String, stead_view::ObjectRecord)>,
    directories: Vec<String>,
) -> Result<Vec<Entry>> {
    let mut entries = Vec::new();
    for key in directories {
        entries.extend(tree.get(&key)?);
    }
    for (key, record) in objects {
        let entry = tree.entry(key, record)?;
        entries.extend(if entry.key == prefix { entry.content() } else { Some(entry) });
    }
    entries.sort_by(|a, b| a.key.cmp(&b.key));
    Ok(entries)
}

fn snapshots_directory(tree: &Tree<'_>) -> Result<Stat> {
    match tree.share.samba {
        // Samba shows only the times of snapshots, which members may know too.
        Some(_) => tree.authorize_browse("")?,
        None => tree.authorize_list("")?,
    }
    let snapshots = tree.names.snapshots(&tree.share.bucket)?;
    let time = nanos(snapshots.last().map_or(tree.bucket.created, |snapshot| snapshot.created));
    Ok(Stat {
        node: Node::SNAPSHOTS,
        kind: Kind::Directory,
        mode: Some(0o555),
        uid: None,
        gid: None,
        device: (0, 0),
        links: 1,
        size: 0,
        atime: time,
        mtime: time,
        // Deleting an older snapshot must invalidate caches too.
        ctime: time + snapshots.len() as i64,
        etag: String::new(),
        token: None,
    })
}
