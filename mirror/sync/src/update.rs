//! Transfers from one source into the source tree, and publishes the parts that pass verification.

use crate::apt::Suites;
use crate::attempt::{Attempt, Source, filters_hash, settings_hash};
use crate::dates::check_order;
use crate::error::{Error, Result, bail};
use crate::manifest::{Key, Listing, parent};
use crate::plan::{Inputs, Plan, summarize};
use crate::rsync::{FileChanges, Rsync, Stamps, literal, stamp_date};
use crate::sibling::{Description, remove_damaged};
use crate::store::{Reach, Store, Tree, remove};
use crate::trace::{self, Trace};
use crate::trees::Trees;
use std::fs;
use std::path::Path;

/// All files are compared at least this often, in case the freshness file or the file list misses a change.
const FULL_SYNC_INTERVAL_SECS: u64 = 86_400;
const MAX_WARNINGS: usize = 20;

/// A sync that published what it could. It has an error if a repository is broken.
pub type Outcome = Result<Option<Error>>;

pub struct Update<'a> {
    attempt: &'a Attempt,
    source: Source<'a>,
    url: &'a str,
    rsync: Rsync<'a>,
    started: i64,
    sibling: Description,
    stamps: Stamps,
    suites: Option<Suites>,
    inputs: Inputs,
    reach: Reach,
}

impl<'a> Update<'a> {
    pub fn run(attempt: &'a Attempt, store: &mut Store, url: &'a str, source: Source<'a>) -> Outcome {
        remove(&store.scratch)?;
        fs::create_dir(&store.scratch)?;
        attempt.shared.reset_progress(&attempt.name);
        let mut update = Self {
            attempt,
            source,
            url,
            rsync: Rsync::new(attempt, url, matches!(source, Source::Upstream)),
            started: attempt.shared.now(),
            sibling: Description::default(),
            stamps: Stamps::default(),
            suites: None,
            inputs: Inputs::new(attempt, store, matches!(source, Source::Adopted)),
            reach: Reach::default(),
        };
        if !update.check(store)? {
            return Ok(None);
        }
        let is_recent = update.is_recent(store);
        // Until this sync succeeds, the checkpoint may not describe the files.
        let checkpoint = store.state.checkpoint.take();
        store.save()?;
        let mut trees = Trees::load(&store.work);
        trees.hashes.cancel = attempt.cancel.clone();
        let changes = update
            .known_changes(store)
            .filter(|_| is_recent && trees.id == checkpoint);
        let is_full = changes.is_none();
        let transferred = update.transfer(store, &mut trees, changes);
        let outcome = transferred.and_then(|()| update.publish(store, &mut trees));
        // Even after a failure, the hashes are worth keeping.
        let saved = trees
            .save(store)
            .inspect_err(|error| tracing::warn!(%error, "cannot save the manifest"));
        if outcome.is_ok() {
            store.state.checkpoint = saved.ok();
            update.finish(store, is_full)?;
        }
        outcome
    }

    fn marker(&self) -> Option<u64> {
        self.suites.as_ref().map_or(self.stamps.marker, Suites::marker)
    }

    /// Whether the last sync succeeded with these settings, and all files were compared within the last day.
    fn is_recent(&self, store: &Store) -> bool {
        let is_due = self.started.abs_diff(store.state.full_sync_at) >= FULL_SYNC_INTERVAL_SECS;
        store.state.checkpoint.is_some() && !self.inputs.verify_all && !is_due && !self.stamps.has_opened
    }

