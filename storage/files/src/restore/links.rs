//! Joins an undeleted name to the file that it was a hard link of.

use crate::attributes::Posix;
use crate::edit::Edit;
use crate::tree::{Entry, Tree};
use crate::{Change, ErrorKind, Files, MAX_LINKS, Result, Share};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;
use stead_event::Position;
use stead_module::FollowsUndeletes;
use stead_module::async_trait;
use stead_module::auth::Caller;
use stead_objects::moves::changes_owner;

const MAX_REMEMBERED_INODES: usize = 100_000;
/// Besides its links, an inode can have names from before a rename.
const MAX_REMEMBERED_NAMES: usize = 8;

struct Relinker {
    files: Arc<Files>,
    /// The first undeleted names, by bucket and former inode. No table lists the names of a deleted inode.
    undeleted: Mutex<HashMap<(u64, u64), Vec<String>>>,
}

pub fn start(files: &Arc<Files>) {
    let relinker: Box<dyn FollowsUndeletes> =
        Box::new(Relinker { files: files.clone(), undeleted: Mutex::default() });
    files.host.provide(Arc::new(relinker));
}

#[async_trait]
impl FollowsUndeletes for Relinker {
    async fn undeleted(&self, caller: &Caller, bucket: &str, key: &str) {
        let share = self.files.share(bucket, caller.clone());
        if let Err(error) = self.relink(&share, key).await {
            tracing::warn!(bucket, %error, "cannot restore the hard links of an undeleted file");
        }
    }
}

impl Relinker {
    async fn relink(&self, share: &Share, key: &str) -> Result<()> {
        let (inode, names) = {
            let tree = share.local_tree(0)?;
            let Some(inode) = tree.get(key)?.as_ref().and_then(former_inode) else {
                return Ok(());
            };
            let mut names: Vec<String> = match tree.links(inode) {
                Ok(links) => links.into_iter().map(|link| link.key).collect(),
                Err(error) if error.kind == ErrorKind::Stale => Vec::new(),
                Err(error) => return Err(error),
            };
            names.extend(self.remember(tree.bucket.id, inode, key));
            (inode, names)
        };
        if names.is_empty() {
            return Ok(());
        }
        share.edit(|edit| join(edit, key, inode, &names)).await
    }

    /// Records an undeleted name, and returns the earlier ones.
    fn remember(&self, bucket: u64, inode: u64, key: &str) -> Vec<String> {
        let mut undeleted = self.undeleted.lock();
        if undeleted.len() >= MAX_REMEMBERED_INODES {
            undeleted.clear();
        }
        let names = undeleted.entry((bucket, inode)).or_default();
        let earlier = names.clone();
        if names.len() < MAX_REMEMBERED_NAMES {
            names.push(key.to_owned());
        }
        earlier
    }
}

/// The inode that a renamed or linked file had before it was deleted, if it has another one now.
fn former_inode(entry: &Entry) -> Option<u64> {
    if entry.is_directory() || !entry.posix.moved {
        return None;
    }
    entry.posix.inode.filter(|inode| *inode != entry.inode)
}

/// Links a key to the first of `names` that was its hard link, and still has its content and attributes.
fn join(edit: &mut Edit<'_>, key: &str, inode: u64, names: &[String]) -> Result<()> {
    let tree = edit.tree;
    let Some(file) = tree.get(key)? else {
        return Ok(());
    };
    let own = lifetimes(tree, &file, inode)?;
    for name in names {
        if changes_owner(&tree.share.bucket, key, name) {
            continue;
        }
        let Some(other) = tree.get(name)? else {
            continue;
        };
        let can_link = other.inode != file.inode && other.keys.len() < MAX_LINKS;
        let is_equal = other.file()?.cid == file.file()?.cid
            && tree.portable(name, &other.metadata)? == tree.portable(key, &file.metadata)?;
        if can_link && is_equal && coexisted(&own, &lifetimes(tree, &other, inode)?) {
            edit.unlink(&file)?;
            edit.link(&other, key)?;
            // A concurrent write would miss the new name, so it must conflict.
            return edit.update(&[other], &Change::default(), None);
        }
    }
    Ok(())
}

/// The positions at which the latest versions of a key were names of an inode.
fn lifetimes(tree: &Tree<'_>, entry: &Entry, inode: u64) -> Result<Vec<Range<Position>>> {
    let signer = tree.signer(&entry.location);
    let states = tree.names.versions(&tree.share.bucket, &entry.key)?;
    let mut ranges = Vec::new();
    let mut end = Position::MAX;
    for state in states.iter().take(2 * MAX_LINKS) {
        if let Some((superseded, _)) = state.superseded {
            end = end.min(superseded);
        }
        // The version that an undelete writes claims the inode without being one of its names.
        let source = state.source.as_deref().and_then(|source| source.split_once('/'));
        let is_undeleted = source.is_some_and(|(_, key)| key == entry.key);
        let is_detached = end == Position::MAX && entry.inode != inode;
        if !is_undeleted && !is_detached && Posix::decode(&state.metadata, &signer).inode == Some(inode) {
            ranges.push(state.seq..end);
        }
        end = state.seq;
    }
    Ok(ranges)
}

/// Whether two names existed together. Those of a rename overlap by one position, because its put precedes its delete.
fn coexisted(first: &[Range<Position>], second: &[Range<Position>]) -> bool {
    let overlap =
        |a: &Range<Position>, b: &Range<Position>| a.end.min(b.end).saturating_sub(a.start.max(b.start));
    first.iter().any(|a| second.iter().any(|b| overlap(a, b) > 1))
}

#[cfg(test)]
mod tests {
    use super::coexisted;

    #[test]
    fn a_rename_is_not_a_hard_link() {
        let old_name = [5..11, 2..5];
        assert!(!coexisted(&old_name, &[20..30, 10..20]));
        assert!(coexisted(&old_name, &[20..30, 4..20]));
    }
}
