//! Group commit of packs, and background writes of the index.

use super::Inner;
use crate::BlockError;
use crate::index::Covered;
use crate::pack::Pack;
use parking_lot::{Condvar, Mutex};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use stead_runtime::TaskKind;

/// The index is written once this many changes are pending.
const FLUSH_CHANGES: usize = 64 * 1024;
/// The index is also written after this many appended bytes, which bounds the scan after a crash.
const FLUSH_BYTES: u64 = 256 * 1024 * 1024;
/// The disk space that an index commit may need besides its changes.
pub(super) const FLUSH_MARGIN_BYTES: u64 = 4 * 1024 * 1024;
/// Size of an index page. A commit rewrites at most one per change.
const PAGE_BYTES: u64 = 4096;
/// Upper bound on the index size per block: 50 bytes, in pages that are at least a third full.
const ENTRY_BYTES: u64 = 192;
/// Smallest batch of index changes that is worth a commit.
const MIN_CHANGES: usize = 256;
/// At this many pending changes, appending waits for the index.
const WAIT_CHANGES: usize = 4 * FLUSH_CHANGES;

#[derive(Default)]
pub(crate) struct Syncer {
    rounds: Mutex<Rounds>,
    wake: Condvar,
}

#[derive(Default)]
struct Rounds {
    begun: u64,
    done: u64,
    running: bool,
    /// After a failed sync, the kernel may have dropped the unwritten data. Only a restart, which rescans the packs,
    /// shows what is durable.
    failed: bool,
}

impl Syncer {
    fn failure() -> BlockError {
        let why = "an earlier fsync failed; restart the node to recover from disk";
        BlockError::io("syncing packs", io::Error::other(why))
    }

    /// Fails if an earlier sync has failed.
    pub fn check(&self) -> Result<(), BlockError> {
        if self.rounds.lock().failed { Err(Self::failure()) } else { Ok(()) }
    }

    /// Returns when a round of `work` that began after this call has ended.
    fn run(&self, work: impl Fn() -> Result<(), BlockError>) -> Result<(), BlockError> {
        let mut rounds = self.rounds.lock();
        let ticket = rounds.begun + 1;
        loop {
            if rounds.failed {
                return Err(Self::failure());
            }
            if rounds.done >= ticket {
                return Ok(());
            }
            if rounds.running {
                self.wake.wait(&mut rounds);
                continue;
            }
            rounds.running = true;
            rounds.begun += 1;
            let round = rounds.begun;
            drop(rounds);
            let result = work();
            rounds = self.rounds.lock();
            rounds.running = false;
            match result {
                Ok(()) => rounds.done = round,
                Err(_) => rounds.failed = true,
            }
            self.wake.notify_all();
            result?;
        }
    }
}

impl Inner {
    /// Makes all that was appended or marked dead before this call durable.
    pub(super) fn sync(&self) -> Result<(), BlockError> {
        if self.options.read_only {
            return Ok(());
        }
        self.syncer.run(|| {
            let packs: Vec<Arc<Pack>> = self.packs.read().values().cloned().collect();
            packs.iter().try_for_each(|pack| pack.sync())
        })
    }

    /// Calls `act` with the end of each pack, while appends are blocked.
    fn covering<T>(&self, act: impl FnOnce(BTreeMap<u32, Covered>) -> T) -> Result<T, BlockError> {
        let lanes: Vec<_> = self.lanes.iter().map(|lane| lane.lock()).collect();
        let packs = self.packs.read();
        let mut covered = BTreeMap::new();
        for (number, pack) in packs.iter() {
            covered.insert(*number, Covered { pack: pack.len()?, dead: pack.dead_len()? });
        }
        drop(packs);
        for (active, end) in lanes.iter().filter_map(|lane| lane.active.as_ref()) {
            if let Some(covered) = covered.get_mut(&active.number()) {
                covered.pack = *end;
            }
        }
        Ok(act(covered))
    }

    /// The current end of each pack.
    pub(super) fn covered(&self) -> Result<BTreeMap<u32, Covered>, BlockError> {
        self.covering(|covered| covered)
    }

    /// Upper bound on the disk space for the next index commit. It rewrites at most the whole index.
    fn commit_bytes(&self) -> u64 {
        let pending = self.index.pending() as u64;
        (pending * PAGE_BYTES).min((self.index.totals().blocks + pending) * ENTRY_BYTES)
    }

    /// Number of index changes that can be committed within an eighth of the free space.
    pub(super) fn index_batch(&self) -> usize {
        let pages = self.index_space.free().unwrap_or(u64::MAX) / 8 / PAGE_BYTES;
        pages.clamp(MIN_CHANGES as u64, FLUSH_CHANGES as u64) as usize
    }

    /// Whether to commit the index. Batches shrink as the disk fills, so that GC can still commit the last one.
    pub(super) fn flush_due(&self) -> bool {
        let pending = self.index.pending();
        pending >= MIN_CHANGES && pending >= self.index_batch()
    }

    /// Syncs the packs, and commits all pending index changes.
    pub(super) fn flush(&self) -> Result<(), BlockError> {
        let _one = self.flushing.lock();
        if self.index.take_damaged() || self.index.is_rebuilding() {
            self.rebuild_running()?;
        }
        // redb is of no use any more after it met a full disk; so it is not let near one.
        if !self.options.read_only && !self.index_space.has(self.commit_bytes() + FLUSH_MARGIN_BYTES) {
            return Err(BlockError::Full);
        }
        self.unindexed.store(0, Ordering::Relaxed);
        let frozen = self.covering(|mut covered| {
            // Keep a truncated pack's old length. Otherwise the next start would append over its lost records.
            for (number, end) in &mut covered {
                end.pack = end.pack.max(self.pack(*number).map_or(0, |pack| pack.expected_len()));
            }
            self.index.freeze(covered)
        })?;
        // The index must never list a record that is not durable.
        let synced = self.sync();
        match frozen {
            Some(frozen) if synced.is_ok() => self.index.write(frozen),
            Some(frozen) => {
                self.index.unfreeze(frozen.changes);
                synced
            }
            None => synced,
        }
    }

    /// Starts a background index write if one is due, and waits if too many changes are pending.
    pub(super) fn request_flush(self: &Arc<Self>) {
        let pending = self.index.pending();
        if pending >= WAIT_CHANGES {
            self.report(self.flush());
        } else if self.index.wants_rebuild()
            || self.index.is_rebuilding()
            || self.flush_due()
            || self.unindexed.load(Ordering::Relaxed) >= FLUSH_BYTES
        {
            self.flush_behind();
        }
    }

    /// Begins to rebuild a damaged index in the background.
    pub(super) fn request_rebuild(self: &Arc<Self>) {
        if self.index.wants_rebuild() {
            self.flush_behind();
        }
    }

    fn flush_behind(self: &Arc<Self>) {
        if self.flush_requested.swap(true, Ordering::AcqRel) {
            return;
        }
        let inner = self.clone();
        let started = self.options.tasks.thread(TaskKind::Background, "block index", move || {
            inner.report(inner.flush());
            inner.flush_requested.store(false, Ordering::Release);
        });
        if let Err(e) = started {
            self.flush_requested.store(false, Ordering::Release);
            tracing::warn!(error = %e, "cannot start a thread to write the block index; will retry");
        }
    }

    fn report(&self, result: Result<(), BlockError>) {
        if let Err(e) = result {
            tracing::warn!(error = %e, "cannot write the block index; will retry");
        }
    }
}
