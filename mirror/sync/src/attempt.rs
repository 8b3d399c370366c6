//! One sync: check freshness, transfer, verify and publish, with failover between sources.
//!
//! An attempt is blocking code on its own thread. It can be cancelled only while it waits for the network.

use crate::apt::Suites;
use crate::error::{Error, NO_SPACE, Result, TIMEOUT, UPSTREAM, bail};
use crate::inventory::Inventory;
use crate::store::{Store, Tree, remove};
use crate::supervisor::Shared;
use crate::verify::{HashCache, Verifier, invalidate, sha256};
use crate::{embargo, rsync};
use std::cell::Cell;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use stead_mirror_fleet::{AssignedProject, Sibling, Size};
use stead_runtime::{free_bytes, total_bytes};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;
use xxhash_rust::xxh3::xxh3_64;

/// All files are compared at least this often, in case the freshness file has stopped changing.
const FULL_SYNC_INTERVAL_SECS: u64 = 86_400;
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

#[derive(Clone, Copy, PartialEq)]
enum Source {
    Upstream,
    /// Counts only if it has newer content. Otherwise stale siblings would confirm each other forever.
    Sibling,
}

pub struct Attempt {
    pub shared: Arc<Shared>,
    pub name: String,
    pub job: AssignedProject,
    pub cancel: CancellationToken,
    pub deadline: Instant,
    pub runtime: Handle,
    /// Whether to compare content, instead of trusting sizes, times and cached hashes.
    pub checksum: Cell<bool>,
}

impl Attempt {
    pub fn run(&self, store: &mut Store) -> Result {
        let result = self.try_sources(store);
        if result.as_ref().is_err_and(|error| error.is(&NO_SPACE)) {
            store.discard_stage()?;
            self.shared.reclaim.notify_waiters();
        }
        result
    }

    /// Returns the first upstream's error if all sources fail.
    fn try_sources(&self, store: &mut Store) -> Result {
        store.state.pending_deletion = None;
        store.recover()?;
        let completed = store.state.completed_request;
        // Damage in a few samples suggests more in the other files.
        let checksum = has_damaged_sample(store) || self.job.checksum_request > completed;
        self.checksum.set(checksum);
        if checksum || self.job.full_sync_request > completed {
            // After a sync that changed nothing, the stage still links to files that an operator has since deleted.
            if store.state.full_sync_at != 0 {
                store.discard_stage()?;
            }
            store.state.full_sync_at = 0;
        }
        self.prefill(store);
        let upstreams = self
            .job
            .project
            .upstreams
            .iter()
            .map(|url| (url, Source::Upstream));
        let siblings = self.siblings().filter_map(|sibling| match self.job.project.apt {
            Some(_) => Some(&sibling.http),
            None => sibling.rsync.as_ref(),
        });
        let mut first_error: Option<Error> = None;
        for (url, source) in upstreams.chain(siblings.map(|url| (url, Source::Sibling))) {
            let is_unreachable = |error: &Error| error.is(&UPSTREAM) || error.is(&TIMEOUT);
            if source == Source::Sibling && !first_error.as_ref().is_some_and(is_unreachable) {
                break;
            }
            match self.sync_from(store, url.trim_end_matches('/'), source) {
                Err(error) if error.allows_failover() => {
                    tracing::debug!(project = self.name, url, %error, "source failed");
                    first_error.get_or_insert(error.context(url));
                }
                result => return result,
            }
        }
        Err(first_error.unwrap_or_else(|| Error::new(&UPSTREAM, "the project has no upstream")))
    }

    /// Copies a newly assigned rsync project from a sibling, so that the upstream sends only the difference.
    fn prefill(&self, store: &Store) {
        let is_assigned = |tree: &Tree| tree.selection.contains(&self.job.selection);
        if self.job.project.apt.is_some() || store.state.tree.as_ref().is_some_and(is_assigned) {
            return;
        }
        for url in self.siblings().filter_map(|sibling| sibling.rsync.as_ref()) {
            self.shared.reset_progress(&self.name);
            match rsync::transfer(self, store, url) {
                Ok(()) => return,
                Err(error) => tracing::warn!(url, %error, "cannot fill from the sibling"),
            }
        }
    }

