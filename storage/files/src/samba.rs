//! Adapts snapshots and names to Samba.

pub mod names;
mod snapshots;

use crate::tree::{Entry, Tree};
use crate::{Result, Share};
use std::collections::HashSet;
use stead_view::names::SnapshotRecord;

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
        if self.samba.is_none() || past.at == 0 {
            return Ok(false);
        }

        let directory = format!("{}/", entry.key.trim_end_matches('/'));
        match self.file_access()? {
            Some(files) if self.local_tree(0)?.get(&directory)?.is_some() => {
                let is_on_way = !self.caller.identity.folders_below(&self.bucket, &directory).is_empty();
                Ok(!is_on_way && !files.may_enter(&directory)?)
            }
            _ => Ok(false),
        }
    }
}