    /// Asks the source for its version. Returns whether there is anything to transfer.
    fn check(&mut self, store: &Store) -> Result<bool> {
        let (attempt, project, published) =
            (self.attempt, &self.attempt.job.project, store.state.tree.as_ref());
        match self.source {
            Source::Adopted => return Ok(true),
            Source::Upstream => {}
            Source::Sibling(sibling) | Source::Fallback(sibling) => {
                self.sibling = Description::fetch(attempt, store, sibling)?;
                self.inputs.held_by_sibling = self.sibling.held.clone();
            }
        }
        if let Source::Sibling(_) = self.source
            && published.is_some_and(|tree| tree.revision == self.sibling.revision)
            && store.state.checkpoint.is_some()
            && !self.inputs.verify_all
        {
            return Ok(false);
        }
        let is_newer = if let Some(apt) = &project.apt {
            self.suites = Some(Suites::fetch(attempt, store, apt, self.url)?);
            published.is_none_or(|tree| tree.marker != self.marker())
        } else {
            self.stamps = self.rsync.fetch_stamps(store)?;
            let new = stamp_date(&self.stamps.directory, project, self.started)?;
            let dates = new.zip(stamp_date(&store.live, project, self.started)?);
            if let Some((new, old)) = dates.filter(|_| !attempt.options.allow_rollback) {
                check_order("the freshness file", new, old, self.started)?;
            }
            dates.is_some_and(|(new, old)| new > old)
        };
        if matches!(self.source, Source::Fallback(_)) && store.live.exists() && !is_newer {
            bail!(UPSTREAM, "the sibling has no newer copy");
        }
        let is_unchanged =
            self.marker().is_some() && published.is_some_and(|tree| tree.marker == self.marker());
        Ok(!(is_unchanged && self.is_recent(store) && self.stamps.changed.is_empty()))
    }

    /// The paths that changed since the last sync, if the upstream's stamps reveal all of them.
    fn known_changes(&self, store: &Store) -> Option<FileChanges> {
        let (tree, file) = (store.state.tree.as_ref()?, self.stamps.file.as_deref()?);
        let mut changes = match self.source {
            Source::Upstream if tree.marker == self.marker() => FileChanges::default(),
            Source::Upstream if FileChanges::is_file_list(file) => FileChanges::compare(
                &self.attempt.job.project,
                file,
                &store.file_list(),
                &self.stamps.directory.join(file),
            )?,
            _ => return None,
        };
        if !self.attempt.job.selection.subtrees.is_empty() {
            if tree.marker != self.marker() && (changes.has_links || !tree.reach.is_self_contained) {
                return None;
            }
            let roots = || tree.reach.roots.iter().map(Path::new);
            changes.retain(|path| roots().any(|root| path.starts_with(root) || root.starts_with(path)));
        }
        changes.add_late(&store.state.late_files);
        changes.changed.extend(self.stamps.changed.iter().cloned());
        Some(changes)
    }

