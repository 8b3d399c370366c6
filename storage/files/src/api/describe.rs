//! Responses that save a mount further requests: attributes with extended attributes and access, and small files in bulk.

use super::{LIST_PAGE, check_batch_size};
use crate::tree::{Entry, Tree};
use crate::wire::{Description, Listed, MAX_BULK_FILE_BYTES};
use crate::xattrs::ACCESS_ACL;
use crate::{Change, DirEntry, Kind, NewFile, Node, Result, Share, Stat, attributes, is_acl};
use bytes::Bytes;
use futures::{StreamExt, stream};

/// A mount fetches larger extended attributes when a program asks for them.
const MAX_XATTR_BYTES: usize = 8 << 10;
const MAX_BULK_BYTES: u64 = 2 << 20;
const PARALLEL_READS: usize = 16;

/// The result of a change, and the descriptions of the changed nodes.
type Described<T> = (T, Vec<Description>);

/// Adds to the attributes of an entry that the caller may stat.
pub fn entry(tree: &Tree<'_>, entry: &Entry, stat: Stat) -> Description {
    let (readable, writable) = tree.permits(entry);
    let latest = tree.share.try_xattrs(stat.node, entry);
    let is_latest = latest.is_some();
    let mut xattrs = latest.unwrap_or_else(|| attributes::xattrs(&entry.metadata));
    // The kernel and Samba need the ACLs wherever they need the mode.
    xattrs.retain(|name, _| readable || is_acl(name));
    if let Err(error) = tree.show_acls(entry, &mut xattrs) {
        tracing::debug!(%error, "cannot read a file's permissions; showing its stored ACLs");
    }
    let bytes: usize = xattrs.iter().map(|(name, value)| name.len() + value.len()).sum();
    // A pending `chmod` changes the access ACL too, which only `Share::xattrs` shows.
    let is_current = is_latest && (entry.posix.mode == stat.mode || !xattrs.contains_key(ACCESS_ACL));
    Description {
        permits: Some((readable, writable)),
        xattrs: Some(xattrs).filter(|_| !readable || is_current && bytes <= MAX_XATTR_BYTES),
        stat,
    }
}

/// The directory of snapshots, and a node that was deleted meanwhile, get only their attributes.
pub fn one(share: &Share, stat: Result<Stat>) -> Result<Description> {
    let stat = stat?;
    if stat.node == Node::SNAPSHOTS {
        return Ok(stat.into());
    }
    let tree = share.local_tree(stat.node.at)?;
    Ok(match tree.inode(stat.node.inode) {
        Ok(found) => entry(&tree, &found, stat),
        Err(_) => stat.into(),
    })
}

pub async fn create(share: &Share, directory: Node, name: &str, new: &NewFile) -> Result<Described<Stat>> {
    let stat = share.create(directory, name, new).await?;
    let descriptions = after_change(share, &[stat.node, directory]).await;
    Ok((stat, descriptions))
}

pub async fn set(
    share: &Share,
    node: Node,
    change: &Change,
    defer: bool,
) -> Result<Described<(Stat, Option<u64>)>> {
    let result = share.set(node, change, defer).await?;
    Ok((result, after_change(share, &[node]).await))
}

/// An error must not fail the completed change. The mount gets it when it asks for the missing description.
async fn after_change(share: &Share, nodes: &[Node]) -> Vec<Description> {
    let mut descriptions = Vec::new();
    for node in nodes {
        match one(share, share.stat(*node).await) {
            Ok(description) => descriptions.push(description),
            Err(error) => tracing::debug!(%error, "cannot describe a changed file"),
        }
    }
    descriptions
}

pub async fn page(share: &Share, directory: Node, cookie: u64) -> Result<(Vec<Listed>, bool)> {
    let listed = |tree: &Tree<'_>, found: &Entry, DirEntry { name, cookie, stat }| {
        (name, cookie, entry(tree, found, stat))
    };
    share.list_as(directory, cookie, LIST_PAGE, listed).await
}

pub async fn files(
    share: &Share,
    directory: Node,
    names: Vec<String>,
) -> Result<Vec<(String, Description, Bytes)>> {
    check_batch_size(names.len())?;
    let (tree, mut small, mut bytes) = (share.tree(directory.at).await?, Vec::new(), 0);
    let parent = tree.directory(directory)?;
    for name in names {
        let Ok(Some(found)) = tree.child(&parent, &name) else {
            continue;
        };
        let stat = tree.stat(&found)?;
        if stat.kind == Kind::File && stat.size <= MAX_BULK_FILE_BYTES && bytes < MAX_BULK_BYTES {
            bytes += stat.size;
            small.push((found, stat.node));
        }
    }
    // Each read is authorized, and returns the attributes of the version that it read.
    let read = |(found, node): (Entry, Node)| async move {
        (found, share.read(node, 0, MAX_BULK_FILE_BYTES as usize).await)
    };
    let results: Vec<_> = stream::iter(small).map(read).buffered(PARALLEL_READS).collect().await;
    let complete = results.into_iter().filter_map(|(found, result)| {
        let (content, stat) = result.ok()?;
        let name = tree.listed_name(&found).ok()?;
        (content.len() as u64 == stat.size).then(|| (name, entry(&tree, &found, stat), content))
    });
    Ok(complete.collect())
}
