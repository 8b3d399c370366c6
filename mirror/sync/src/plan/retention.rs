//! Handles the published files that a plan lacks: keeps packages for older indexes, and detects mass deletions.

use super::Plan;
use crate::error::Result;
use crate::manifest::{Lookup, hash_path, parents};
use crate::repository::Repository;
use crate::trace::is_trace;
use std::path::Path;
use stead_mirror_fleet::PendingDeletion;

/// Whether a client could request this file because of an index that it downloaded earlier.
fn is_package(path: &str) -> bool {
    let by_directory = path
        .split('/')
        .any(|part| matches!(part, "pool" | "by-hash" | "repodata"));
    let by_name = [".deb", ".rpm", ".drpm", ".apk"]
        .iter()
        .any(|suffix| path.ends_with(suffix));
    by_directory || by_name || path.contains(".pkg.tar") || path.contains(".diff/")
}

impl Plan<'_> {
    /// Adds the superseded files to the plan. Returns the deletion if it needs confirmation.
    pub fn retain_superseded(&mut self) -> Result<Option<PendingDeletion>> {
        let published = self.store.state.tree.as_ref();
        let had_indexes = published.is_none_or(|tree| tree.has_indexes);
        let generation = self.store.generation();
        let (mut files, mut packages, mut added_packages, mut deselected, mut id) = (0, 0, 0, 0, generation);
        let mut retained = Vec::new();
        let mut paths = self.listing.differences(self.live)?;
        // A superseded file stays so when a held repository restores it.
        paths.extend(
            published
                .iter()
                .flat_map(|tree| tree.superseded.keys())
                .map(|path| Path::new(path).into()),
        );
        let mut superseded = 0;
        for path in paths.iter().filter(|path| !is_trace(path)) {
            let name = path.to_str().unwrap_or_default();
            let old = self.live.get(path)?.filter(|record| !record.is_dir());
            let since = self.superseded_since(path).filter(|_| old.is_some());
            let is_gone = !self.source.contains(path)? && !self.pinned.contains(path);
            superseded += u64::from(since.is_some());
            match (self.listing.get(path)?, since) {
                (_, Some(since)) if is_gone => retained.push((path, name, since)),
                (Some(new), _) => {
                    let is_added = old.is_none() || since.is_some();
                    added_packages += u64::from(is_added && !new.is_dir() && is_package(name));
                }
                (None, Some(_)) => {}
                (None, None) if old.is_none() => {}
                (None, None) if self.is_deselected(path) => deselected += 1,
                (None, None) => {
                    files += 1;
                    id = id.wrapping_add(hash_path(path, 0));
                    if is_gone && had_indexes && is_package(name) && Repository::detect(path).is_none() {
                        packages += 1;
                        retained.push((path, name, generation + 1));
                    }
                }
            }
        }
        for (path, name, since) in retained {
            let mut is_blocked = false;
            for directory in parents(path) {
                // The upstream replaced the directory with a file or link, or made it private.
                is_blocked |= !self.listing.is_dir(directory)? && self.source.contains(directory)?;
            }
            if !is_blocked {
                self.restore(path)?;
                self.tree.superseded.insert(name.into(), since);
            }
        }
        // A package that a new version replaces is not lost.
        let lost = files - added_packages.min(packages);
        let total_files = self.published.files.saturating_sub(superseded + deselected);
        let percent = u64::from(self.job.project.max_delete_percent);
        let is_mass_deletion = lost * 100 > total_files * percent && (lost > 1 || percent == 0);
        let id = format!("{id:016x}");
        let is_confirmed = self.job.confirmed_deletion.as_ref() == Some(&id);
        Ok((is_mass_deletion && !is_confirmed).then_some(PendingDeletion {
            id,
            files,
            total_files,
        }))
    }

    /// Whether a file leaves because the node was assigned other subtrees.
    fn is_deselected(&self, path: &Path) -> bool {
        let (selection, published) = (&self.job.selection, self.store.state.tree.as_ref());
        published.is_none_or(|tree| tree.selection.subtrees != selection.subtrees)
            && !selection.subtrees.is_empty()
            && !selection.subtrees.iter().any(|subtree| path.starts_with(subtree))
    }
}