    fn transfer(&mut self, store: &mut Store, trees: &mut Trees, changes: Option<FileChanges>) -> Result {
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

    fn publish(&mut self, store: &mut Store, trees: &mut Trees) -> Outcome {
        let job = &self.attempt.job;
        trees.refresh_private(store)?;
        self.inputs.unreadable = self.rsync.unreadable.clone();
        let mut plan = Plan::new(store, trees, job, &self.inputs, self.attempt.shared.now())?;
        if !plan.repairs.is_empty() && !self.inputs.is_adopted {
            // The upstream may have added the files since rsync listed it.
            let repairs = plan.repairs;
            self.rsync.repair(store, &repairs)?;
            trees.refresh_source(store, &repairs)?;
            plan = Plan::new(store, trees, job, &self.inputs, self.attempt.shared.now())?;
        }
        if let Some(deletion) = plan.retain_superseded()? {
            let (files, total) = (deletion.files, deletion.total_files);
            store.state.pending_deletion.get_or_insert(deletion);
            bail!(
                MASS_DELETION,
                "the sync would delete {files} of {total} files and needs confirmation"
            );
        }
        self.add_trace(store, trees, &mut plan)?;
        let Plan {
            listing,
            mut tree,
            problems,
            mut warnings,
            is_frozen,
            ..
        } = plan;
        let mut problems = problems.into_iter();
        let problem = problems.next().map(|first| match problems.len() {
            0 => first,
            more => first.note(format_args!("`stead mirror status` lists {more} more")),
        });
        warnings.splice(..0, problems.map(|problem| problem.to_string()));
        warnings.truncate(MAX_WARNINGS);
        store.state.warnings = warnings;
        self.describe(store, &mut tree, problem.is_none() && !self.rsync.has_changed)?;
        summarize(&mut tree, &listing, &job.project, self.attempt.shared.now())?;
        if tree.files > 0 {
            self.commit(store, trees, listing, tree)?;
        }
        match problem {
            Some(error) if is_frozen => Err(error),
            problem => Ok(problem),
        }
    }

    /// Renews the node's trace file if anything else changes.
    fn add_trace(&self, store: &Store, trees: &Trees, plan: &mut Plan) -> Result {
        if self.inputs.is_adopted || !plan.listing.is_dir(trace::DIRECTORY.as_ref())? {
            return Ok(());
        }
        let (assignment, now) = (self.attempt.shared.assignment(), self.attempt.shared.now());
        let trace = Trace {
            assignment: &assignment,
            job: &self.attempt.job,
            url: self.url,
            started: self.started,
            now,
        };
        let paths = trace.paths();
        paths.iter().try_for_each(|path| plan.restore(path))?;
        let is_current = trees.live.contains(&paths[0])? && plan.listing.differences(&trees.live)?.is_empty();
        match plan.is_frozen || is_current {
            true => Ok(()),
            false => trace.add(store, &trees.source, &mut plan.listing),
        }
    }

    fn describe(&self, store: &Store, tree: &mut Tree, is_complete: bool) -> Result {
        let job = &self.attempt.job;
        tree.generation = store.generation();
        tree.reach = self.reach.clone();
        if !self.inputs.is_adopted {
            (tree.selection, tree.settings, tree.filters) =
                (job.selection.clone(), settings_hash(job), filters_hash(job));
        }
        // An unchanged marker must not hide an unfinished update.
        tree.marker = self
            .marker()
            .filter(|_| is_complete && tree.held.is_empty() && store.state.late_files.is_empty());
        Ok(())
    }

    fn commit(&self, store: &mut Store, trees: &mut Trees, listing: Listing, mut tree: Tree) -> Result {
        if store.live.exists() && listing.differences(&trees.live)?.is_empty() {
            // A newly superseded file needs a generation to expire with.
            tree.generation = tree.superseded.values().copied().fold(tree.generation, u64::max);
            store.state.tree = Some(tree);
        } else {
            if !self.inputs.is_adopted {
                self.attempt.shared.reserve(&self.attempt.name, tree.bytes)?;
            }
            tree.generation += 1;
            trees.publish(store, listing, tree)?;
        }
        let date = stamp_date(&store.live, &self.attempt.job.project, self.attempt.shared.now())?;
        if let Some(tree) = &mut store.state.tree {
            tree.content_time = date.or(tree.content_time);
        }
        Ok(trees.recycle_stage(store)?)
    }

    fn finish(&self, store: &mut Store, is_full: bool) -> Result {
        let is_upstream = matches!(self.source, Source::Upstream);
        if is_full {
            store.state.full_sync_at = if is_upstream { self.attempt.shared.now() } else { 0 };
        }
        // If files vanished during a complete transfer, the next one must be complete too.
        let list = self
            .stamps
            .file
            .as_ref()
            .filter(|file| FileChanges::is_file_list(file));
        if let Some(list) = list.filter(|_| is_upstream && !(is_full && self.rsync.has_changed)) {
            remove(&store.file_list())?;
            fs::hard_link(self.stamps.directory.join(list), store.file_list())?;
        }
        [&store.partial(), &store.embargoed(), &store.scratch]
            .into_iter()
            .try_for_each(|path| Ok(remove(path)?))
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
