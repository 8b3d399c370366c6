//! Publishes the parts of the source tree that pass verification.

use super::{Outcome, Update};
use crate::attempt::{filters_hash, settings_hash};
use crate::error::{Result, bail};
use crate::manifest::Listing;
use crate::plan::{Plan, summarize};
use crate::rsync::stamp_date;
use crate::store::{Store, Tree};
use crate::trace::{self, Trace};
use crate::trees::Trees;

const MAX_WARNINGS: usize = 20;

impl Update<'_> {
    pub(super) fn publish(&mut self, store: &mut Store, trees: &mut Trees) -> Outcome {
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
}
