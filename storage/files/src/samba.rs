//! Adapts snapshots to Samba's Previous Versions.

use crate::tree::{Entry, Tree};
use crate::{Result, Share};
use stead_view::names::SnapshotRecord;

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
    /// Samba offers a snapshot only if its name is a time: `@GMT-2026.01.31-23.59.00`.
    pub(crate) fn snapshot_name(&self, snapshot: &SnapshotRecord) -> String {
        if self.samba.is_none() {
            return snapshot.name.clone();
        }
        let time = snapshot
            .created
            .to_string()
            .replace(['-', ':'], ".")
            .replace('T', "-");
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
        let stat = present.stat(&directory)?;
        let (mode, is_member) = (stat.mode.unwrap_or(0o777), |gid| user.gids.contains(&gid));
        let may_search = match self.acl(&stat)? {
            _ if stat.uid == Some(user.uid) => mode & 0o100 != 0,
            Some(acl) => acl.grants(user.uid, is_member, stat.gid, 1),
            None if stat.gid.is_some_and(is_member) => mode & 0o010 != 0,
            None => mode & 0o001 != 0,
        };
        Ok(!may_search)
    }
}
