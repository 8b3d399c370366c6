//! Handles published files that changed on disk. A file is deleted only if it is known to be wrong.

use crate::attempt::Attempt;
use crate::manifest::{Listing, Lookup, Record, has_same_content};
use crate::published::Published;
use crate::store::{Store, remove_with_empty_parents};
use crate::trees::{Trees, invalidate};
use std::collections::hash_map::{Entry, HashMap};
use std::fs::File;
use std::io::{Error, Result};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

/// The meaning of a difference between the checkpoint and the disk.
#[derive(Clone, Copy, PartialEq)]
enum Finding {
    /// Only the checkpoint is outdated.
    Intact,
    /// The checkpoint is right.
    Wrong,
    /// Some file in the same page is wrong, but the checkpoint cannot tell which.
    Suspect,
    /// There is no manifest to compare with.
    Adopted,
}

impl Trees {
    /// Compares the scanned published tree with the listing that was `recorded` before the scan.
    pub fn handle_damage(&mut self, store: &mut Store, recorded: &Listing) -> Result<()> {
        self.hashes.fill(&mut self.live, &store.live)?;
        let manifest = store.manifest().cloned();
        let mut pages = HashMap::new();
        let mut touched = Vec::new();
        for path in recorded.differences(&self.live)? {
            let old = recorded.get(&path)?.unwrap_or_default();
            let new = self.live.get(&path)?.unwrap_or_default();
            if has_same_content(&old, &new) && (!new.is_file() || old.modified == new.modified) {
                continue;
            }
            let finding = match &manifest {
                Some(own) if !own.scope.omitted.contains(&*path) => {
                    match pages.entry(own.root.page_of(&path)) {
                        Entry::Occupied(known) => *known.get(),
                        Entry::Vacant(page) => *page.insert(self.classify_page(own, recorded, &path)?),
                    }
                }
                // Without a record, a retained file may be intact, and the upstream cannot replace it.
                Some(_) if !recorded.contains(&path)? => Finding::Intact,
                None if !self.is_current && self.live.contains(&path)? => Finding::Adopted,
                _ => Finding::Wrong,
            };
            store.state.has_adopted_files |= finding == Finding::Adopted;
            if matches!(finding, Finding::Wrong | Finding::Suspect) {
                correct(store, &path, finding, &old, &new)?;
                touched.push(path);
            }
        }
        if pages.values().any(|finding| *finding != Finding::Intact) {
            tracing::warn!(first = ?touched.first(), "published files differ from the manifest");
            store.state.is_damaged = true;
        }
        if store.state.is_damaged || store.state.has_adopted_files {
            store.save()?;
        }
        self.live.refresh(&store.live, &touched)?;
        self.hashes.fill(&mut self.live, &store.live)
    }

    /// The checkpoint may be lost or outdated, so the hash of the page decides.
    fn classify_page(&self, manifest: &Published, recorded: &Listing, path: &Path) -> Result<Finding> {
        match (manifest.page(&self.live, path)?, manifest.page(recorded, path)?) {
            (Some(_), _) => Ok(Finding::Intact),
            (None, Some(_)) => Ok(Finding::Wrong),
            (None, None) => Ok(Finding::Suspect),
        }
    }

    /// Scans the published tree, and hashes every file again if the attempt requires that.
    pub fn check_published(&mut self, store: &mut Store, attempt: &Attempt) -> crate::error::Result {
        self.scan_published(store)?;
        let mut is_damaged = false;
        for row in self.live.iter().take_while(|_| attempt.checksum.get()) {
            let (path, record) = row?;
            let file = store.live.join(&path);
            if record.is_file() && self.hashes.compute(&file).ok() != record.sha256 {
                if self.hashes.cancel.is_cancelled() {
                    return Err(Error::other("the sync was cancelled").into());
                }
                tracing::warn!(?file, "found a damaged file");
                invalidate(&file);
                is_damaged = true;
            }
        }
        if is_damaged {
            self.scan_published(store)?;
        }
        Ok(())
    }
}

/// Restores a wrong time, deletes wrong content, or marks a suspect file for replacement.
fn correct(store: &Store, path: &Path, finding: Finding, old: &Record, new: &Record) -> Result<()> {
    if finding == Finding::Wrong && has_same_content(old, new) {
        let time = Duration::new(old.modified.0.unsigned_abs(), old.modified.1 as u32);
        return File::open(store.live.join(path))?.set_modified(UNIX_EPOCH + time);
    }
    // The source tree has a link to the same file.
    for root in [&store.live, &store.source] {
        let found = Record::read(&root.join(path))?.unwrap_or_default();
        let is_affected = found.inode != 0 && [old.inode, new.inode].contains(&found.inode);
        match finding {
            Finding::Suspect if found.is_file() => invalidate(&root.join(path)),
            Finding::Wrong if is_affected => remove_with_empty_parents(root, path, root)?,
            _ => {}
        }
    }
    Ok(())
}
