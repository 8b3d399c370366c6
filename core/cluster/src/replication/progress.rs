//! Tracks this node's repair progress.

use super::Replication;
use crate::reports::RepairProgress;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::time::Instant;

/// The current progress, and whether a repair round is requested.
#[derive(Default)]
pub(crate) struct Progress(Mutex<(RepairProgress, Option<Instant>)>, AtomicBool);

impl Progress {
    pub fn now(&self) -> RepairProgress {
        let state = self.0.lock();
        let busy = state.1.map_or(0, |since| since.elapsed().as_millis());
        RepairProgress { busy_ms: u64::try_from(busy).unwrap_or(u64::MAX), ..state.0.clone() }
    }

    /// Adds missing blocks.
    pub fn found(&self, missing: u64) {
        let mut state = self.0.lock();
        if missing > 0 && state.1.is_none() {
            (state.0.fetched, state.0.fetched_bytes) = (0, 0);
            state.1 = Some(Instant::now());
        }
        state.0.missing += missing;
    }

    /// Records the result of a fetch.
    pub fn asked(&self, asked: u64, came: u64, bytes: u64) {
        let mut state = self.0.lock();
        state.0.missing = state.0.missing.saturating_sub(asked);
        state.0.fetched += came;
        state.0.fetched_bytes += bytes;
    }

    /// Marks the replicas as unverified.
    pub fn mark_unverified(&self) {
        self.0.lock().0.in_sync_at = None;
    }

    /// Marks the replicas as unverified until a repair round that starts after this call has finished.
    pub fn request_repair(&self) {
        self.1.store(true, Ordering::Release);
        self.mark_unverified();
    }

    /// Returns and clears the pending repair request.
    pub fn take_repair_request(&self) -> bool {
        self.1.swap(false, Ordering::AcqRel)
    }

    /// Ends a round. `in_sync_at` is the membership that it verified, if it succeeded.
    pub fn ended(&self, in_sync_at: Option<(u64, u64)>) {
        let mut state = self.0.lock();
        state.0.missing = 0;
        state.1 = None;
        if in_sync_at.is_some() && !self.1.load(Ordering::Acquire) {
            state.0.in_sync_at = in_sync_at;
        }
    }

    pub fn record_evictions(&self, blocks: u64) {
        self.0.lock().0.evicted += blocks;
    }
}

impl Replication {
    /// This node's progress, including undelivered hints.
    pub(crate) fn local_progress(&self) -> RepairProgress {
        let install = *self.consensus.machine.install_progress.lock();
        RepairProgress {
            hints_for: self.hints.targets(),
            installing_snapshot: install.is_some(),
            snapshot_lines: install.map_or((0, 0), |install| (install.lines, install.of)),
            ..self.progress.now()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_left_is_estimated_by_what_was_done() {
        let progress = Progress::default();
        progress.found(30);
        progress.asked(10, 9, 900);
        let now = RepairProgress { busy_ms: 4_500, ..progress.now() };
        assert_eq!((now.missing, now.fetched, now.fetched_bytes), (20, 9, 900));
        assert_eq!(now.remaining_seconds(), Some(10));
        progress.ended(Some((1, 7)));
        assert_eq!(progress.now().remaining_seconds(), Some(0));
        assert_eq!(progress.now().in_sync_at, Some((1, 7)));
        progress.mark_unverified();
        progress.ended(None);
        assert_eq!(progress.now().in_sync_at, None, "a round that failed says nothing");
    }
}
