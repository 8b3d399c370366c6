//! One disk of a pool. Its operations run on other threads, so that a caller can give up when it stalls.

use super::code::{Code, SLOTS};
use crate::backend::{Backend, Key};
use crate::{BlockError, Directory, DirectoryState, PackStore, Stat};
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use stead_runtime::owner::{Owner, Pending};
use stead_runtime::total_bytes;

/// The kernel starts writing after this many bytes, which keeps each sync short.
const WRITEBACK_BYTES: u64 = 4 << 20;

/// An open disk.
pub struct Disk {
    pub(super) path: PathBuf,
    pub(super) packs: PackStore,
    pub(super) owner: Owner,
    pub(super) is_system: bool,
    failure: OnceLock<String>,
    draining: AtomicBool,
    vacating: AtomicBool,
    /// False for a system disk that has never been given a shard, which saves two lookups for each block.
    may_have_shards: AtomicBool,
    free: AtomicU64,
    written: AtomicU64,
    measured: Mutex<Measured>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Measured {
    pub total: u64,
    /// The free space plus the size of the packs.
    pub capacity: u64,
    pub stat: Stat,
}

/// An operation on a disk.
pub(super) struct Running<T>(Arc<Disk>, Pending<Result<T, BlockError>>);

impl Disk {
    pub(super) fn new(path: &Path, packs: PackStore, owner: Owner, is_system: bool) -> Arc<Self> {
        Arc::new(Self {
            path: path.to_owned(),
            packs,
            owner,
            is_system,
            failure: OnceLock::new(),
            draining: false.into(),
            vacating: false.into(),
            may_have_shards: (!is_system).into(),
            free: 0.into(),
            written: 0.into(),
            measured: Mutex::default(),
        })
    }

    /// Updates the cached sizes, and notices changed packs. Blocks for as long as the disk does.
    pub fn measure(&self) {
        self.packs.check_packs();
        let stat = self.packs.stat();
        self.record_write(0);
        *self.measured.lock() = Measured {
            total: total_bytes(self.packs.own_directory()).unwrap_or(0),
            capacity: self.free() + stat.disk_bytes,
            stat,
        };
    }

    pub(super) fn record_write(&self, bytes: u64) {
        // A disk whose free space is unknown gets no new blocks.
        self.free.store(self.packs.own_space().free().unwrap_or(0), Ordering::Relaxed);
        if self.written.fetch_add(bytes, Ordering::Relaxed) % WRITEBACK_BYTES + bytes >= WRITEBACK_BYTES {
            self.packs.begin_writeback();
        }
    }

    pub(super) fn measured(&self) -> Measured {
        *self.measured.lock()
    }

    pub(super) fn free(&self) -> u64 {
        self.free.load(Ordering::Relaxed)
    }

    /// Excludes the disk from writes until it is opened again. It is still read if no other disk has the data.
    pub fn fail(&self, reason: &dyn std::fmt::Display) {
        if self.failure.set(reason.to_string()).is_ok() {
            tracing::error!(path = %self.path.display(), %reason, "a disk has failed");
        }
    }

    /// The reason given to [`Self::fail`].
    pub fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    /// Whether it has neither failed nor stalled.
    pub fn is_healthy(&self) -> bool {
        self.failure().is_none() && !self.owner.is_stalled()
    }

    /// Whether repair moves its blocks to other disks.
    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::SeqCst)
    }

    /// Starts or cancels a drain. Call [`super::Pool::configure`] afterwards.
    pub fn set_draining(&self, draining: bool) {
        self.draining.store(draining, Ordering::SeqCst);
    }

    /// Whether it takes no new pieces, and repair moves its pieces away. Unlike those of a draining disk, they count as
    /// protection, and each is removed as soon as it has moved.
    pub fn is_vacating(&self) -> bool {
        self.vacating.load(Ordering::SeqCst)
    }

    /// Makes it vacate for as long as it is open. Call [`super::Pool::configure`] afterwards.
    pub fn vacate(&self) {
        self.vacating.store(true, Ordering::SeqCst);
    }

    /// Whether it has no pieces.
    pub fn is_empty(&self) -> bool {
        self.packs.totals().blocks == 0
    }

    pub(super) fn may_have_shards(&self) -> bool {
        self.may_have_shards.load(Ordering::SeqCst)
    }

    /// Enables the lookup of shards if the disk has one, or is about to get some.
    pub(super) fn look_for_shards(&self, expects_shards: bool) {
        // An index that cannot be read may have some.
        let has_shards =
            || !self.packs.list(Some(Key::before(SLOTS[0])), 1).is_ok_and(|keys| keys.is_empty());
        if expects_shards || has_shards() {
            self.may_have_shards.store(true, Ordering::SeqCst);
        }
    }

    /// Whether the record is a shard. A disk can have blocks with the same codecs from before the pool.
    pub(super) fn has_shard(&self, key: &Key) -> Result<bool, BlockError> {
        if !key.is_shard() {
            return Ok(false);
        }
        let record = self.packs.record(key)?;
        Ok(record.is_some_and(|(loc, _)| Code::of_shard(loc.len as usize).is_some()))
    }

    /// Whether it can be written, and its pieces count as protection.
    pub fn is_in_use(&self) -> bool {
        self.is_healthy() && !self.is_draining()
    }

    /// Its state and cached sizes.
    pub fn directory(&self) -> Directory {
        let measured = self.measured();
        Directory {
            path: self.path.clone(),
            state: match (self.is_healthy(), self.is_draining()) {
                (false, _) => DirectoryState::Failed,
                (true, true) => DirectoryState::Draining,
                (true, false) => DirectoryState::InUse,
            },
            packs: measured.stat.packs,
            bytes: measured.stat.disk_bytes,
            free: self.free(),
            total: measured.total,
        }
    }

    pub(super) fn start<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<T, BlockError> + Send + 'static,
    ) -> Running<T> {
        let disk = self.clone();
        Running(self.clone(), self.owner.submit(move || work(&disk)))
    }

    /// Like [`Self::start`], but an I/O error fails the disk.
    pub(super) fn start_write(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> Result<(), BlockError> + Send + 'static,
    ) -> Running<()> {
        self.start(|disk| work(disk).inspect_err(|error| disk.note_write_error(error)))
    }

    pub(super) fn note_write_error(&self, error: &BlockError) {
        match error {
            // The node cannot run without the system disk, so it keeps trying that one.
            BlockError::Io { .. } if !self.is_system => self.fail(error),
            _ => tracing::warn!(path = %self.path.display(), %error, "cannot write to a disk"),
        }
    }
}

impl<T> Running<T> {
    pub fn wait(self) -> Result<T, BlockError> {
        self.1.wait().map_err(|error| BlockError::io(self.0.path.display().to_string(), error))?
    }
}
