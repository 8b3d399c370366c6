//! One sync, with failover between sources and limits on time and space.
//!
//! An attempt is blocking code on its own thread. It can be cancelled while it waits for the network or hashes files.

use crate::error::{Error, NO_SPACE, Result, TIMEOUT, UPSTREAM, bail};
use crate::manifest::sha256;
use crate::store::{Store, Tree, adopted, remove};
use crate::supervisor::Shared;
use crate::trees::invalidate;
use crate::update::{Outcome, Update};
use std::cell::Cell;
use std::fs;
use std::sync::Arc;
use std::time::Duration;
use stead_mirror_fleet::options::ProjectOptions;
use stead_mirror_fleet::{AssignedProject, Sibling, Size};
use stead_mirror_fleet::{Manifest, Repair, Verdict};
use stead_runtime::{free_bytes, total_bytes};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;
use xxhash_rust::xxh3::xxh3_64;

const MAX_SIBLINGS: usize = 3;
const MAX_RESERVE_BYTES: u64 = 1 << 30;
const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Hashes the settings that determine a tree's contents and description.
pub fn settings_hash(job: &AssignedProject) -> u64 {
    let project = &job.project;
    let subtrees: Vec<_> = project.subtrees.keys().collect();
    let filters = (&project.include, &project.exclude, &job.selection, subtrees);
    let settings = (&project.upstreams, &project.apt, &project.freshness.file, filters);
    xxh3_64(&serde_json::to_vec(&settings).unwrap_or_default())
}

/// Hashes the settings that select the files.
pub fn filters_hash(job: &AssignedProject) -> u64 {
    let filters = (&job.project.include, &job.project.exclude, &job.selection);
    xxh3_64(&serde_json::to_vec(&filters).unwrap_or_default())
}

