//! Verifies each repository that changed, and keeps the published version of a broken one.

use super::Plan;
use crate::dates::check_order;
use crate::error::{Error, INCONSISTENT, Result};
use crate::manifest::{Key, Listing, Lookup, resolve};
use crate::repository::{Fault, Kind, Repository, Verifier, is_wanted};
use std::collections::BTreeSet;
use std::ops::Bound;
use std::path::{Path, PathBuf};

/// The result of following one repository's indexes.
struct Checked {
    /// `Ok(false)` if there is no such repository.
    result: Result<bool>,
    faults: Vec<Fault>,
    /// The paths in [`Plan::changed`] that it needs.
    changed: BTreeSet<Key>,
    /// The directory that contains all its files.
    scope: PathBuf,
    /// The number of its files inside its own directory, and how many of them the plan has.
    local: (u64, u64),
}

/// Changed paths, by the state of the repositories that name them.
#[derive(Default)]
struct Claims {
    healthy: BTreeSet<Key>,
    broken: BTreeSet<Key>,
}

fn within<'a>(paths: &'a BTreeSet<Key>, directory: &'a Path) -> impl Iterator<Item = &'a Key> {
    let from = paths.range::<Path, _>((Bound::Included(directory), Bound::Unbounded));
    from.take_while(move |path| path.starts_with(directory))
}

