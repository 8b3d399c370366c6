//! Commits many independent changes of a write-back mount in one append. A refused change does not affect the others.

use super::{check_batch_size, describe};
use crate::edit::{Edit, writable};
use crate::names::check_name;
use crate::namespace::{MAX_TARGET_BYTES, child_key, claim};
use crate::tree::{Entry, Tree};
use crate::versions::SETGID;
use crate::wire::Description;
use crate::{Change, Error, ErrorKind, Kind, NewFile, Node, Result, Share};
use bytes::Bytes;
use futures::{StreamExt, stream};
use std::collections::HashSet;
use stead_objects::{Content, Version};

const PARALLEL_WRITES: usize = 16;

type NewEntry = (Node, String, NewFile);

/// The directory that was resolved last in one tree. Consecutive entries usually share it.
#[derive(Default)]
struct LastDirectory(Option<(Node, Entry)>);

impl LastDirectory {
    fn get(&mut self, tree: &Tree<'_>, node: Node) -> Result<&Entry> {
        let found = match self.0.take().filter(|(last, _)| *last == node) {
            Some(found) => found,
            None => (node, writable(node).and_then(|()| tree.directory(node))?),
        };
        Ok(&self.0.insert(found).1)
    }
}

/// Plans and commits the changes with indexes below `count`. It fails as a whole only if the cluster is unavailable.
async fn commit_each(
    share: &Share,
    count: usize,
    plan: impl Fn(&mut Edit<'_>, &mut LastDirectory, usize) -> Result<()>,
) -> Result<Vec<Result<()>>> {
    let (mut results, mut ranges) = (Vec::new(), Vec::new());
    ranges.push(0..count);
    while let Some(range) = ranges.pop() {
        let plan_range = |edit: &mut Edit<'_>| {
            let mut last = LastDirectory::default();
            Ok(range.clone().map(|index| plan(edit, &mut last, index)).collect::<Vec<_>>())
        };
        match share.edit(plan_range).await {
            Ok(planned) => results.extend(planned),
            Err(error) if error.kind == ErrorKind::Unavailable => return Err(error),
            Err(error) if range.len() <= 1 => results.push(Err(error)),
            // A quota or a bucket's type refuses the whole append, so bisection finds the changes that it accepts.
            Err(_) => {
                let middle = range.start.midpoint(range.end);
                ranges.extend([middle..range.end, range.start..middle]);
            }
        }
    }
    let outage = results
        .iter()
        .find_map(|result| result.as_ref().err().filter(|error| error.kind == ErrorKind::Unavailable));
    outage.cloned().map_or(Ok(results), Err)
}

pub async fn create_all(share: &Share, entries: &[NewEntry]) -> Result<Vec<Result<Description>>> {
    check_batch_size(entries.len())?;
    let mut names = HashSet::new();
    if !entries.iter().all(|(directory, name, _)| names.insert((*directory, name))) {
        return Err(ErrorKind::Invalid.with("a batch contains a name twice"));
    }
    let (tree, mut last) = (share.tree(0).await?, LastDirectory::default());
    let stores: Vec<_> = entries
        .iter()
        .map(|entry| check(&tree, &mut last, entry))
        .map(|bytes| async move { share.store(&bytes?).await })
        .collect();
    drop(tree);
    let contents: Vec<_> = stream::iter(stores).buffered(PARALLEL_WRITES).collect().await;
    let results = commit_each(share, entries.len(), |edit, last, index| {
        let (content, _) = contents[index].as_ref().map_err(Error::clone)?;
        let (directory, name, new) = &entries[index];
        let directory = last.get(edit.tree, *directory)?;
        create(edit, directory, name, new, content)
    })
    .await?;
    let (tree, mut last) = (share.local_tree(0)?, LastDirectory::default());
    let outcome = |((directory, name, new), result): (&NewEntry, Result<()>)| {
        let described = result.and_then(|()| {
            let entry = tree.child(last.get(&tree, *directory)?, name)?;
            let entry = entry.filter(|entry| entry.is_directory() || entry.posix.token == new.token);
            let entry = entry.ok_or_else(|| ErrorKind::Stale.with("another client changed it at once"))?;
            Ok(describe::entry(&tree, &entry, tree.stat(&entry)?))
        });
        described.map_err(|error| with_path(&tree, *directory, name, error))
    };
    Ok(entries.iter().zip(results).map(outcome).collect())
}

