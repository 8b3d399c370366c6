//! Brings the source tree and its listing up to date.

use super::Update;
use crate::attempt::{Attempt, Source};
use crate::error::{Result, bail};
use crate::manifest::{Key, parent};
use crate::rsync::{FileChanges, Rsync, literal};
use crate::sibling::{Description, remove_damaged};
use crate::store::{Reach, Store, remove};
use crate::trees::Trees;

impl Update<'_> {
    pub(super) fn transfer(
        &mut self,
        store: &mut Store,
        trees: &mut Trees,
        changes: Option<FileChanges>,
    ) -> Result {
        if let (Some(changes), Some(tree)) = (changes, &store.state.tree) {
            self.reach = tree.reach.clone();
            trees.refresh_published(store)?;
            self.stamps.keep(store)?;
            trees.refresh_source(store, &self.stamps.file.as_deref().map(Key::from))?;
            store.state.late_files = self.rsync.copy_changes(store, trees, changes)?;
            return Ok(());
        }
        remove(&store.file_list())?;
        store.state.late_files.clear();
        trees.scan_published(store)?;
        if self.attempt.checksum.get() {
            trees.invalidate_damaged(store)?;
        }
        if let Some(suites) = &self.suites {
            self.inputs.failed_suites = suites.transfer(self.attempt, store, self.url, trees)?;
            return Ok(trees.scan_source(store)?);
        }
        let mut protected = Vec::new();
        match self.source {
            Source::Adopted => {
                trees.scan_source(store)?;
                let mut files = trees
                    .source
                    .changes
                    .values()
                    .flatten()
                    .filter(|record| record.is_file());
                store.state.has_whole_seconds = files.all(|record| record.modified.1 == 0);
                return Ok(());
            }
            Source::Upstream => self.prefill(store, trees),
            // A sibling does not serve the releases that are under embargo.
            Source::Sibling(_) | Source::Fallback(_) => {
                for (path, record) in &trees.source.changes {
                    if record
                        .as_ref()
                        .is_some_and(|record| !record.is_public() && record.is_dir())
                        && trees.live.is_dir(parent(path))?
                    {
                        protected.push(format!("P {}", literal(path)));
                    }
                }
            }
        }
        self.stamps.keep(store)?;
        self.reach = copy(&mut self.rsync, self.attempt, store, trees, &protected)?;
        if let Source::Sibling(sibling) | Source::Fallback(sibling) = self.source {
            remove_damaged(self.attempt, store, sibling, trees)?;
            if Description::fetch(self.attempt, store, sibling)?.revision != self.sibling.revision {
                bail!(
                    INCONSISTENT,
                    "the sibling published another tree during the transfer"
                );
            }
            self.sibling.remove_superseded(store, trees)?;
        }
        Ok(())
    }

    /// Copies a newly assigned project from a sibling, so that the upstream sends only the difference.
    fn prefill(&self, store: &Store, trees: &mut Trees) {
        let attempt = self.attempt;
        if store
            .state
            .tree
            .as_ref()
            .is_some_and(|tree| tree.selection.contains(&attempt.job.selection))
        {
            return;
        }
        for sibling in attempt.siblings() {
            let Some(url) = &sibling.rsync else { continue };
            let result = copy(&mut Rsync::new(attempt, url, false), attempt, store, trees, &[]);
            attempt.shared.reset_progress(&attempt.name);
            match result.and_then(|_| remove_damaged(attempt, store, sibling, trees)) {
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
