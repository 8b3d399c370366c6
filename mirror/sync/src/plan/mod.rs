//! Decides which parts of the source tree are published. It reads listings and indexes, and changes no file.
//!
//! The plan starts as the source tree. Private paths are removed from it, and each broken repository is replaced by
//! its published version.

mod holds;
mod retention;
mod summary;
mod survey;

pub use summary::summarize;

use crate::attempt::{Attempt, filters_hash, settings_hash};
use crate::error::{Error, Result, bail};
use crate::index::ChecksumCache;
use crate::manifest::{Key, Listing, Lookup, is_safe_link, parents};
use crate::repository::{Repository, View, is_record_wanted};
use crate::store::{Store, Tree};
use crate::trace::is_trace;
use crate::trees::Trees;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use stead_mirror_fleet::AssignedProject;
use survey::Survey;

/// Debian's mirror tools keep a file with this prefix in the root while they run.
pub const UPDATE_LOCK: &str = "Archive-Update-in-Progress";
/// An older lock was left by a crash.
const UPDATE_LOCK_MAX_AGE_SECS: i64 = 6 * 3600;

/// Each freshness check asks for the modes of this many embargoed directories.
const MAX_EMBARGOED: usize = 100;

/// Facts about a sync that its files do not show.
#[derive(Default)]
pub struct Inputs {
    /// Paths that the source could not read.
    pub unreadable: BTreeSet<PathBuf>,
    /// apt suites that could not be downloaded.
    pub failed_suites: Vec<(PathBuf, Error)>,
    /// Whether these files are already being served, so that holding any back would break URLs.
    pub is_adopted: bool,
    /// Whether to verify even the repositories in which nothing changed.
    pub verify_all: bool,
    /// Whether the filters changed, so that the ages of the trees cannot be compared.
    has_new_filters: bool,
    allow_rollback: bool,
    pub checksums: ChecksumCache,
}

impl Inputs {
    pub fn new(attempt: &Attempt, store: &Store, is_adopted: bool) -> Self {
        let (job, tree) = (&attempt.job, store.state.tree.as_ref());
        Self {
            is_adopted,
            verify_all: attempt.checksum.get() || tree.is_none_or(|tree| tree.settings != settings_hash(job)),
            has_new_filters: tree.is_none_or(|tree| tree.filters != filters_hash(job)),
            allow_rollback: attempt.allows_rollback(store),
            ..Self::default()
        }
    }
}

pub struct Plan<'a> {
    /// The tree to publish.
    pub listing: Listing,
    /// Its description.
    pub tree: Tree,
    /// Faults that need the operator's attention.
    pub problems: Vec<Error>,
    pub warnings: Vec<String>,
    /// Missing and damaged files that another transfer might fix.
    pub repairs: BTreeSet<Key>,
    /// Whether there are repositories, and all of them are held back.
    pub is_frozen: bool,
    store: &'a Store,
    job: &'a AssignedProject,
    inputs: &'a Inputs,
    source: &'a Listing,
    live: &'a Listing,
    origins: [&'a Path; 2],
    now: i64,
    published: Survey,
    /// The paths at which the public part of the source differs from the published tree.
    changed: BTreeSet<Key>,
    /// The held repositories, and whether each has a published version.
    held: BTreeMap<Repository, bool>,
    /// Published files that the source lacks, but a published index still names.
    pinned: BTreeSet<Key>,
}

impl<'a> Plan<'a> {
    pub fn new(
        store: &'a Store,
        trees: &'a Trees,
        job: &'a AssignedProject,
        inputs: &'a Inputs,
        now: i64,
    ) -> Result<Self> {
        let mut plan = Self {
            listing: trees.source.clone(),
            tree: Tree::default(),
            problems: Vec::new(),
            warnings: Vec::new(),
            repairs: BTreeSet::new(),
            is_frozen: false,
            store,
            job,
            inputs,
            source: &trees.source,
            live: &trees.live,
            origins: [&store.source, &store.live],
            now,
            published: Survey::of(&trees.live, store.state.tree.as_ref(), job, now)?,
            changed: BTreeSet::new(),
            held: BTreeMap::new(),
            pinned: BTreeSet::new(),
        };
        plan.remove_private()?;
        plan.keep_unreadable()?;
        plan.changed = plan.listing.differences(plan.live)?;
        let survey = Survey::of(&plan.listing, None, job, now)?;
        if !survey.has_content {
            bail!(EMPTY, "the upstream is empty, or the filters exclude all its files");
        }
        if job.project.apt.is_none() && !inputs.has_new_filters && !inputs.allow_rollback {
            plan.check_age(&survey)?;
        }
        plan.verify(&survey.repositories)?;
        if plan.is_frozen {
            plan.keep_stamps()?;
        }
        Ok(plan)
    }

