//! Restores file attributes and hard links from snapshots and backups.
//!
//! Attributes are signed for one location in one bucket, so they are verified in the source and signed again for the
//! destination. Each key is first restored as a file of its own; hard links are joined afterwards.

mod backup;
mod compare;
pub mod links;
pub mod reopen;

pub use backup::{matches_backup, root_matches_backup, sign_restored};

use crate::attributes::Posix;
use crate::edit::Edit;
use crate::namespace::is_followed;
use crate::tree::{Entry, Tree};
use crate::{Result, Share};
use compare::{Attributes, FileState};
use std::collections::BTreeMap;
use stead_event::{Position, TextMap};
use stead_module::auth::access::files::{WITHHELD_METADATA, is_withheld};
use stead_view::ObjectRecord;

const SCAN_PAGE: usize = 500;
/// The linked files that one call joins. Each call scans the snapshot.
const FILES_PER_CALL: usize = 5000;
/// Keeps an append below its size limit, even with the largest attributes and keys.
const LINKS_PER_EDIT: usize = 64;

/// An object with its key.
type Keyed<'a> = (&'a str, &'a ObjectRecord);

/// Two states of buckets, for comparing their objects as files.
pub struct Comparison<'a> {
    source: Tree<'a>,
    target: Tree<'a>,
}

impl Comparison<'_> {
    /// Whether a key of the source and one of the target have the same content and attributes.
    pub fn is_same(&self, (from, source): Keyed<'_>, (key, target): Keyed<'_>) -> Result<bool> {
        Ok(self.source.file_state(from, source)? == self.target.file_state(key, target)?)
    }

    /// Whether the target's key has become a hard link to another file than it was in the source.
    pub fn is_relinked(&self, (from, source): Keyed<'_>, (key, target): Keyed<'_>) -> Result<bool> {
        if source.event == target.event || !Posix::is_update(&target.metadata) {
            return Ok(false);
        }
        let current = self.target.entry(key.to_owned(), target.clone())?;
        let old = self.source.entry(from.to_owned(), source.clone())?;
        Ok(current.keys.len() > 1 && current.inode != past_inode(&old))
    }

    /// The metadata that gives a key in the target the attributes that `from` has in the source.
    pub fn metadata_for_target(&self, from: &str, key: &str, source: &TextMap) -> Result<TextMap> {
        let (mut metadata, location) = (source.clone(), self.target.locate(key)?);
        let is_in_place =
            self.source.bucket.id == self.target.bucket.id && self.source.locate(from)? == location;
        if !is_in_place && let Some(posix) = self.source.portable(from, source)?.posix {
            posix.encode(&mut metadata, &self.target.signer(&location));
        }
        Ok(metadata)
    }
}

fn without_inode(posix: Posix) -> Posix {
    Posix { inode: None, moved: false, token: None, ..posix }
}

/// The inode that an entry of a past state had at the time.
fn past_inode(entry: &Entry) -> u64 {
    entry.posix.inode.unwrap_or(entry.inode)
}

