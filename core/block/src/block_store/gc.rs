//! Garbage collection. The block store marks and decides what to delete; the backend sweeps.
//!
//! A writer pins a block from before it stores or looks it up until its reference is visible. GC records released
//! pins from before it reads the roots, and checks pins atomically with each deletion. A block in use is therefore
//! reachable from a root, pinned, or recorded as released.
//!
//! A pinned node protects its descendants. To copy a tree, pin its root and then check that the source still exists.

use super::{BlockStore, InUse, Marks, RequiredCopy, WriteGuard};
use crate::BlockError;
use crate::key::Key;
use std::collections::HashSet;
use std::time::Duration;
use stead_event::Cid;

/// Covers the delay between a peer's [`BlockStore::uploading`] request and its GC run, and rounding of block ages.
const UPLOAD_MARGIN: Duration = Duration::from_secs(300);

/// The options of a GC run.
#[derive(Clone, Debug)]
pub struct CollectOptions {
    /// Blocks stored less than this long ago are kept.
    pub grace: Duration,
    /// Only count.
    pub dry_run: bool,
    /// Nodes that are named but were never stored: a DAG from elsewhere may be kept in part.
    pub absent: HashSet<Cid>,
    /// Packs of which more than this share (in percent) is dead are compacted. A disk that is low on space
    /// uses a lower threshold.
    pub compact_percent: u8,
    /// Zero the deleted blocks in the packs that are not compacted, including those that earlier runs deleted.
    pub wipe: bool,
    /// The released trees were erased, so repair must not fetch their blocks back from a peer that was offline.
    pub released_are_erased: bool,
}

impl Default for CollectOptions {
    fn default() -> Self {
        Self {
            grace: Duration::from_secs(3600),
            dry_run: false,
            absent: HashSet::new(),
            compact_percent: 50,
            wipe: false,
            released_are_erased: false,
        }
    }
}

/// The result of a GC run, or the forecast of a dry run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CollectReport {
    /// Blocks that roots reach.
    pub reachable: u64,
    /// Blocks that nothing reaches but that are too young or pinned.
    pub protected: u64,
    /// Blocks deleted.
    pub deleted: u64,
    /// Their bytes.
    pub deleted_bytes: u64,
    /// Packs removed after what lived in them was copied.
    pub packs_removed: u64,
    /// Bytes that the disk got back, less what the copies take. In a dry run: what compacting would free.
    pub freed_bytes: u64,
    /// The number of unreadable inner nodes. If there are any, nothing is deleted.
    pub unreadable: u64,
}

impl BlockStore {
    /// Deletes unreachable blocks and reclaims their space. Blocking; runs are serialized.
    ///
    /// `roots` is called once, after new writes are protected, and must return every root that is visible by then.
    /// If it yields an error, nothing is deleted.
    pub fn collect<R, I>(&self, roots: R, options: CollectOptions) -> Result<CollectReport, BlockError>
    where
        R: FnOnce() -> I,
        I: IntoIterator<Item = Result<Cid, BlockError>>,
    {
        let roots = || {
            let local = roots().into_iter().map(|root| Ok((root?, RequiredCopy::Local)));
            (local, InUse::default())
        };
        self.reclaim(None, &[], roots, &|_, _| Ok(false), options)
    }

    pub(super) fn sweep(
        &self,
        (mut reachable, unreadable): (Marks, u64),
        released: Option<Marks>,
        started: u64,
        options: CollectOptions,
    ) -> Result<CollectReport, BlockError> {
        self.0.collected.forget(&mut reachable);
        let report = CollectReport { unreadable, ..CollectReport::default() };
        if !options.dry_run && unreadable > 0 {
            return Ok(report);
        }
        if !options.dry_run && released.is_none() {
            self.0.collected.begin(started.saturating_sub(options.grace.as_secs()));
        } else if !options.dry_run && options.released_are_erased {
            self.0.collected.begin(started);
        }
        let mut sweep = Sweep {
            options: &options,
            report,
            store: self,
            started,
            reachable: Some(reachable),
            released,
            failure: None,
        };
        self.0.backend.sweep(&mut sweep)?;
        sweep.failure.map_or(Ok(sweep.report), Err)
    }

    /// Starts protecting new writes ahead of [`Self::collect`]. In a cluster, take the guard before asking peers
    /// about running uploads: an upload that starts after their reply is covered by nothing else.
    pub fn protect_writes(&self) -> WriteGuard {
        self.0.pins.watch()
    }

    /// The grace period that GC on peers needs to spare this node's running uploads, if there are any.
    pub fn uploading(&self) -> Option<Duration> {
        self.0.pins.uploading().map(|age| age + UPLOAD_MARGIN)
    }
}

/// The sweep phase of a GC run. A backend calls [`Self::retains`] once for each block, and [`Self::delete`] for
/// those that are not retained.
pub struct Sweep<'a> {
    /// The options of the run.
    pub options: &'a CollectOptions,
    /// The result so far. The backend adds `freed_bytes` and `packs_removed`.
    pub report: CollectReport,
    store: &'a BlockStore,
    /// Ages are measured at the start of the run.
    started: u64,
    reachable: Option<Marks>,
    /// The blocks that have no grace period.
    released: Option<Marks>,
    /// An error from reading the marks. The affected blocks are retained.
    failure: Option<BlockError>,
}

impl Sweep<'_> {
    /// Whether a block is reachable or within the grace period. If so, it is counted in the report.
    pub fn retains(&mut self, key: &Key, stored_at: u64) -> bool {
        let grace = self.options.grace.as_secs();
        let marked = self.reachable.as_mut().map_or(Ok(true), |marks| marks.retains(key));
        let reachable = marked.unwrap_or_else(|error| {
            self.failure = Some(error);
            true
        });
        let recent = !reachable
            && grace > 0
            && self.started < stored_at.saturating_add(grace)
            && !self.released.as_mut().is_some_and(|released| released.retains(key).unwrap_or(false));
        self.report.reachable += u64::from(reachable);
        self.report.protected += u64::from(recent);
        reachable || recent
    }

    /// Calls `remove` unless the block is pinned or this is a dry run. Returns whether it counts as deleted.
    pub fn delete(
        &mut self,
        key: &Key,
        size: u64,
        remove: impl FnOnce() -> Result<(), BlockError>,
    ) -> Result<bool, BlockError> {
        let shared = &self.store.0;
        let remove = || {
            // Record it first, or repair could fetch the block back from a peer. A released block must remain
            // fetchable, because an offline peer may be about to reference it again, unless it was erased.
            if self.released.is_none() || self.options.released_are_erased {
                shared.collected.note(key);
            }
            remove()
        };
        let deleted = self.options.dry_run || shared.pins.unless_pinned(key, remove).transpose()?.is_some();
        if deleted {
            self.report.deleted += 1;
            self.report.deleted_bytes += size;
        } else {
            self.report.protected += 1;
        }
        Ok(deleted)
    }

    /// Frees the mark set, for example before a long compaction. All further blocks are retained.
    pub fn release_marks(&mut self) {
        (self.reachable, self.released) = (None, None);
    }

    /// Whether this run frees released trees.
    pub(crate) fn is_reclaiming(&self) -> bool {
        self.released.is_some()
    }
}