    fn sync_from(&self, store: &mut Store, url: &str, source: Source) -> Result {
        remove(&store.scratch)?;
        fs::create_dir(&store.scratch)?;
        self.shared.reset_progress(&self.name);
        let project = &self.job.project;
        let suites = project
            .apt
            .as_ref()
            .map(|apt| Suites::fetch(self, store, apt, url))
            .transpose()?;
        let published = store.state.tree.as_ref();
        let (marker, is_newer) = match &suites {
            Some(suites) => (
                Some(suites.marker),
                published.is_none_or(|tree| tree.marker != Some(suites.marker)),
            ),
            None => self.check_marker(store, url)?,
        };
        if source == Source::Sibling && store.live.exists() && !is_newer {
            bail!(UPSTREAM, "the sibling has no newer copy");
        }
        let settings = settings_hash(&self.job);
        if marker.is_some()
            && published.is_some_and(|tree| (tree.marker, tree.settings) == (marker, settings))
            && self.shared.now().abs_diff(store.state.full_sync_at) < FULL_SYNC_INTERVAL_SECS
        {
            return Ok(());
        }
        // If this transfer fails, an unchanged marker must not hide the failure.
        store.state.full_sync_at = 0;
        let mut inventory = self.stage(store, url, suites)?;
        (inventory.tree.marker, inventory.tree.settings) = (marker, settings);
        self.publish(store, inventory)?;
        store.state.full_sync_at = self.shared.now();
        Ok(remove(&store.work.join("partial"))?)
    }

    /// Returns the hash of the source's freshness file, and whether it is newer than the published one.
    fn check_marker(&self, store: &Store, url: &str) -> Result<(Option<u64>, bool)> {
        let (Some(file), Some(name)) = (
            rsync::fetch_marker(self, store, url)?,
            &self.job.project.freshness.file,
        ) else {
            return Ok((None, false));
        };
        let modified = |path: &Path| path.metadata().and_then(|metadata| metadata.modified()).ok();
        // Some upstreams only touch the file.
        let marker = xxh3_64(format!("{:?}", (sha256(&file)?, modified(&file))).as_bytes());
        let published = modified(&store.live.join(name));
        Ok((Some(marker), published.is_some() && modified(&file) > published))
    }

    /// Builds and verifies the stage.
    fn stage(&self, store: &Store, url: &str, suites: Option<Suites>) -> Result<Inventory> {
        let mut cache = match self.checksum.get() {
            true => HashCache::default(),
            false => HashCache::load(store),
        };
        let result = match suites {
            Some(suites) => suites.transfer(self, store, url, &mut cache).and_then(|()| {
                let mut inventory = Inventory::scan(store, &self.job)?;
                inventory.tree.revision += &format!("-{:016x}", suites.marker);
                Ok(inventory)
            }),
            None => rsync::transfer(self, store, url).and_then(|()| {
                embargo::withhold(store)?;
                let inventory = Inventory::scan(store, &self.job)?;
                Verifier::new(store, &self.job.project, &mut cache, self.shared.now())
                    .run(&inventory.indexes)?;
                Ok(inventory)
            }),
        };
        // After a power cut, the cache must not vouch for data that never reached the disk.
        let saved = store.flush().and_then(|()| cache.save(store, result.is_ok()));
        let inventory = result?;
        saved?;
        Ok(inventory)
    }

    fn publish(&self, store: &mut Store, mut inventory: Inventory) -> Result {
        if let Some(tree) = &mut store.state.tree
            && tree.revision == inventory.tree.revision
            && !inventory.has_new_data
        {
            *tree = Tree {
                generation: tree.generation,
                superseded: std::mem::take(&mut tree.superseded),
                ..inventory.tree
            };
            return Ok(());
        }
        if let Some(deletion) = inventory.compare(store, &self.job)? {
            let (files, total) = (deletion.files, deletion.total_files);
            store.state.pending_deletion.get_or_insert(deletion);
            bail!(
                MASS_DELETION,
                "the sync would delete {files} of {total} files and needs confirmation"
            );
        }
        self.shared.reserve(&self.name, inventory.tree.bytes)?;
        inventory.retain_superseded(store)?;
        Ok(store.publish(inventory.tree)?)
    }

    pub fn siblings(&self) -> impl Iterator<Item = &Sibling> {
        self.job.siblings.iter().take(MAX_SIBLINGS)
    }

    /// Counts a downloaded file. Fails as soon as the downloads alone exceed the disk budget.
    pub fn admit(&self, bytes: u64) -> Result {
        self.shared
            .reserve(&self.name, self.shared.add_progress(&self.name, bytes))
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
                bail!(
                    NO_SPACE,
                    "the disk is full: {free} is free, and the reserve is {reserve}"
                );
            }
            sleep(SPACE_CHECK_INTERVAL).await;
        }
    }
}

/// Hashes the samples, and marks damaged ones for replacement.
fn has_damaged_sample(store: &Store) -> bool {
    let mut damaged = false;
    for sample in store.state.tree.iter().flat_map(|tree| &tree.samples) {
        let file = store.live.join(&sample.path);
        if !sha256(&file).is_ok_and(|digest| hex::encode(digest) == sample.sha256) {
            tracing::warn!(?file, "found a damaged file; comparing the content of all files");
            invalidate(&file);
            damaged = true;
        }
    }
    damaged
}
