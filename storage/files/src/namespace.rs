//! Creating, removing, linking and renaming. Each operation is atomic, and durable when it returns.

use crate::edit::{Edit, writable};
use crate::tree::{Entry, Tree};
use crate::{Change, ErrorKind, Kind, NewFile, Node, Result, Share, Stat};
use stead_module::FollowsMoves;
use stead_module::FollowsPrefix;
use stead_objects::Version;
use stead_objects::file_protocols::is_mount;
use stead_objects::restore::Audience;
use stead_view::names::quotas_below;

/// The most names of one file. Each is an object, and a write updates all of them.
pub const MAX_LINKS: usize = 1000;
/// The longest target of a symbolic link.
pub const MAX_TARGET_BYTES: usize = 4095;
/// A directory with up to this many keys and no history is renamed key by key. That leaves no redirect for later listings
/// to follow, which matters for programs that rename many temporary directories.
const SMALL_DIRECTORY_KEYS: usize = 64;
/// A rename that moves each key is one Raft entry, which is limited to 16 MiB.
const MAX_RENAME_ENTRIES: usize = 10_000;
const MAX_RENAME_BYTES: usize = 14 << 20;

/// The destinations that a rename may replace.
#[derive(Clone, Copy, PartialEq)]
enum Replace {
    Nothing,
    /// A file with a file, or an empty directory with a directory.
    SameKind,
    Anything,
}

impl Share {
    /// Creates a file of any type. Fails if the name exists.
    pub async fn create(&self, directory: Node, name: &str, new: &NewFile) -> Result<Stat> {
        writable(directory)?;
        if new.target.len() > MAX_TARGET_BYTES {
            return Err(ErrorKind::NameTooLong.into());
        }
        let (content, _) = self.store(&new.target).await?;
        self.edit(|edit| {
            let directory = edit.tree.directory(directory)?;
            let key = claim(edit, &directory, name, new.kind == Kind::Directory)?;
            edit.create(&key, &edit.inherit(&directory, new)?, Version::new(content.clone()))
        })
        .await?;
        // The directory may have been renamed since.
        let tree = self.local_tree(0)?;
        tree.stat(&tree.child(&tree.directory(directory)?, name)?.ok_or(ErrorKind::Stale)?)
    }

    /// The attributes of a key that the caller has just written.
    pub(crate) fn committed(&self, key: &str) -> Result<Stat> {
        let tree = self.local_tree(0)?;
        tree.stat(&tree.get(key)?.ok_or(ErrorKind::Stale)?)
    }

    /// Adds a name to a file.
    pub async fn link(&self, node: Node, directory: Node, name: &str) -> Result<Stat> {
        writable(directory)?;
        writable(node).map_err(|_| ErrorKind::CrossDevice)?;
        self.edit(|edit| {
            let (links, directory) = (edit.tree.links(node.inode)?, edit.tree.directory(directory)?);
            let key = claim(edit, &directory, name, false)?;
            crate::xattrs::check_links(&links[0].metadata, links.len() + 1)?;
            match &links[0] {
                entry if entry.is_directory() => return Err(ErrorKind::NotPermitted.into()),
                _ if links.len() >= MAX_LINKS => return Err(ErrorKind::TooManyLinks.into()),
                entry => edit.link(entry, &key)?,
            }
            // A concurrent write would miss the new name, so it must conflict.
            edit.update(&links[..1], &Change::default(), None)
        })
        .await?;
        self.stat(node).await
    }