impl Tree<'_> {
    /// The verified attributes, without those that belong to one inode.
    fn portable<'m>(&self, key: &str, metadata: &'m TextMap) -> Result<Attributes<'m>> {
        let location = self.locate(key)?;
        Ok(Attributes::new(metadata, &self.signer(&location)))
    }

    /// The metadata that a restore gives the root, unless it has that already. Each of the `limits` replaces attributes
    /// that would add a reader to it. The saved ones are then withheld.
    fn restored_root(&self, saved: TextMap, limits: &[&TextMap]) -> Result<Option<TextMap>> {
        let rules = self.rules()?;
        let withheld = rules.withheld_form("", &saved);

        let mut metadata = saved;
        for limit in limits {
            if rules.adds_readers("", &rules.of_metadata("", limit), &rules.of_metadata("", &metadata)) {
                metadata = (*limit).clone();
                metadata.insert(WITHHELD_METADATA.into(), withheld.clone());
            }
        }

        let current = self.get("")?.map(|root| root.metadata).unwrap_or_default();
        let is_same = self.portable("", &metadata)? == self.portable("", &current)?;
        Ok((!is_same).then_some(metadata))
    }

    fn file_state<'r>(&self, key: &str, record: &'r ObjectRecord) -> Result<FileState<'r>> {
        let attributes = self.portable(key, &record.metadata)?;
        Ok(FileState { record, attributes })
    }

    fn for_each_file(&self, mut visit: impl FnMut(Entry)) -> Result<()> {
        let mut after = None;
        loop {
            let page = self.list("", after, false, SCAN_PAGE)?;
            for (key, record) in page.objects.into_iter().filter(|(key, _)| !key.ends_with('/')) {
                visit(self.entry(key, record)?);
            }
            after = page.next;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    /// The keys of the next inodes above `after` that have several names in this past state.
    fn linked_files(&self, after: u64) -> Result<BTreeMap<u64, Vec<String>>> {
        let mut inodes = Vec::new();
        self.for_each_file(|entry| inodes.push(past_inode(&entry)))?;
        inodes.sort_unstable();
        let linked = inodes.chunk_by(|a, b| a == b).filter(|same| same.len() > 1 && same[0] > after);
        let mut files: BTreeMap<_, _> =
            linked.take(FILES_PER_CALL).map(|same| (same[0], Vec::new())).collect();
        if !files.is_empty() {
            self.for_each_file(|entry| {
                if let Some(keys) = files.get_mut(&past_inode(&entry)) {
                    keys.push(entry.key);
                }
            })?;
        }
        Ok(files)
    }

    /// Whether a key was a name of the inode. An undeleted version also claims the inode that it once had.
    fn was_link(&self, present: &Tree<'_>, key: &str, inode: u64) -> Result<bool> {
        Ok(match (self.get(key)?, present.get(key)?) {
            (Some(old), Some(current)) if old.event == current.event => current.inode == inode,
            _ => true,
        })
    }
}

impl Share {
    /// A copy that can also read the retained positions that are not snapshots.
    #[must_use]
    pub fn with_history(self) -> Self {
        Self { any_position: true, ..self }
    }

    /// Renames a directory to a free name with one event, so that it keeps its history, shares and quota. Returns false if
    /// the bucket or the caller's rights require moving each key.
    pub async fn redirect_directory(&self, from: &str, to: &str) -> Result<bool> {
        let plan = |edit: &mut Edit<'_>| {
            let tree = edit.tree;
            let Some(source) = tree.get(from)? else {
                return Ok(false);
            };
            if tree.find(to.trim_end_matches('/'))?.is_some() || is_followed(self, from, to)? {
                return Ok(false);
            }

            self.authorize_rename(tree, &source, to, None)?;
            edit.redirect(&source, to, 0)
        };

        let is_renamed = self.without_file_permissions().edit(plan).await?;
        if is_renamed {
            self.announce_move(from, to).await;
        }
        Ok(is_renamed)
    }

    /// Compares a snapshot with a state of this bucket or another. Position 0 is the present.
    pub fn compare<'a>(
        &'a self,
        at: Position,
        target: &'a Share,
        target_at: Position,
    ) -> Result<Comparison<'a>> {
        Ok(Comparison { source: self.local_tree(at)?, target: target.local_tree(target_at)? })
    }

    /// Gives `target` the attributes that the root directory had in a snapshot, unless they would add a reader. A root
    /// that was closed since passes on its present attributes, until it is reopened.
    pub async fn restore_root(&self, at: Position, target: &Share) -> Result<()> {
        target
            .edit(|edit| {
                let states = self.compare(at, target, 0)?;
                let present = self.local_tree(0)?.get("")?;
                let (Some(old), Some(present), Some(current)) =
                    (states.source.get("")?, present, states.target.get("")?)
                else {
                    return Ok(());
                };

                let saved = states.metadata_for_target("", "", &old.metadata)?;
                let present = states.metadata_for_target("", "", &present.metadata)?;
                if let Some(metadata) = edit.tree.restored_root(saved, &[&present, &current.metadata])? {
                    states.source.authorize_list("")?;
                    edit.tree.authorize_write("")?;
                    edit.root = Some(metadata);
                }
                Ok(())
            })
            .await
    }

    /// Joins the restored keys of `target` that were hard links in a snapshot. Start with 0, and repeat with the result.
    pub async fn restore_links(&self, at: Position, target: &Share, after: u64) -> Result<Option<u64>> {
        let files = tokio::task::block_in_place(|| {
            let (past, present) = (self.local_tree(at)?, self.local_tree(0)?);
            past.authorize_list("")?;
            let mut files = past.linked_files(after)?;
            for (inode, keys) in &mut files {
                for key in std::mem::take(keys) {
                    keys.extend(past.was_link(&present, &key, *inode)?.then_some(key));
                }
            }
            Result::Ok(files)
        })?;
        for keys in files.values() {
            target.join(keys).await?;
        }
        Ok(files.keys().next_back().copied().filter(|_| files.len() == FILES_PER_CALL))
    }

    /// Replaces the other keys with links to the first, where they have its content.
    async fn join(&self, keys: &[String]) -> Result<()> {
        if let Some((first, others)) = keys.split_first() {
            for others in others.chunks(LINKS_PER_EDIT) {
                self.link_to(first, others).await?;
            }
        }
        Ok(())
    }

    async fn link_to(&self, first: &str, others: &[String]) -> Result<()> {
        self.edit(|edit| {
            let Some(first) = edit.tree.get(first)? else {
                return Ok(());
            };
            for key in others {
                if let Some(other) = edit.tree.get(key)?
                    && other.inode != first.inode
                    && other.file()?.cid == first.file()?.cid
                    // A link would give a name that the restore has closed the permissions of one that is open.
                    && is_withheld(&other.metadata) == is_withheld(&first.metadata)
                {
                    edit.unlink(&other)?;
                    edit.link(&first, key)?;
                }
            }
            Ok(())
        })
        .await
    }
}
