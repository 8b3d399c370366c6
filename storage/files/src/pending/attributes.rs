//! Holds the attributes that Samba sets on an open file with its pending writes, so that one event commits them all.
//!
//! A POSIX ACL that restricts access is never held, because other protocols enforce the committed one. Neither is an
//! alternate data stream, which must be durable when its own handle is closed.

use super::{MAX_DIRTY_LEAVES, Pending, windows_acl};
use crate::tree::Entry;
use crate::xattrs::{ACCESS_ACL, WINDOWS_ACL, parse_acl, xattrs};
use crate::{Change, Node, Result, Share, Stat, Xattrs};

const DOS_ATTRIBUTES: &str = "user.DOSATTRIB";
/// Keeps the held values within the memory that is counted for each file.
const MAX_HELD_BYTES: usize = 2 << 10;
const ALL_PERMISSIONS: u32 = 0o777;

/// A mode and a POSIX ACL.
pub type Permissions = (Option<u32>, Option<bytes::Bytes>);

fn permissions(entry: &Entry) -> Permissions {
    let acl = xattrs(&entry.metadata).remove(ACCESS_ACL);
    (entry.posix.mode, acl)
}

impl Pending {
    /// Drops a held ACL if another node has changed the file's permissions since.
    pub(super) fn keep_later_permissions(&mut self, current: &Entry) {
        if self.held_over.take_if(|old| *old != permissions(current)).is_some() {
            self.change.mode = None;
            self.change.xattrs.retain(|(name, _)| name != ACCESS_ACL);
        }
    }
}

impl Share {
    /// Adds a change of one extended attribute to the pending writes, and returns the attributes and the verifier.
    /// After `None`, the caller must commit the change.
    pub(super) async fn hold_xattr(&self, node: Node, change: &Change) -> Result<Option<(Stat, u64)>> {
        let [(name, Some(value))] = &change.xattrs[..] else {
            return Ok(None);
        };
        if change.size.is_some() || change.mode.is_some() || value.len() > MAX_HELD_BYTES {
            return Ok(None);
        }
        let slot = self.write_slot(node, false).await?;
        let mut guard = slot.pending.lock().await;
        self.commit_other_writer(&mut guard).await?;
        let tree = self.local_tree(0)?;
        let entry = tree.inode(node.inode)?;
        let mut stat = tree.stat(&entry)?;
        match guard.as_ref() {
            Some(pending) => pending.overlay(&mut stat),
            // Only an empty file is likely to be written soon.
            None if stat.size > 0 => return Ok(None),
            None => {}
        }

        let mode = stat.mode.unwrap_or(0);
        let has_acl = merged_xattrs(&entry, guard.as_ref()).contains_key(ACCESS_ACL);
        let is_unrestricted = mode == ALL_PERMISSIONS && !has_acl;
        let mut change = change.clone();
        // An ACL that says no more than the mode would otherwise be repeated in every version of the file.
        let stored = match name.as_str() {
            ACCESS_ACL if parse_acl(value)?.is_some_and(|acl| acl.is_unrestricted(stat.uid, stat.gid)) => {
                change.mode = Some(mode | ALL_PERMISSIONS);
                None
            }
            WINDOWS_ACL if is_unrestricted && windows_acl::is_default(value) => None,
            WINDOWS_ACL | DOS_ATTRIBUTES => Some(value.clone()),
            _ => return Ok(None),
        };
        let mut held = guard.as_ref().map(|pending| pending.change.clone()).unwrap_or_default();
        held.xattrs.retain(|(other, _)| other != name);
        held.xattrs.push((name.clone(), stored));

        // A size limit must fail this request, and not the commit of the writes.
        let mut metadata = entry.metadata.clone();
        crate::xattrs::change_xattrs(&mut metadata, &held.xattrs, &mut stat)?;
        crate::xattrs::check_links(&metadata, stat.links as usize)?;

        let (mut pending, mut stat) = self.begin(node, &mut guard, |size| size).await?;
        let verifier = self.files.writes.verifiers.get(node.inode);
        // This also undoes the modification time that `begin` sets.
        pending.change = held;
        if name == ACCESS_ACL {
            pending.held_over = Some(permissions(&entry));
        }
        pending.change.merge(&change, pending.ctime);
        pending.overlay(&mut stat);
        pending.put_back(&mut guard, MAX_DIRTY_LEAVES).await?;
        Ok(Some((stat, verifier)))
    }

    /// The extended attributes of an entry, including the held ones. Returns `None` rather than waiting or failing;
    /// [`Self::xattrs`] then gives the result.
    pub(crate) fn try_xattrs(&self, node: Node, entry: &Entry) -> Option<Xattrs> {
        let Some(slot) = self.slot(node).ok()? else {
            return Some(xattrs(&entry.metadata));
        };
        let guard = slot.pending.try_lock().ok()?;
        // A commit may have finished since the caller read the entry.
        let tree = self.local_tree(0).ok()?;
        let current = tree.inode(node.inode).ok()?;
        Some(merged_xattrs(&current, guard.as_ref()))
    }
}

/// Applies the held changes to the committed extended attributes.
pub fn merged_xattrs(entry: &Entry, pending: Option<&Pending>) -> Xattrs {
    let mut all = xattrs(&entry.metadata);
    let Some(pending) = pending else {
        return all;
    };
    for (name, value) in &pending.change.xattrs {
        match value {
            Some(value) => all.insert(name.clone(), value.clone()),
            None => all.remove(name),
        };
    }
    all
}
