//! Publishes the parts of the source tree that pass verification.

use super::{Outcome, Update};
use crate::attempt::{Source, filters_hash, settings_hash};
use crate::error::{Error, MASS_DELETION, Result, bail};
use crate::index::ChecksumCache;
use crate::manifest::{Key, Listing, Lookup, has_same_content};
use crate::plan::{Plan, summarize};
use crate::published::Published;
use crate::rsync::is_stamp;
use crate::store::{Store, Tree};
use crate::trace::{self, Trace};
use crate::trees::Trees;
use std::collections::BTreeSet;

const MAX_WARNINGS: usize = 20;

impl Update<'_> {
    pub(super) fn publish(&mut self, store: &mut Store, trees: &mut Trees) -> Outcome {
        let job = &self.attempt.job;
        trees.refresh_private(store)?;
        self.inputs.unreadable = self.rsync.unreadable.clone();
        self.inputs.checksums = ChecksumCache::load(store, self.attempt.cancel.clone());
        let mut plan = Plan::new(store, trees, job, &self.inputs, self.attempt.shared.now())?;
        let is_upstream = matches!(self.source, Source::Upstream);
        if !plan.repairs.is_empty() && is_upstream {
            // The upstream may have added the files since rsync listed it.
            let repairs = plan.repairs;
            self.rsync.repair(store, &repairs)?;
            trees.refresh_source(store, &repairs)?;
            plan = Plan::new(store, trees, job, &self.inputs, self.attempt.shared.now())?;
        }
        self.inputs.checksums.save(store)?;
        let is_exact = plan.problems.is_empty();
        let held = plan.retain_superseded()?;
        if let Some((deletion, is_kept)) = &held {
            let share = format!("{} of {} files", deletion.files, deletion.total_files);
            let message = format!("the sync would delete {share} and needs confirmation");
            let error = Error::new(&MASS_DELETION, message);
            if !is_kept {
                store.state.pending_deletion.get_or_insert(deletion.clone());
                return Err(error);
            }
            plan.problems.insert(0, error.note("other updates continue"));
        }
        self.add_trace(store, trees, &mut plan)?;
        let Plan { listing, mut tree, problems, mut warnings, is_frozen, .. } = plan;
        store.state.pending_deletion = held.map(|(deletion, _)| deletion);
        let mut problems = problems.into_iter();
        let problem = problems.next().map(|first| match problems.len() {
            0 => first,
            more => first.note(format_args!("`stead mirror status` lists {more} more")),
        });
        warnings.splice(..0, problems.map(|problem| problem.to_string()));
        if warnings.len() > MAX_WARNINGS {
            let omitted = warnings.drain(MAX_WARNINGS - 1..).count();
            warnings.push(format!("and {omitted} more warnings"));
        }
        store.state.warnings = warnings;
        self.describe(store, &mut tree, problem.is_none() && !self.rsync.has_changed)?;
        summarize(&mut tree, &listing, &job.project, self.attempt.shared.now())?;
        let mut manifest = Published::new(self.attempt, store, trees, &listing, &tree)?;
        if let Some(expected) = self.expected
            && (!is_exact || (expected.selection == job.selection && expected.hash != manifest.hash))
        {
            bail!(INCONSISTENT, "the copy does not reproduce the recorded manifest");
        }
        let unchanged = store.manifest().filter(|old| old.hash == manifest.hash);
        let filled_from = self.expected.map(|expected| expected.hash.clone());
        manifest.filled_from = filled_from.or_else(|| unchanged?.filled_from.clone());
        manifest.from_upstream = is_upstream && is_exact && !store.state.has_adopted_files;
        tree.content_time = manifest.stamp_date.or(tree.content_time);
        tree.manifest = Some(manifest);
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

    /// Whether two trees differ in more than their stamps, directories and times.
    fn changes_content(&self, paths: &BTreeSet<Key>, old: &Listing, new: &Listing) -> Result<bool> {
        for path in paths {
            let is_freshness_file = self.stamps.file.as_deref() == Some(&**path);
            if is_freshness_file || is_stamp(&self.attempt.job.project, path) {
                continue;
            }

            let old = old.get(path)?.unwrap_or_default();
            let new = new.get(path)?.unwrap_or_default();
            if !has_same_content(&old, &new) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn commit(&mut self, store: &mut Store, trees: &mut Trees, listing: Listing, mut tree: Tree) -> Result {
        let changed = store.live.exists().then(|| listing.differences(&trees.live)).transpose()?;
        self.has_new_content = match &changed {
            Some(paths) => self.changes_content(paths, &trees.live, &listing)?,
            None => true,
        };

        if changed.is_some_and(|paths| paths.is_empty()) {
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
        store.state.is_damaged = false;
        Ok(trees.recycle_stage(store)?)
    }
}
