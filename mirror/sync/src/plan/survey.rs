//! Finds the repositories and the age of a whole tree.

use super::Plan;
use crate::dates::{check_order, is_future};
use crate::error::Result;
use crate::manifest::{Listing, Lookup, Record};
use crate::repository::Repository;
use crate::store::Tree;
use crate::trace::is_trace;
use std::collections::BTreeSet;
use std::path::Path;
use stead_mirror_fleet::AssignedProject;

/// Directories and files get their times from different clocks.
const TOLERANCE_SECS: i64 = 60;

#[derive(Default)]
pub struct Survey {
    pub repositories: BTreeSet<Repository>,
    /// Whether there is a file besides the freshness file.
    pub has_content: bool,
    /// The number of files and links.
    pub files: u64,
    newest_file: i64,
    newest_directory: i64,
}

impl Survey {
    /// The files that `tree` only retains have no effect on the age, because no manifest covers their times.
    pub fn of(listing: &Listing, tree: Option<&Tree>, job: &AssignedProject, now: i64) -> Result<Self> {
        let (mut survey, stamp) = (Self::default(), job.project.freshness.file.as_deref().map(Path::new));
        for row in listing.iter() {
            let (path, record) = row?;
            if is_trace(&path) {
                continue;
            }
            let time = Some(record.modified.0).filter(|time| !is_future(*time, now)).unwrap_or(0);
            if record.is_dir() {
                survey.newest_directory = survey.newest_directory.max(time);
                continue;
            }
            survey.files += 1;
            survey.repositories.extend(Repository::detect(&path));
            if record.is_file() {
                survey.has_content = survey.has_content || stamp != Some(&path);
                if time > survey.newest_file && !tree.is_some_and(|tree| tree.retains(&path)) {
                    survey.newest_file = time;
                }
            }
        }
        Ok(survey)
    }
}

impl Plan<'_> {
    /// Rejects a source that is an earlier state of the published tree, such as a mirror that lags behind.
    ///
    /// Its newest file is older. That also happens when the upstream deletes its newest file, but then a directory
    /// is newer, and no file is replaced by an earlier version.
    pub(super) fn check_age(&self, source: &Survey) -> Result {
        let (new, old) = (source.newest_file, self.published.newest_file);
        if new >= old {
            return Ok(());
        }
        let root = Record::read(&self.store.source)?.map_or(0, |root| root.modified.0);
        let mut is_older = source.newest_directory.max(root) < old - TOLERANCE_SECS;
        for path in self.changed.iter().filter(|path| !is_trace(path)) {
            if let Some((new, old)) = self.listing.get(path)?.zip(self.live.get(path)?) {
                // Repositories have dates of their own, and are held back one by one.
                let is_loose =
                    || !source.repositories.iter().any(|repository| path.starts_with(repository.directory()));
                is_older |= new.is_file()
                    && old.is_file()
                    && new.sha256 != old.sha256
                    && new.modified < old.modified
                    && !is_future(old.modified.0, self.now)
                    && is_loose();
            }
        }
        match is_older {
            true => check_order("the upstream's newest file", new, old, self.now),
            false => Ok(()),
        }
    }
}