#[derive(Clone, Copy)]
pub enum Source<'a> {
    Upstream,
    /// A sibling that has just synced, according to the cluster.
    Sibling(&'a Sibling),
    /// Counts only if it has newer content. Otherwise stale siblings would confirm each other forever.
    Fallback(&'a Sibling),
    /// The files are already in the source tree.
    Adopted,
}

#[derive(Clone)]
pub struct Attempt {
    pub shared: Arc<Shared>,
    pub name: String,
    pub job: AssignedProject,
    pub options: ProjectOptions,
    pub cancel: CancellationToken,
    pub deadline: Instant,
    pub runtime: Handle,
    /// Whether to read every published file, instead of trusting the manifest.
    pub checksum: Cell<bool>,
    pub verdict: Verdict,
    /// The number of earlier attempts at the verdict's repair.
    pub repairs: u32,
}

impl Attempt {
    /// Syncs from the sibling, or else from the upstreams.
    pub fn run(&self, store: &mut Store, sibling: Option<&Sibling>) -> Outcome {
        store.state.pending_deletion = None;
        store.state.has_found_update = false;
        store.recover()?;
        if store.live.exists() {
            // An adoption finished after the first publication.
            remove(&adopted(&self.shared.root, &self.name))?;
        }
        // Damage in a few samples suggests more in the other files.
        store.state.is_damaged |= has_damaged_sample(store);
        let is_suspect = store.state.is_damaged || self.verdict.repair == Some(Repair::Files);
        self.checksum.set(is_suspect || self.compares_content(store));
        if self.job.full_sync_request > store.state.completed_request || self.verdict.repair.is_some() {
            store.state.full_sync_at = 0;
        }
        let sync =
            |store: &mut Store| match sibling.and_then(|sibling| Some((sibling, self.url_of(sibling)?))) {
                Some((sibling, url)) => Update::run(self, store, url, Source::Sibling(sibling)),
                None => self.try_upstreams(store),
            };
        let mut outcome = sync(store);
        if outcome.as_ref().is_err_and(Error::is_disk_full) && self.reclaim_space(store)? {
            outcome = sync(store);
        }
        if outcome.as_ref().is_err_and(|error| error.is(&NO_SPACE)) {
            store.discard_downloads()?;
        }
        self.restore_lost_repositories(store);
        outcome
    }

    /// Copies a recorded manifest from a sibling, which may still have the good copy of a held repository.
    fn restore_lost_repositories(&self, store: &mut Store) {
        for sibling in self.siblings() {
            let has_loss = store.state.tree.as_ref().is_some_and(Tree::has_lost_repository);
            if has_loss
                && let Some(url) = self.url_of(sibling)
                && let Err(error) = Update::run(self, store, url, Source::Fallback(sibling))
            {
                tracing::warn!(project = self.name, url, %error, "cannot restore a repository from the sibling");
            }
        }
    }

    /// Publishes the tree that `stead mirror adopt` has linked.
    pub fn adopt(&self, store: &mut Store) -> Outcome {
        store.recover()?;
        store.discard_downloads()?;
        fs::rename(adopted(&self.shared.root, &self.name), &store.source)?;
        Update::run(self, store, "", Source::Adopted)
    }

    /// Whether to compare the content of every file with the upstream.
    pub fn compares_content(&self, store: &Store) -> bool {
        // If a full sync did not help, a wrong file has the right size and time. One comparison finds it.
        let is_second_repair = self.verdict.repair.is_some() && self.repairs == 1;
        is_second_repair || self.job.checksum_request > store.state.completed_request
    }

    /// After a loss of the state, the only dates are those on disk. Wrong ones would lock out the upstream.
    pub fn allows_rollback(&self, store: &Store) -> bool {
        self.options.allow_rollback || store.state.tree.is_none()
    }

    /// The manifest that a copy from a sibling must reproduce.
    pub fn manifest_of(&self, sibling: &Sibling) -> Result<&Manifest> {
        match self.verdict.siblings.get(&sibling.name) {
            Some(manifest) if manifest.selection.contains(&self.job.selection) => Ok(manifest),
            _ => bail!(UPSTREAM, "the cluster has no manifest for {}", sibling.name),
        }
    }

    /// Deletes everything that this node keeps only as a courtesy. Returns whether that freed any space.
    fn reclaim_space(&self, store: &mut Store) -> Result<bool> {
        let before = free_bytes(&self.shared.root)?;
        tracing::warn!(
            project = self.name,
            "the disk is full; deleting replaced files and unassigned projects"
        );
        self.runtime.block_on(self.shared.reclaim_space());
        store.discard_unfinished()?;
        if let Err(error) = store.expire(store.generation()) {
            tracing::warn!(project = self.name, %error, "cannot delete old files");
        }
        Ok(free_bytes(&self.shared.root)? > before)
    }

    fn url_of<'a>(&self, sibling: &'a Sibling) -> Option<&'a str> {
        match self.job.project.apt {
            Some(_) => Some(&sibling.http),
            None => sibling.rsync.as_deref(),
        }
    }

    /// Returns the first upstream's error if all sources fail.
    fn try_upstreams(&self, store: &mut Store) -> Outcome {
        let upstreams = self.job.project.upstreams.iter().map(|url| (url.as_str(), Source::Upstream));
        let siblings =
            self.siblings().filter_map(|sibling| Some((self.url_of(sibling)?, Source::Fallback(sibling))));
        let mut first_error: Option<Error> = None;
        for (url, source) in upstreams.chain(siblings) {
            let is_unreachable = |error: &Error| error.is(&UPSTREAM) || error.is(&TIMEOUT);
            if matches!(source, Source::Fallback(_)) && !first_error.as_ref().is_some_and(is_unreachable) {
                break;
            }
            match Update::run(self, store, url.trim_end_matches('/'), source) {
                Err(error) if error.allows_failover() => {
                    tracing::info!(project = self.name, url, %error, "source failed");
                    first_error.get_or_insert(error.context(url));
                }
                outcome => return outcome,
            }
        }
        Err(first_error.unwrap_or_else(|| Error::new(&UPSTREAM, "the project has no upstream")))
    }

    pub fn siblings(&self) -> impl Iterator<Item = &Sibling> {
        let is_recorded = |sibling: &&Sibling| self.manifest_of(sibling).is_ok();
        self.job.siblings.iter().filter(is_recorded).take(MAX_SIBLINGS)
    }

    /// Counts a downloaded file. Fails as soon as the downloads alone exceed the disk budget.
    pub fn admit(&self, bytes: u64) -> Result {
        self.shared.reserve(&self.name, self.shared.add_progress(&self.name, bytes))
    }

    /// Runs a transfer until it ends, the attempt is cancelled or overdue, or the disk is nearly full.
    pub fn wait<T>(&self, transfer: impl Future<Output = Result<T>>) -> Result<T> {
        self.runtime.block_on(async {
            tokio::select! {
                biased;
                () = self.cancel.cancelled() => bail!(LOCAL, "the sync was cancelled"),
                () = sleep_until(self.deadline) => {
                    bail!(TIMEOUT, "the sync timed out after {} in total", self.job.project.max_duration)
                }
                Err(error) = self.watch_space() => Err(error),
                result = transfer => result,
            }
        })
    }

    /// Fails when free space shrinks below the reserve, which the rest of the node needs.
    async fn watch_space(&self) -> Result {
        let reserve = (total_bytes(&self.shared.root)? / 100).min(MAX_RESERVE_BYTES);
        loop {
            let free = free_bytes(&self.shared.root)?;
            if free < reserve {
                let (free, reserve) = (Size(free).rounded(), Size(reserve).rounded());
                return Err(Error::disk_full(format_args!("{free} is free, and the reserve is {reserve}")));
            }
            sleep(SPACE_CHECK_INTERVAL).await;
        }
    }
}

/// Hashes the samples and the dated indexes.
fn has_damaged_sample(store: &Store) -> bool {
    let samples = store.state.tree.iter().flat_map(|tree| &tree.samples);
    let samples = samples.map(|sample| (store.live.join(&sample.path), &sample.sha256));
    let indexes = store.manifest().into_iter().flat_map(|own| &own.indexes);
    let mut damaged = false;
    for (file, hash) in samples.chain(indexes.map(|(path, (_, hash))| (store.live.join(path), hash))) {
        if !sha256(&file).is_ok_and(|digest| hex::encode(digest) == *hash) {
            tracing::warn!(?file, "found a damaged file; comparing the content of all files");
            invalidate(&file);
            damaged = true;
        }
    }
    damaged
}
