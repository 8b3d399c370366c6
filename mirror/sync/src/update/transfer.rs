//! Brings the source tree and its listing up to date.

use super::Update;
use crate::attempt::{Attempt, Source};
use crate::error::Result;
use crate::fill::fill;
use crate::manifest::{Key, Listing, Lookup, parent};
use crate::prefetch::prefetch;
use crate::rsync::{FileChanges, Rsync, literal};
use crate::store::{Reach, Store, Tree, remove};
use crate::trees::Trees;

impl Update<'_> {
    pub(super) fn transfer(
        &mut self,
        store: &mut Store,
        trees: &mut Trees,
        changes: Option<FileChanges>,
    ) -> Result {
        if matches!(self.source, Source::Upstream) && self.suites.is_none() {
            prefetch(self.attempt, store, trees)?;
        }

        if changes.is_some() {
            trees.refresh_published(store)?;
        }
        if let (Some(changes), Some(tree), false) = (changes, &store.state.tree, store.state.is_damaged) {
            self.reach = tree.reach.clone();
            self.stamps.keep(store)?;
            trees.refresh_source(store, &self.stamps.file.as_deref().map(Key::from))?;
            store.state.late_files = self.rsync.copy_changes(store, trees, changes, &self.stamps)?;
            return Ok(());
        }
        remove(&store.file_list())?;
        store.state.late_files.clear();
        let attempt = self.attempt;
        trees.check_published(store, attempt)?;
        match self.source {
            Source::Adopted => {
                trees.scan_source(store)?;
                let mut files = trees.source.changes.values().flatten().filter(|record| record.is_file());
                store.state.has_adopted_files = true;
                store.state.has_whole_seconds = files.all(|record| record.modified.1 == 0);
                return Ok(());
            }
            Source::Upstream => {
                self.prefill(store, trees);
                if store.state.has_unverified_files {
                    trees.source.scan(&store.source)?;
                    trees.remove_from_source(store, &trees.source.differences(&trees.live)?)?;
                    store.state.has_unverified_files = false;
                }
                let before = trees.source.clone();
                self.download(store, trees, &[])?;
                if self.suites.is_none() && !attempt.compares_content(store) {
                    return self.replace_substitutes(store, trees, &before);
                }
            }
            // A sibling does not serve the releases that are under embargo.
            Source::Sibling(sibling) | Source::Fallback(sibling) => {
                let mut protected = Vec::new();
                for (path, record) in &trees.source.changes {
                    if record.as_ref().is_some_and(|record| !record.is_public() && record.is_dir())
                        && trees.live.is_dir(parent(path))?
                    {
                        protected.push(format!("P {}", literal(path)));
                    }
                }
                let download = |store: &Store, trees: &mut Trees| self.download(store, trees, &protected);
                fill(attempt, sibling, store, trees, download)?;
            }
        }
        // The content of every file has been compared.
        store.state.has_adopted_files = false;
        Ok(())
    }

    fn download(&mut self, store: &Store, trees: &mut Trees, protected: &[String]) -> Result {
        if let Some(suites) = &self.suites {
            self.inputs.failed_suites = suites.transfer(self.attempt, store, self.url, trees)?;
            return Ok(trees.scan_source(store)?);
        }
        self.stamps.keep(store)?;
        self.reach = copy(&mut self.rsync, self.attempt, store, trees, protected)?;
        // A list that is ahead of its files cannot be the basis of the next comparison.
        self.rsync.has_changed |= !self.stamps.late_indexes(store, &trees.source)?.is_empty();
        Ok(())
    }

    /// Downloads the files whose content changed without their size and time. rsync may have skipped them.
    fn replace_substitutes(&mut self, store: &Store, trees: &mut Trees, before: &Listing) -> Result {
        let mut paths = std::collections::BTreeSet::new();
        for (path, new) in &trees.source.changes {
            if let Some((old, new)) = before.get(path)?.or(trees.live.get(path)?).zip(new.as_ref())
                && old.size_and_time() == new.size_and_time()
                && old.sha256 != new.sha256
            {
                paths.insert(path.clone());
            }
        }
        self.rsync.repair(store, &paths)?;
        Ok(trees.refresh_source(store, &paths)?)
    }

    /// Copies a newly assigned project from a sibling, so that the upstream sends only the difference.
    fn prefill(&self, store: &mut Store, trees: &mut Trees) {
        let attempt = self.attempt;
        let is_complete = |tree: &Tree| tree.selection.contains(&attempt.job.selection);
        if self.suites.is_some() || store.state.tree.as_ref().is_some_and(is_complete) {
            return;
        }
        for sibling in attempt.siblings() {
            let Some(url) = &sibling.rsync else { continue };
            let result = fill(attempt, sibling, store, trees, |store, trees| {
                copy(&mut Rsync::new(attempt, url, false), attempt, store, trees, &[]).map(drop)
            });
            attempt.shared.reset_progress(&attempt.name);
            match result {
                Ok(()) => return,
                Err(error) => tracing::warn!(url, %error, "cannot fill from the sibling"),
            }
        }
    }
}

/// Makes the source tree a copy of the node's selection, and updates its listing.
fn copy(
    rsync: &mut Rsync,
    attempt: &Attempt,
    store: &Store,
    trees: &mut Trees,
    protected: &[String],
) -> Result<Reach> {
    if !attempt.job.selection.subtrees.is_empty() {
        return rsync.copy_subtrees(store, trees, protected);
    }
    rsync.copy_tree(store, protected)?;
    trees.scan_source(store)?;
    Ok(Reach::default())
}