    fn view<'b>(&'b self, listing: &'b Listing) -> View<'b> {
        View { listing, origins: &self.origins }
    }

    /// Removes unsafe links, special files, locks, and paths that are not world-readable.
    ///
    /// Projects such as Fedora distribute a release that way days before they announce it. It waits in the source tree.
    fn remove_private(&mut self) -> Result {
        for (path, record) in &self.source.changes {
            let Some(record) = record.as_deref() else { continue };
            if path.as_os_str().as_encoded_bytes().starts_with(UPDATE_LOCK.as_bytes()) {
                if self.now - record.modified.0 < UPDATE_LOCK_MAX_AGE_SECS && !self.inputs.is_adopted {
                    bail!(INCONSISTENT, "the upstream is in the middle of an update ({})", path.display());
                }
                self.warnings.push(format!("ignored the stale lock {}", path.display()));
            } else if record.target().is_some_and(|target| !is_safe_link(path, target)) {
                self.warnings
                    .push(format!("skipped the link {}, which could leave the tree", path.display()));
            } else if self.inputs.is_adopted && !is_record_wanted(&self.job.project, path, record.is_dir()) {
                // No transfer has applied the filters yet.
            } else if record.is_public() && (record.is_file() || record.is_dir() || record.target().is_some())
            {
                continue;
            }
            if record.is_dir()
                && !record.is_public()
                && self.listing.contains(path)?
                && self.tree.embargoed.len() < MAX_EMBARGOED
            {
                self.tree.embargoed.extend(path.to_str().map(String::from));
            }
            self.listing.set(path, None)?;
        }
        Ok(())
    }

    /// A file that the source could not read was not deleted.
    fn keep_unreadable(&mut self) -> Result {
        for path in &self.inputs.unreadable {
            let message = format!("the source cannot read {}", path.display());
            let is_withdrawn = self.source.get(path)?.is_some_and(|record| !record.is_public());
            if is_withdrawn || !self.live.contains(path)? {
                self.warnings.push(message);
            } else {
                self.restore_missing(path)?;
                let message = format!("{message}; its published version stays");
                self.problems.push(Error::new(&crate::error::UPSTREAM, message));
            }
        }
        Ok(())
    }

    /// Mirror checkers read the date from a file in the root or a trace file. It must not vouch for held content.
    fn keep_stamps(&mut self) -> Result {
        let stamp = self.job.project.freshness.file.as_deref().map(Path::new);
        for path in self.changed.clone() {
            let is_stamp = parents(&path).next().is_none() || is_trace(&path) || stamp == Some(&path);
            if is_stamp && self.listing.get(&path)?.is_some_and(|record| record.is_file()) {
                self.restore(&path)?;
            }
        }
        Ok(())
    }

    /// Gives a path the state that it has in the published tree.
    pub fn restore(&mut self, path: &Path) -> Result {
        let Some(record) = self.live.get(path)? else {
            return Ok(self.listing.set(path, None)?);
        };
        for directory in parents(path).collect::<Vec<_>>().into_iter().rev() {
            if !self.listing.is_dir(directory)? {
                self.listing.set(directory, self.live.get(directory)?)?;
            }
        }
        // The published file shares its inode with the source, so rsync may have made it private.
        Ok(self.listing.set(path, Some(record.made_public().into()))?)
    }

    /// Restores what the plan lacks of a published file or directory.
    fn restore_missing(&mut self, root: &Path) -> Result {
        let live = self.live;
        for path in [Ok(root.into())].into_iter().chain(live.below(root).map(|row| row.map(|(path, _)| path)))
        {
            let path: Key = path?;
            if !self.listing.contains(&path)? {
                self.restore(&path)?;
            }
        }
        Ok(())
    }

    fn is_superseded(&self, path: &Path) -> bool {
        self.superseded_since(path).is_some()
    }

    fn superseded_since(&self, path: &Path) -> Option<u64> {
        self.store.state.tree.as_ref()?.superseded.get(path.to_str()?).copied()
    }
}
