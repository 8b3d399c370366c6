//! Adapts snapshots, names and resource forks to Samba.

pub mod names;
mod snapshots;

use crate::tree::{Entry, Tree, parent};
use crate::{ErrorKind, Result, Share};
use std::collections::HashSet;
use stead_view::names::SnapshotRecord;

const READ: u32 = 0o4;
const SEARCH: u32 = 0o1;

/// The Unix identity under which Samba acts. The SMB module adds it to each request as an extension.
#[derive(Clone)]
pub struct SambaUser {
    uid: u32,
    gids: Vec<u32>,
}

impl SambaUser {
    /// A user and all of its groups.
    pub fn new(uid: u32, gids: Vec<u32>) -> Self {
        Self { uid, gids }
    }
}

impl Share {
    /// The names and positions of the snapshots, oldest first. If several have the same name, it means the oldest.
    pub(crate) fn named_snapshots(&self, tree: &Tree<'_>) -> Result<Vec<(String, u64)>> {
        let snapshots = tree.names.snapshots(&self.bucket)?;
        let mut names = HashSet::new();
        Ok(snapshots
            .iter()
            .map(|snapshot| (self.snapshot_name(snapshot), snapshot.position))
            .filter(|(name, _)| names.insert(name.clone()))
            .collect())
    }

    /// Samba offers a snapshot only if its name is a time: `@GMT-2026.01.31-23.59.00`.
    fn snapshot_name(&self, snapshot: &SnapshotRecord) -> String {
        if self.samba.is_none() {
            return snapshot.name.clone();
        }
        let time = snapshot.created.to_string().replace(['-', ':'], ".").replace('T', "-");
        format!("@GMT-{time:.19}")
    }

    /// Whether an entry of a snapshot would end Samba's listing. Samba looks into the present directory of the same name,
    /// and takes a refusal for the end of the listing.
    pub(crate) fn stops_samba(&self, past: &Tree<'_>, entry: &Entry) -> Result<bool> {
        let Some(user) = self.samba.as_ref().filter(|_| past.at != 0) else {
            return Ok(false);
        };
        let present = self.local_tree(0)?;
        let Some(directory) = present.get(&format!("{}/", entry.key.trim_end_matches('/')))? else {
            return Ok(false);
        };
        Ok(!present.grants(user, &directory, SEARCH)?)
    }
}

impl Tree<'_> {
    /// Samba stores the resource fork of `NAME` in `._NAME`, without the file's permissions. This applies them to reads.
    pub fn authorize_fork(&self, entry: &Entry) -> Result<()> {
        if let Some(user) = &self.share.samba
            && let Some(name) = entry.name().strip_prefix("._")
            && let Some(file) = self.get(&format!("{}{name}", parent(&entry.key)))?
            && !self.grants(user, &file, READ)?
        {
            return Err(
                ErrorKind::Denied.with("the resource fork belongs to a file that the user may not read")
            );
        }
        Ok(())
    }

    /// Whether an entry's mode and ACL give a user one permission bit.
    fn grants(&self, user: &SambaUser, entry: &Entry, bit: u32) -> Result<bool> {
        let stat = self.stat(entry)?;
        let mode = stat.mode.unwrap_or(0o777);
        let is_member = |gid: u32| user.gids.contains(&gid);
        Ok(match self.share.acl(&stat)? {
            _ if stat.uid == Some(user.uid) => mode & (bit << 6) != 0,
            Some(acl) => acl.grants(user.uid, is_member, stat.gid, bit),
            None if stat.gid.is_some_and(is_member) => mode & (bit << 3) != 0,
            None => mode & bit != 0,
        })
    }
}
