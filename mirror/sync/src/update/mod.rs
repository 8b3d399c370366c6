//! A sync from one source: decides how much to transfer, and keeps the checkpoint valid.

mod publish;
mod transfer;

use crate::apt::Suites;
use crate::attempt::{Attempt, Source};
use crate::dates::check_order;
use crate::error::{Error, Result, bail};
use crate::manifest::{Key, Listing, Lookup, is_same};
use crate::plan::Inputs;
use crate::quiet::Quiet;
use crate::rsync::{FileChanges, Rsync, Stamps, stamp_date};
use crate::store::{Reach, Store, Tree, remove};
use crate::trees::Trees;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use stead_mirror_fleet::Manifest;

/// All files are compared at least this often, in case the freshness file or the file list misses a change.
const FULL_SYNC_INTERVAL_SECS: u64 = 86_400;

/// A sync that published what it could. It has an error if a repository is broken.
pub type Outcome = Result<Option<Error>>;

pub struct Update<'a> {
    attempt: &'a Attempt,
    source: Source<'a>,
    url: &'a str,
    rsync: Rsync<'a>,
    started: i64,
    /// The manifest that a copy from a sibling must reproduce.
    expected: Option<&'a Manifest>,
    stamps: Stamps,
    suites: Option<Suites>,
    inputs: Inputs,
    reach: Reach,
    /// Whether the sync has published more than stamps.
    has_new_content: bool,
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
            expected: None,
            stamps: Stamps::default(),
            suites: None,
            inputs: Inputs::new(attempt, store, matches!(source, Source::Adopted)),
            reach: Reach::default(),
            has_new_content: false,
        };
        let has_changes = update.check(store);
        store.state.has_whole_seconds |= update.rsync.has_whole_seconds;
        // A requested check of the local files needs no upstream.
        let is_requested = attempt.job.full_sync_request > store.state.completed_request;
        let must_check = is_requested && matches!(source, Source::Upstream);
        if !must_check && !has_changes.clone()? {
            return Ok(None);
        }

        let is_recent = update.is_recent(store);
        // Until this sync succeeds, the checkpoint may not describe the files.
        let checkpoint = store.state.checkpoint.take();
        store.save()?;
        let mut trees = Trees::load(&store.work);
        trees.hashes.cancel = attempt.cancel.clone();
        trees.is_current = checkpoint.is_some() && trees.id == checkpoint;

        let mut changes = update.known_changes(store).filter(|_| trees.is_current);
        let requested =
            changes.as_mut().map(|changes| changes.add_awaited(&store.state.awaited_files, update.started));
        let quiet = update.quiet(store, changes.is_some());
        let may_omit_scan =
            quiet.as_ref().is_some_and(|quiet| quiet.is_listed || quiet.allows_skip(update.started));
        let changes = changes.filter(|_| is_recent && may_omit_scan);
        let is_full = changes.is_none();

        let before = trees.source.clone();
        let checked_bytes = update.downloaded_bytes();
        let transferred = match has_changes {
            Ok(_) => update.transfer(store, &mut trees, changes),
            Err(error) => trees.check_published(store, attempt).and(Err(error)),
        };
        store.state.has_found_update |= update.has_found_update(store, checked_bytes);

        let outcome = transferred.and_then(|()| update.publish(store, &mut trees));
        store.state.has_whole_seconds |= update.rsync.has_whole_seconds;

        // Even after a failure, the hashes are worth keeping.
        let saved = trees.save(store).inspect_err(|error| tracing::warn!(%error, "cannot save the manifest"));
        if outcome.is_ok() {
            let knows_changes = requested.is_some();
            store.state.awaited_files =
                update.awaited_files(requested.unwrap_or_default(), &before, &trees.source)?;
            store.state.quiet = quiet.map(|quiet| update.record_result(quiet, is_full));
            store.state.checkpoint = saved.ok();
            update.finish(store, is_full, knows_changes)?;
        }
        outcome
    }

    fn marker(&self) -> Option<u64> {
        self.suites.as_ref().map_or(self.stamps.marker, Suites::marker)
    }

    fn downloaded_bytes(&self) -> u64 {
        self.attempt.shared.add_progress(&self.attempt.name, 0)
    }

    /// Whether the upstream has a new marker, or began to send a file after the `checked_bytes` of the check.
    ///
    /// A lack of space proves neither, because a disk that is already full stops every transfer at its start.
    fn has_found_update(&self, store: &Store, checked_bytes: u64) -> bool {
        let published = store.state.tree.as_ref().and_then(|tree| tree.marker);
        let has_new_marker = self.marker().zip(published).is_some_and(|(new, old)| new != old);
        matches!(self.source, Source::Upstream) && (has_new_marker || self.downloaded_bytes() > checked_bytes)
    }

    /// The record of the earlier syncs under the source's marker, or a new one.
    fn quiet(&self, store: &Store, knows_changes: bool) -> Option<Quiet> {
        let marker = self.marker()?;
        // An earlier release published its marker without a record, and did not keep the paths of that update.
        let is_new = store.state.tree.as_ref().is_none_or(|tree| tree.marker != Some(marker));

        let known = store.state.quiet.clone().filter(|quiet| quiet.marker == marker);
        let mut quiet = known.unwrap_or_else(|| Quiet::new(marker, is_new, self.started));
        quiet.is_listed &= knows_changes;
        Some(quiet)
    }

    fn record_result(&self, mut quiet: Quiet, is_full: bool) -> Quiet {
        if self.has_new_content || self.rsync.has_changed {
            quiet.record_change(self.attempt.shared.now());
        } else if matches!(self.source, Source::Upstream) && (is_full || quiet.is_listed) {
            quiet.record_unchanged_scan(self.started);
        }
        quiet
    }

    /// The requested files that have not changed. A list also names files that only gained a hard link, so they expire.
    fn awaited_files(
        &self,
        requested: BTreeMap<Key, i64>,
        before: &Listing,
        after: &Listing,
    ) -> Result<BTreeMap<String, i64>> {
        let mut awaited = BTreeMap::new();
        for (path, since) in requested {
            let is_unchanged = is_same(before.get(&path)?.as_deref(), after.get(&path)?.as_deref());
            let is_expired = self.started.abs_diff(since) >= FULL_SYNC_INTERVAL_SECS;
            if is_unchanged && !is_expired && !after.is_dir(&path)? {
                awaited.extend(path.to_str().map(|path| (path.to_owned(), since)));
            }
        }
        Ok(awaited)
    }

    /// Whether the last sync succeeded with these settings, and all files were compared within the last day.
    fn is_recent(&self, store: &Store) -> bool {
        let is_due = self.started.abs_diff(store.state.full_sync_at) >= FULL_SYNC_INTERVAL_SECS;
        let is_known = store.state.checkpoint.is_some() && store.manifest().is_some();
        is_known && !self.inputs.verify_all && !is_due && !self.stamps.has_opened
    }

    /// Asks the source for its version. Returns whether there is anything to transfer.
    fn check(&mut self, store: &Store) -> Result<bool> {
        let (attempt, project, published) =
            (self.attempt, &self.attempt.job.project, store.state.tree.as_ref());
        match self.source {
            Source::Adopted => return Ok(true),
            Source::Upstream => {}
            Source::Sibling(sibling) | Source::Fallback(sibling) => {
                self.expected = Some(attempt.manifest_of(sibling)?);
            }
        }
        let equal = store.manifest().filter(|own| {
            let hash = own.filled_from.as_ref().unwrap_or(&own.hash);
            self.expected.is_some_and(|expected| expected.hash == *hash)
        });
        // Without a freshness marker, every sync compares all files, and so also finds local damage.
        if let Source::Sibling(_) = self.source
            && equal.is_some_and(|own| self.started.abs_diff(own.created_at) < FULL_SYNC_INTERVAL_SECS)
            && published.is_some_and(|tree| tree.marker.is_some() && tree.files_before_deletion.is_none())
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
            let new = self.expected.map_or(new, |expected| expected.content_time);
            let content_time = published.and_then(|tree| tree.content_time);
            let dates = new.zip(match store.manifest() {
                Some(manifest) if manifest.stamp == project.freshness.file => manifest.stamp_date,
                _ => stamp_date(&store.live, project, self.started)?.min(content_time),
            });
            if let Some((new, old)) = dates.filter(|_| !attempt.allows_rollback(store)) {
                check_order("the freshness file", new, old, self.started)?;
            }
            dates.is_some_and(|(new, old)| new > old)
        };
        let restores_copy =
            published.is_none_or(Tree::has_lost_repository) || (store.state.is_damaged && equal.is_some());
        if matches!(self.source, Source::Fallback(_)) && !restores_copy && !is_newer {
            bail!(UPSTREAM, "the sibling has no newer copy");
        }
        let is_unchanged =
            self.marker().is_some() && published.is_some_and(|tree| tree.marker == self.marker());
        let is_quiet = self.quiet(store, false).is_some_and(|quiet| quiet.allows_skip(self.started));
        let is_current = is_unchanged && is_quiet && self.is_recent(store) && self.stamps.changed.is_empty();
        Ok(!is_current || self.expected.is_some())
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

    fn finish(&self, store: &mut Store, is_full: bool, knows_changes: bool) -> Result {
        let is_upstream = matches!(self.source, Source::Upstream);
        let list = self.stamps.file.as_ref().filter(|file| FileChanges::is_file_list(file));
        if is_full {
            // The list may be ahead of its files. Without an earlier list to name those, only another scan finds them.
            let needs_scan = !is_upstream || (list.is_some() && !knows_changes);
            store.state.full_sync_at = if needs_scan { 0 } else { self.attempt.shared.now() };
        }

        // If files vanished during a complete transfer, the next one must be complete too.
        if let Some(list) = list.filter(|_| is_upstream && !(is_full && self.rsync.has_changed)) {
            remove(&store.file_list())?;
            fs::hard_link(self.stamps.directory.join(list), store.file_list())?;
        }
        [&store.partial(), &store.embargoed(), &store.scratch]
            .into_iter()
            .try_for_each(|path| Ok(remove(path)?))
    }
}