    /// Removes a file, or with `is_directory` an empty directory.
    pub async fn remove(&self, directory: Node, name: &str, is_directory: bool) -> Result<()> {
        writable(directory)?;
        let remove = |edit: &mut Edit<'_>, only_delete: bool| {
            let directory = edit.tree.directory(directory)?;
            let entry = existing(edit.tree, &directory, name)?;
            check_removable(edit.tree, &entry, is_directory)?;
            if self.files.objects.is_fixed_home(&self.caller.identity, &self.bucket, &entry.key)? {
                // The batch keeps the marker. After a success, a kernel would treat the directory as gone.
                return match is_mount(&self.caller.via.protocol) {
                    true => Err(ErrorKind::NotPermitted.with("a home cannot be removed")),
                    false => edit.delete(&entry),
                };
            }

            // The marker comes first, so that the removal updates its mtime.
            if !only_delete {
                keep_directory(edit, &directory)?;
            }
            edit.delete(&entry)?;
            if only_delete {
                edit.expect(&entry);
                return Ok(());
            }
            release(edit, &entry)
        };
        match self.edit(|edit| remove(edit, false)).await {
            // A full disk or quota accepts only deletions. The rest is bookkeeping that S3 deletes omit too.
            Err(error) if matches!(error.kind, ErrorKind::NoSpace | ErrorKind::Quota) => {
                self.edit(|edit| remove(edit, true)).await
            }
            result => result,
        }
    }

    /// Renames a file, or a directory with everything in it. With `replace`, an existing destination is removed.
    pub async fn rename(&self, from: (Node, &str), to: (Node, &str), replace: bool) -> Result<()> {
        self.rename_with(from, to, if replace { Replace::SameKind } else { Replace::Nothing }).await
    }

    /// Like [`Self::rename`], but replaces any destination, even a directory with contents.
    pub async fn rename_over(&self, from: (Node, &str), to: (Node, &str)) -> Result<()> {
        self.rename_with(from, to, Replace::Anything).await
    }

    async fn rename_with(&self, from: (Node, &str), to: (Node, &str), replace: Replace) -> Result<()> {
        writable(from.0).and(writable(to.0))?;
        let plan = |edit: &mut Edit<'_>| {
            let tree = edit.tree;
            let (from_directory, to_directory) = (tree.directory(from.0)?, tree.directory(to.0)?);
            if !self.file_access()?.map_or(Ok(true), |files| files.may_enter(&from_directory.key))? {
                return Err(ErrorKind::Denied.into());
            }
            let mut source = existing(tree, &from_directory, from.1)?;
            if source.is_directory() && to_directory.key.starts_with(&source.key) {
                return Err(ErrorKind::Invalid.with("a directory cannot be moved into itself"));
            }
            let replaced = tree.child(&to_directory, to.1)?.filter(|_| replace != Replace::Nothing);
            let new_key = child_key(&to_directory, to.1, source.is_directory());
            self.authorize_rename(tree, &source, &new_key, replaced.as_ref())?;

            let key = match replaced {
                Some(old) if old.inode == source.inode => return Ok(None),
                Some(old)
                    if old.is_directory()
                        && source.key.starts_with(&old.key)
                        && replace == Replace::Anything =>
                {
                    return Err(ErrorKind::NotEmpty.into());
                }
                Some(old)
                    if replace == Replace::Anything && (old.is_directory() || source.is_directory()) =>
                {
                    tokio::task::block_in_place(|| delete_tree(edit, old))?;
                    new_key
                }
                Some(old) => {
                    old.check_changeable()?;
                    check_removable(tree, &old, source.is_directory())?;
                    tree.keep_restrictions(&old, &mut source)?;
                    release(edit, &old)?;
                    if old.is_directory() {
                        edit.delete(&old)?;
                    }
                    old.key
                }
                None => claim(edit, &to_directory, to.1, source.is_directory())?,
            };
            if !to_directory.key.starts_with(&from_directory.key) {
                keep_directory(edit, &from_directory)?;
            }
            match source.is_directory() {
                true => tokio::task::block_in_place(|| move_directory(edit, &source, &key))?,
                false => move_entry(edit, &source, &key)?,
            }
            // Editors save a file by renaming it to a backup, so links to files must not follow.
            Ok(source.is_directory().then_some((source.key, key)))
        };
        if let Some((from, to)) = self.without_file_permissions().edit(plan).await? {
            self.announce_move(&from, &to).await;
        }
        Ok(())
    }

    /// Lets other modules update the paths that they have stored.
    pub(crate) async fn announce_move(&self, from: &str, to: &str) {
        for follower in self.files.host.registry().services::<Box<dyn FollowsMoves>>() {
            follower.moved(&self.caller, &self.bucket, from, to).await;
        }
    }
}

fn move_entry(edit: &mut Edit<'_>, entry: &Entry, key: &str) -> Result<()> {
    edit.link(entry, key)?;
    edit.unlink(entry)?;
    edit.delete(entry)
}

/// Moves a directory to a key whose contents the edit already deletes.
fn move_directory(edit: &mut Edit<'_>, source: &Entry, key: &str) -> Result<()> {
    let tree = edit.tree;
    tree.authorize_list(&source.key)?;
    let replaced = tree.list(key, None, false, MAX_RENAME_ENTRIES + 1)?.objects.len();
    let is_small = tree.list(&source.key, None, false, SMALL_DIRECTORY_KEYS)?.next.is_none();
    // Only a redirect takes the trash along, and keeps that of the destination apart from it.
    let has_history = |folder| tree.names.has_history(&tree.share.bucket, folder);
    let needs_redirect =
        !is_small || has_history(&source.key)? || has_history(key)? || has_share_or_quota(tree, &source.key)?;
    if needs_redirect
        && !is_followed(tree.share, &source.key, key)?
        && edit.redirect(source, key, replaced)?
    {
        return Ok(());
    }
    let entries = subtree(tree, source, key.len())?;
    let keys = entries.iter().filter(|entry| entry.record.is_some()).count();
    edit.expect_directories(&source.key, key, replaced, keys)?;
    entries
        .iter()
        .try_for_each(|entry| move_entry(edit, entry, &format!("{key}{}", &entry.key[source.key.len()..])))
}

/// Shares, links and quotas follow a rename. They return with a restore only if it can take back a redirect.
fn has_share_or_quota(tree: &Tree<'_>, directory: &str) -> Result<bool> {
    let bucket = &tree.share.bucket;
    Ok(!quotas_below(&tree.names, bucket, directory)?.is_empty()
        || Audience::exists_within(tree.share.files.host.context(), bucket, directory)?)
}

