//! Responses that save a mount further requests: attributes with extended attributes and access, and small files in bulk.

use super::{LIST_PAGE, check_batch_size};
use crate::tree::{Entry, Tree};
use crate::wire::{Description, Listed, MAX_BULK_FILE_BYTES};
use crate::{Kind, Node, Result, Share, Stat, attributes};
use bytes::Bytes;
use futures::{StreamExt, stream};

/// A mount fetches larger extended attributes when a program asks for them.
const MAX_XATTR_BYTES: usize = 8 << 10;
const MAX_BULK_BYTES: u64 = 2 << 20;
const PARALLEL_READS: usize = 16;
const ACL_PREFIX: &str = "system.posix_acl_";

/// Adds to the attributes of an entry that the caller may stat.
pub fn entry(tree: &Tree<'_>, entry: &Entry, stat: Stat) -> Description {
    let share = tree.share;
    let readable = tree.authorize_read(entry).is_ok();
    let writable = match entry.is_directory() {
        true => share.caller.identity.may_write(&share.bucket),
        false => tree.authorize_write(&entry.key).is_ok(),
    };
    let mut xattrs = attributes::xattrs(&entry.metadata);
    // The kernel needs the ACLs wherever it needs the mode.
    xattrs.retain(|name, _| readable || name.starts_with(ACL_PREFIX));
    let bytes: usize = xattrs.iter().map(|(name, value)| name.len() + value.len()).sum();
    // A pending `chmod` changes the access ACL too, which only `Share::xattrs` shows.
    let is_current = entry.posix.mode == stat.mode || xattrs.is_empty();
    Description {
        permits: Some((readable, writable && stat.node.at == 0)),
        xattrs: Some(xattrs).filter(|_| !readable || is_current && bytes <= MAX_XATTR_BYTES),
        stat,
    }
}

/// A node that is not in this tree, such as a snapshot's root, gets only its attributes.
fn describe(tree: &Tree<'_>, stat: Stat) -> Description {
    if stat.node.at != tree.at || stat.node == Node::SNAPSHOTS {
        return stat.into();
    }
    match tree.inode(stat.node.inode) {
        Ok(found) => entry(tree, &found, stat),
        Err(_) => stat.into(),
    }
}

pub fn one(share: &Share, stat: Result<Stat>) -> Result<Description> {
    let stat = stat?;
    Ok(describe(&share.local_tree(stat.node.at)?, stat))
}

pub async fn page(share: &Share, directory: Node, cookie: u64) -> Result<(Vec<Listed>, bool)> {
    let (entries, is_last) = share.list(directory, cookie, LIST_PAGE).await?;
    let tree = share.local_tree(directory.at)?;
    let listed = entries
        .into_iter()
        .map(|entry| (entry.name, entry.cookie, describe(&tree, entry.stat)));
    Ok((listed.collect(), is_last))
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
    let results: Vec<_> = stream::iter(small)
        .map(read)
        .buffered(PARALLEL_READS)
        .collect()
        .await;
    let complete = results.into_iter().filter_map(|(found, result)| {
        let (content, stat) = result.ok()?;
        (content.len() as u64 == stat.size)
            .then(|| (found.name().to_owned(), entry(&tree, &found, stat), content))
    });
    Ok(complete.collect())
}