impl Plan<'_> {
    pub(super) fn verify(&mut self, present: &BTreeSet<Repository>) -> Result {
        let mut claims = Claims::default();
        for (index, error) in &self.inputs.failed_suites {
            let suite = Repository { index: index.clone(), kind: Kind::Apt };
            self.hold(&suite, error.clone())?;
        }
        self.tree.has_indexes = present.iter().any(|repository| repository.kind != Kind::Checksums);
        // A download over HTTP has verified its files already.
        if self.job.project.apt.is_some() {
            return self.withhold(present, claims);
        }
        if let Some(tree) = self.store.state.tree.as_ref().filter(|_| !self.inputs.verify_all) {
            let known = present
                .iter()
                .filter_map(|repository| tree.verified.get_key_value(repository.index.to_str()?));
            self.tree.verified = known.map(|(index, scope)| (index.clone(), scope.clone())).collect();
        }
        let all: BTreeSet<_> = present.union(&self.published.repositories).cloned().collect();
        let (mut edited, mut patched) = (BTreeSet::new(), BTreeSet::new());
        for path in self.changed.iter().filter(|path| !self.is_superseded(path)) {
            if !self.listing.is_dir(path)? {
                edited.insert(path.clone());
            }
        }
        // Keeping a published file can break another repository that shares it, which is then held too.
        loop {
            let before = self.listing.clone();
            self.tree.verified.retain(|_, scope| within(&edited, scope.as_ref()).next().is_none());
            for repository in &all {
                if !self.is_verified(repository) && !self.held.contains_key(repository) {
                    self.decide(repository, &mut claims, &mut patched)?;
                }
            }
            edited = self.listing.differences(&before)?;
            if edited.is_empty() {
                break;
            }
        }
        self.is_frozen =
            !self.problems.is_empty() && !self.tree.held.is_empty() && self.tree.verified.is_empty();
        self.withhold(present, claims)
    }

    fn is_verified(&self, repository: &Repository) -> bool {
        let index = repository.index.to_str();
        index.is_some_and(|index| self.tree.verified.contains_key(index))
    }

    fn decide(
        &mut self,
        repository: &Repository,
        claims: &mut Claims,
        patched: &mut BTreeSet<Repository>,
    ) -> Result {
        let checked = self.check(repository, &self.listing)?;
        for fault in &checked.faults {
            self.repairs.insert(resolve(self.source, &fault.path)?.path.into());
        }
        let error = match (checked.result, checked.faults.as_slice()) {
            (Ok(false), _) if !self.has_lost_index(repository)? => return Ok(()),
            (Ok(false), _) => named(repository, "the index is missing, invalid or not readable"),
            (Err(error), _) => error.context(repository.index.display()),
            (Ok(true), faults) => match (self.check_date(repository), faults) {
                (Err(error), _) => error.context(repository.index.display()),
                (Ok(()), []) => {
                    claims.healthy.extend(checked.changed);
                    let entry = repository.index.to_str().zip(checked.scope.to_str());
                    self.tree.verified.extend(entry.map(|(index, scope)| (index.into(), scope.into())));
                    return Ok(());
                }
                (Ok(()), faults) if patched.insert(repository.clone()) && self.patch(faults)? => {
                    self.problems.push(describe(faults).note("the published copy of the file stays"));
                    return Ok(());
                }
                (Ok(()), faults) => describe(faults),
            },
        };
        if self.inputs.is_adopted {
            self.problems.push(error);
            return Ok(());
        }
        if repository.kind == Kind::Checksums && !self.published.repositories.contains(repository) {
            // Without a published version, the intact images are better than none.
            for fault in &checked.faults {
                claims.broken.insert(resolve(&self.listing, &fault.path)?.path.into());
            }
            self.held.insert(repository.clone(), true);
            self.problems.push(error.note("the file is not published"));
            return Ok(());
        }
        claims.broken.extend(checked.changed);
        self.hold(repository, error)
    }

    fn check(&self, repository: &Repository, listing: &Listing) -> Result<Checked> {
        let (mut changed, mut local) = (BTreeSet::new(), (0, 0));
        let (directory, is_published) = (repository.directory(), std::ptr::eq(listing, self.live));
        let mut scope = directory.to_owned();
        let mut visit = |path: &Path| {
            while !path.starts_with(&scope) && scope.pop() {}
            let difference = self.changed.get(path);
            changed.extend(difference.cloned());
            if is_published && path.starts_with(directory) {
                local.0 += 1;
                // A failed lookup must not make the repository look withdrawn, which would delete it.
                local.1 += u64::from(difference.is_none() || self.listing.contains(path).unwrap_or(true));
            }
        };
        let mut verifier = Verifier {
            view: self.view(listing),
            published: self.live,
            project: &self.job.project,
            checksums: &self.inputs.checksums,
            visit: &mut visit,
            faults: Vec::new(),
        };
        let result = match verifier.run(repository) {
            Err(error) if !error.allows_failover() => return Err(error),
            result => result,
        };
        let faults = verifier.faults;
        Ok(Checked { result, faults, changed, scope, local })
    }

    fn check_date(&self, repository: &Repository) -> Result {
        // Failing here would prevent the sync from replacing a damaged index.
        let published = repository.date(self.view(self.live)).unwrap_or_else(|error| {
            let index = &repository.index;
            tracing::warn!(?index, %error, "cannot read the published index; skipping the rollback check");
            None
        });
        let recorded = self.store.published_date(&repository.index);
        let published = recorded.map(|date| (date, published.and_then(|old| old.1))).or(published);
        let published = published.filter(|_| !self.inputs.allow_rollback);
        match repository.date(self.view(&self.listing))?.zip(published) {
            Some(((new, hash), (old, old_hash))) if hash.is_none() || hash != old_hash => {
                check_order("the index", new, old, self.now)
            }
            _ => Ok(()),
        }
    }

    /// Whether a published repository still has a third of its files. Otherwise it was removed or withdrawn.
    fn has_lost_index(&self, repository: &Repository) -> Result<bool> {
        if repository.kind == Kind::Checksums
            || !self.published.repositories.contains(repository)
            || !is_wanted(&self.job.project, &repository.index)
        {
            return Ok(false);
        }
        let Checked { result, local: (named, present), .. } = self.check(repository, self.live)?;
        Ok(matches!(result, Ok(true)) && present > 0 && present * 3 >= named)
    }

    /// Replaces the faulty files with published ones, if all of those match the index.
    fn patch(&mut self, faults: &[Fault]) -> Result<bool> {
        let mut paths = Vec::new();
        let published = self.view(self.live);
        for fault in faults {
            let found = resolve(self.live, &fault.path)?;
            if !published.matches(&found, &fault.entry, &fault.checksum, &self.inputs.checksums)? {
                return Ok(false);
            }
            paths.extend(found.steps().map(Key::from));
        }
        self.pin(paths).map(|()| true)
    }

    fn pin(&mut self, paths: impl IntoIterator<Item = Key>) -> Result {
        for path in paths {
            self.restore(&path)?;
            self.pinned.insert(path);
        }
        Ok(())
    }

    /// Restores every file that the published version needs.
    fn hold(&mut self, repository: &Repository, error: Error) -> Result {
        let published = self.check(repository, self.live)?;
        let is_published = !matches!(published.result, Ok(false));
        let is_intact = matches!(published.result, Ok(true)) && published.faults.is_empty();
        if is_intact || self.has_lost_copy(repository, is_published) {
            let index = repository.index.to_string_lossy();
            self.tree.held_copies.insert(index.into(), is_intact);
        }
        self.pin(published.changed)?;
        self.held.insert(repository.clone(), is_published);
        self.tree.held.push(repository.index.to_string_lossy().into());
        let outcome = match is_published {
            true => "the repository keeps its last good copy",
            false => "the repository is not published",
        };
        self.problems.push(error.note(outcome));
        Ok(())
    }

    /// Whether damage explains why a repository has no good copy. It may also be new, or have new filters.
    fn has_lost_copy(&self, repository: &Repository, is_published: bool) -> bool {
        let Some(tree) = &self.store.state.tree else {
            return false;
        };
        let index = repository.index.to_string_lossy();
        let was_intact = tree.held_copies.get(&*index).copied();
        // Suites that sync over HTTP are not in `verified`.
        let lacks_index = !is_published && self.store.published_date(&repository.index).is_some();
        let had_copy = was_intact.is_some() || tree.verified.contains_key(&*index) || lacks_index;
        was_intact == Some(false) || (had_copy && self.store.state.is_damaged)
    }

    /// The changed paths within published repositories that no published index names.
    pub(super) fn unreferenced_paths(&self) -> Result<BTreeSet<Key>> {
        let mut inside = BTreeSet::new();
        let mut named = BTreeSet::new();
        for repository in &self.published.repositories {
            let checked = self.check(repository, self.live)?;
            if repository.kind != Kind::Checksums && matches!(checked.result, Ok(true)) {
                inside.extend(within(&self.changed, &checked.scope).cloned());
            }
            named.extend(checked.changed);
        }
        Ok(&inside - &named)
    }

    /// Undoes the other changes that belong only to held repositories.
    fn withhold(&mut self, present: &BTreeSet<Repository>, mut claims: Claims) -> Result {
        if self.held.is_empty() && self.source.changes.values().flatten().all(|record| record.is_public()) {
            return Ok(());
        }
        let owns = |repository: &&Repository| repository.kind != Kind::Checksums;
        let is_healthy = |repository: &&Repository| {
            self.is_verified(repository)
                || (self.job.project.apt.is_some() && !self.held.contains_key(repository))
        };
        let healthy: BTreeSet<_> =
            present.iter().filter(owns).filter(is_healthy).map(Repository::directory).collect();
        for directory in self.held.keys().filter(owns).map(Repository::directory) {
            let is_nested = |path: &Path| {
                let mut inner = path.ancestors().take_while(|inner| *inner != directory);
                self.job.project.apt.is_none() && inner.any(|inner| healthy.contains(inner))
            };
            claims.broken.extend(within(&self.changed, directory).filter(|path| !is_nested(path)).cloned());
        }
        // In reverse order, a directory follows its contents.
        for path in claims.broken.iter().rev().filter(|path| !claims.healthy.contains(*path)) {
            if !self.listing.is_dir(path)? || self.listing.below(path).next().is_none() {
                self.restore(path)?;
            }
        }
        self.keep_working_links()
    }

    /// A link such as `latest` does not move to a place that is held back or private.
    fn keep_working_links(&mut self) -> Result {
        for path in self.changed.clone() {
            if self.listing.get(&path)?.is_none_or(|record| record.target().is_none()) {
                continue;
            }
            let (new, old) = (resolve(self.source, &path)?, resolve(self.live, &path)?);
            let is_dangling = new.record.is_some() && !self.listing.contains(&new.path)?;
            let mut unpublished = self.held.iter().filter(|(_, is_published)| !**is_published);
            let is_incomplete = old.record.is_some()
                && old.path != new.path
                && unpublished.any(|(repository, _)| repository.index.starts_with(&new.path));
            if is_dangling || is_incomplete {
                self.restore(&path)?;
                if old.record.is_some() {
                    old.steps().try_for_each(|step| self.restore_missing(step))?;
                }
            }
        }
        Ok(())
    }
}

fn named(repository: &Repository, message: &str) -> Error {
    Error::new(&INCONSISTENT, message).context(repository.index.display())
}

fn describe(faults: &[Fault]) -> Error {
    let first = faults.first().map_or("", |fault| &fault.message);
    match faults.len() {
        1 => Error::new(&INCONSISTENT, first),
        count => Error::new(&INCONSISTENT, format!("{first} ({count} files are affected)")),
    }
}