/// Validates and authorizes an entry before any of its blocks is stored. Returns its content.
fn check(tree: &Tree<'_>, last: &mut LastDirectory, (directory, name, new): &NewEntry) -> Result<Bytes> {
    check_name(name)?;
    match new.kind {
        Kind::File => {}
        Kind::Symlink if new.target.len() > MAX_TARGET_BYTES => return Err(ErrorKind::NameTooLong.into()),
        Kind::Symlink => {}
        _ if !new.target.is_empty() => return Err(ErrorKind::Invalid.with("only a file can have content")),
        _ => {}
    }
    tree.authorize_write(&child_key(last.get(tree, *directory)?, name, new.kind == Kind::Directory))?;
    Ok(new.target.clone())
}

fn create(
    edit: &mut Edit<'_>,
    directory: &Entry,
    name: &str,
    new: &NewFile,
    content: &Content,
) -> Result<()> {
    let is_directory = new.kind == Kind::Directory;
    let key = match claim(edit, directory, name, is_directory) {
        Err(error) if error.kind == ErrorKind::Exists => {
            let existing = edit.tree.child(directory, name)?.ok_or(ErrorKind::Exists)?;
            return match existing.is_directory() {
                true if is_directory => edit.tree.authorize_stat(&existing),
                false if new.token.is_some() && existing.posix.token == new.token => {
                    edit.tree.authorize_write(&existing.key)
                }
                _ => Err(ErrorKind::Exists.with("another client created it first")),
            };
        }
        key => key?,
    };
    // The mount has applied the directory's group itself, and a program may have changed it since.
    let (mut inherited, sent) = (edit.inherit(directory, new)?, &new.attributes);
    inherited.attributes.gid = sent.gid.or(inherited.attributes.gid);
    if let Some((mode, sent)) = inherited.attributes.mode.as_mut().zip(sent.mode) {
        *mode = *mode & !SETGID | sent & SETGID;
    }

    // Root's mount sends a new file with the owner that a program has given it. Any other sends its user's own id.
    if edit.tree.share.mount_uid.is_none() {
        edit.tree.map_old_ids(&key, &mut inherited.attributes)?;
    }
    edit.create(&key, &inherited, Version::new(content.clone()))
}

pub async fn set_all(share: &Share, changes: &[(Node, Change)]) -> Result<Vec<Result<()>>> {
    check_batch_size(changes.len())?;
    let results = commit_each(share, changes.len(), |edit, _, index| {
        let (node, change) = &changes[index];
        writable(*node)?;
        if *node == Node::ROOT || change.size.is_some() {
            return Err(ErrorKind::Invalid.with("a batch can change only the attributes of subdirectories"));
        }
        let directory = edit.tree.directory(*node)?;
        edit.tree.authorize_change(&directory, change)?;
        edit.update(&[directory], change, None)
    })
    .await?;
    let tree = share.local_tree(0)?;
    let outcome = |((node, _), result): (&(Node, Change), Result<()>)| {
        result.map_err(|error| with_path(&tree, *node, "", error))
    };
    Ok(changes.iter().zip(results).map(outcome).collect())
}

/// Names the entry in an error, because a mount knows no paths.
fn with_path(tree: &Tree<'_>, directory: Node, name: &str, error: Error) -> Error {
    let directory = tree.directory(directory).ok().filter(|entry| tree.authorize_stat(entry).is_ok());
    let prefix = directory.map(|entry| entry.key).unwrap_or_default();
    tree.share.shown_error(error.kind.with(format!("{:?}: {error}", prefix + name)))
}