/// Whether a module acts on single keys in either directory.
pub(crate) fn is_followed(share: &Share, from: &str, to: &str) -> Result<bool> {
    let host = &share.files.host;
    for (_, follows) in host.registry().declared::<FollowsPrefix>() {
        for prefix in [from, to] {
            if (follows.0)(host.context(), &share.bucket, prefix)? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

fn existing(tree: &Tree<'_>, directory: &Entry, name: &str) -> Result<Entry> {
    match tree.child(directory, name)? {
        Some(entry) => tree.authorize_stat(&entry).map(|()| entry),
        None => tree.authorize_lookup(&directory.key).and(Err(ErrorKind::NotFound.into())),
    }
}

pub(crate) fn child_key(directory: &Entry, name: &str, is_directory: bool) -> String {
    format!("{}{name}{}", directory.key, if is_directory { "/" } else { "" })
}

/// Deletes a file, or a directory with everything in it.
fn delete_tree(edit: &mut Edit<'_>, root: Entry) -> Result<()> {
    let entries = match root.is_directory() {
        true => {
            edit.tree.authorize_list(&root.key)?;
            subtree(edit.tree, &root, 0)?
        }
        false => vec![root],
    };
    entries.iter().try_for_each(|entry| edit.unlink(entry).and_then(|()| edit.delete(entry)))
}

/// Requires a name to be free, and returns its key.
pub(crate) fn claim(
    edit: &mut Edit<'_>,
    directory: &Entry,
    name: &str,
    is_directory: bool,
) -> Result<String> {
    let segment = edit.tree.stored_name(&directory.key, name)?;
    let key = child_key(directory, &segment, is_directory);
    if edit.tree.child(directory, name)?.is_some() {
        return edit.tree.authorize_write(&key).and(Err(ErrorKind::Exists.into()));
    }
    edit.expect_free(directory, &segment)?;
    Ok(key)
}

fn check_removable(tree: &Tree<'_>, entry: &Entry, is_directory: bool) -> Result<()> {
    match (entry.is_directory(), is_directory) {
        (true, false) => Err(ErrorKind::IsDirectory.into()),
        (false, true) => Err(ErrorKind::NotDirectory.into()),
        (true, true) if entry.content().is_some() => Err(ErrorKind::NotEmpty.into()),
        (true, true) if !tree.list(&entry.key, Some(entry.key.clone()), false, 1)?.objects.is_empty() => {
            Err(ErrorKind::NotEmpty.into())
        }
        _ => Ok(()),
    }
}

/// Takes a name from its inode, and updates its ctime through one of the others.
fn release(edit: &mut Edit<'_>, entry: &Entry) -> Result<()> {
    edit.unlink(entry)?;
    if entry.keys.len() > 1 {
        let mut others = edit.tree.links(entry.inode)?;
        others.retain(|other| other.key != entry.key);
        if others.first().is_some_and(|other| edit.tree.authorize_write(&other.key).is_ok()) {
            edit.update(&others[..1], &Change::default(), None)?;
        }
    }
    Ok(())
}

/// Gives an implicit directory a marker before it loses its last entry, if the caller may write one.
fn keep_directory(edit: &mut Edit<'_>, directory: &Entry) -> Result<()> {
    let is_needed = directory.record.is_none()
        && !directory.key.is_empty()
        && edit.tree.list(&directory.key, None, true, 1)?.next.is_none();
    match is_needed && edit.tree.authorize_write(&directory.key).is_ok() {
        true => edit.update(std::slice::from_ref(directory), &Change::default(), None),
        false => Ok(()),
    }
}

/// A directory that the caller may list and everything below it, including its implicit directories.
fn subtree(tree: &Tree<'_>, root: &Entry, new_key_bytes: usize) -> Result<Vec<Entry>> {
    let too_large = || ErrorKind::CrossDevice.with("the directory has too many keys to move one by one");
    let page = tree.list(&root.key, None, false, MAX_RENAME_ENTRIES + 1)?;
    if page.next.is_some() {
        return Err(too_large());
    }
    let (mut entries, mut previous, mut bytes) = (Vec::new(), String::new(), 0);
    for (key, record) in page.objects {
        for directory in key.match_indices('/').map(|(slash, _)| &key[..=slash]) {
            if directory.len() >= root.key.len() && directory != key && !previous.starts_with(directory) {
                entries.push(tree.implicit(directory, (record.seq, record.at))?);
            }
        }
        let maps = [&record.metadata, &record.headers, &record.tags];
        bytes += maps.into_iter().flatten().map(|(name, value)| name.len() + value.len()).sum::<usize>()
            + record.parts.len() * 100;
        previous.clone_from(&key);
        entries.push(tree.entry(key, record)?);
    }
    bytes += entries.iter().map(|entry| 900 + 5 * entry.key.len() + 2 * new_key_bytes).sum::<usize>();
    if bytes > MAX_RENAME_BYTES { Err(too_large()) } else { Ok(entries) }
}
