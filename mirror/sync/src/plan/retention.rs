//! Handles the published files that a plan lacks: keeps packages for older indexes, and holds mass deletions.

use super::Plan;
use crate::error::Result;
use crate::manifest::{Key, Lookup, hash_path, parents};
use crate::repository::Repository;
use crate::trace::is_trace;
use std::collections::BTreeSet;
use std::path::Path;
use stead_mirror_fleet::PendingDeletion;

/// Whether a client could request this file because of an index that it downloaded earlier.
fn is_package(path: &str) -> bool {
    let by_directory = path.split('/').any(|part| matches!(part, "pool" | "by-hash" | "repodata"));
    let by_name = [".deb", ".rpm", ".drpm", ".apk"].iter().any(|suffix| path.ends_with(suffix));
    by_directory || by_name || path.contains(".pkg.tar") || path.contains(".diff/")
}

impl Plan<'_> {
    /// Adds the superseded files to the plan, and those of a deletion that needs confirmation.
    ///
    /// Returns that deletion, and whether the plan could keep all its files.
    pub fn retain_superseded(&mut self) -> Result<Option<(PendingDeletion, bool)>> {
        let published = self.store.state.tree.as_ref();
        let had_indexes = published.is_none_or(|tree| tree.has_indexes);
        let generation = self.store.generation();
        let (mut packages, mut added_packages, mut deselected) = (0, 0, 0);
        let mut retained = Vec::new();
        let mut held = Vec::new();
        let mut deleted = Vec::new();
        let mut paths = self.listing.differences(self.live)?;
        // A superseded file stays so when a held repository restores it.
        paths.extend(
            published.iter().flat_map(|tree| tree.superseded.keys()).map(|path| Path::new(path).into()),
        );
        let recovered = self.recover_superseded()?;
        paths.extend(recovered.iter().cloned());
        let mut superseded = 0;
        for path in paths.iter().filter(|path| !is_trace(path)) {
            let name = path.to_str().unwrap_or_default();
            let old = self.live.get(path)?.filter(|record| !record.is_dir());
            let since = match recovered.contains(path) {
                true => Some(generation + 1),
                false => self.superseded_since(path).filter(|_| old.is_some()),
            };
            let is_held = published.is_some_and(|tree| tree.held_deletion.contains(name));
            let is_gone = !self.source.contains(path)? && !self.pinned.contains(path);
            superseded += u64::from(since.is_some());
            match (self.listing.get(path)?, since) {
                (_, Some(since)) if is_gone => retained.push((path, name, since)),
                (Some(new), _) => {
                    let is_added = old.is_none() || since.is_some();
                    added_packages += usize::from(is_added && !new.is_dir() && is_package(name));
                }
                (None, Some(_)) => {}
                (None, None) if old.is_none() => {}
                (None, None) if self.is_deselected(path) => deselected += 1,
                (None, None) => {
                    match is_held {
                        true => held.push(path),
                        false => deleted.push(path),
                    }
                    if is_gone && had_indexes && is_package(name) && Repository::detect(path).is_none() {
                        packages += usize::from(!is_held);
                        retained.push((path, name, generation + 1));
                    }
                }
            }
        }
        for (path, name, since) in retained {
            if self.retain(path)? {
                self.tree.superseded.insert(name.into(), since);
            }
        }
        // Files that arrive while a deletion is held must not push it below the threshold.
        let earlier_total = published.and_then(|tree| tree.files_before_deletion);
        let total = earlier_total.unwrap_or(self.published.files.saturating_sub(superseded + deselected));
        let percent = u64::from(self.job.project.max_delete_percent);
        let is_mass = |files: usize| files as u64 * 100 > total * percent && (files > 1 || percent == 0);
        // A package that a new version replaces is not lost.
        let lost = deleted.len() - added_packages.min(packages);
        if !is_mass(held.len() + lost) {
            return Ok(None);
        }
        // Routine deletions stay out of a held one, so that they do not invalidate its confirmation.
        if is_mass(lost) || !is_mass(held.len()) {
            held.extend(deleted);
        }
        self.hold_deletion(&held, total)
    }

    /// After a loss of the state, finds the superseded packages: neither the source nor a published index has them.
    fn recover_superseded(&self) -> Result<BTreeSet<Key>> {
        let mut packages = BTreeSet::new();
        if self.store.state.tree.is_some() {
            return Ok(packages);
        }
        for path in self.unreferenced_paths()? {
            let is_published = self.live.get(&path)?.is_some_and(|record| !record.is_dir());
            let is_gone = !self.source.contains(&path)? && !self.pinned.contains(&path);
            let is_index = Repository::detect(&path).is_some();
            if is_published && is_gone && !is_index && path.to_str().is_some_and(is_package) {
                packages.insert(path);
            }
        }
        Ok(packages)
    }

    fn hold_deletion(&mut self, paths: &[&Key], total_files: u64) -> Result<Option<(PendingDeletion, bool)>> {
        let mut id = 0u64;
        for path in paths {
            // With the inode, a confirmation does not cover later files of the same names.
            let inode = self.live.get(path)?.map_or(0, |record| record.inode);
            id = id.wrapping_add(hash_path(path, inode));
        }
        let deletion = PendingDeletion { id: format!("{id:016x}"), files: paths.len() as u64, total_files };
        if self.job.confirmed_deletion.as_ref() == Some(&deletion.id) {
            return Ok(None);
        }
        let mut is_kept = true;
        for path in paths {
            is_kept &= path.to_str().is_some() && self.retain(path)?;
            let name = path.to_string_lossy();
            self.tree.superseded.remove(&*name);
            self.tree.held_deletion.insert(name.into());
        }
        self.tree.files_before_deletion = Some(total_files);
        Ok(Some((deletion, is_kept)))
    }

    /// Keeps a published file, and returns whether that is possible.
    fn retain(&mut self, path: &Path) -> Result<bool> {
        for directory in parents(path) {
            // The upstream replaced the directory with a file or link, or made it private.
            if !self.listing.is_dir(directory)? && self.source.contains(directory)? {
                return Ok(false);
            }
        }
        self.restore(path)?;
        Ok(true)
    }

    /// Whether a file leaves because the node was assigned other subtrees.
    fn is_deselected(&self, path: &Path) -> bool {
        let (selection, published) = (&self.job.selection, self.store.state.tree.as_ref());
        published.is_none_or(|tree| tree.selection.subtrees != selection.subtrees)
            && !selection.subtrees.is_empty()
            && !selection.subtrees.iter().any(|subtree| path.starts_with(subtree))
    }
}
