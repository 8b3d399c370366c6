//! The state of Raft and its storage.

use super::Consensus;
use crate::machine::MachineThread;
use crate::options::Status;
use crate::wal::Wal;
use openraft::async_runtime::watch::WatchReceiver;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use stead_log::LogError;
use stead_log::command::INLINE_MAX;
use tokio::time::Instant;

/// Whether the WAL or the state machine is waiting for disk space.
pub(super) fn is_stalled(wal: &Wal, machine: &MachineThread) -> bool {
    wal.metrics.stalled.load(Ordering::SeqCst) || machine.stalled.load(Ordering::SeqCst)
}

impl Consensus {
    pub(crate) fn status(&self) -> Status {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let (purged, last_log) = self.wal.bounds();
        let progress = self.machine.progress.lock();
        Status {
            term: metrics.current_term,
            leader: metrics.current_leader,
            voters: metrics.membership_config.membership().voter_ids().collect(),
            last_log: last_log.map(|id| id.index),
            applied: progress.applied.map(|id| id.index),
            durable: progress.durable.as_ref().map(|(id, _)| id.index),
            purged: purged.map(|id| id.index),
            wal_bytes: self.wal.file_bytes(),
            wal_syncs: self.wal.metrics.syncs.load(Ordering::Relaxed),
            wal_sync_micros: self.wal.metrics.sync_micros.load(Ordering::Relaxed),
            wal_entries: self.wal.metrics.entries.load(Ordering::Relaxed),
            wal_stalled: self.is_stalled(),
        }
    }

    pub(crate) fn lost_wal_file(&self) -> Option<PathBuf> {
        self.wal.lost_file()
    }

    pub(crate) fn is_sole_voter(&self) -> bool {
        self.status().voters.into_iter().eq([self.number])
    }

    /// The highest Raft index in the write-ahead log or a checkpoint.
    pub(crate) fn last_index(&self) -> u64 {
        let status = self.status();
        status.last_log.max(status.durable).unwrap_or(0)
    }

    /// An index that is both committed and on disk, so that neither a crash nor a new leader can remove it.
    pub(crate) fn durable_commit_index(&self) -> u64 {
        let synced = *self.wal.metrics.last_synced.lock();
        let progress = self.machine.progress.lock();
        // Two entries of one term come from one leader's log, so they share the shorter prefix.
        let in_log = synced
            .zip(progress.applied)
            .filter(|((term, _), applied)| *term == crate::types::term(applied))
            .map(|((_, index), applied)| index.min(applied.index));
        in_log.max(progress.durable.as_ref().map(|(id, _)| id.index)).unwrap_or(0)
    }

    pub(crate) fn failed(&self) -> Option<String> {
        if self.is_stopping() {
            return None;
        }
        let state = self.raft.metrics().borrow_watched().running_state.clone();
        state.err().map(|fatal| fatal.to_string())
    }

    pub(crate) fn is_stalled(&self) -> bool {
        is_stalled(&self.wal, &self.machine)
    }

    /// Whether the disk has space for a client write.
    pub(crate) fn has_space(&self) -> bool {
        !self.is_stalled() && self.space.admits(INLINE_MAX as u64)
    }

    /// The error for an append after Raft has stopped.
    pub(crate) fn unavailable(&self) -> LogError {
        let state = self.raft.metrics().borrow_watched().running_state.clone();
        LogError::Unavailable(match state {
            Err(fatal) if !self.is_stopping() => format!("consensus has failed: {fatal}"),
            _ => "this node is stopping".into(),
        })
    }

    /// Whether a leader lease granted before the restart may still be valid.
    pub(crate) fn in_vote_delay(&self) -> bool {
        self.no_vote_until.is_some_and(|until| Instant::now() < until)
    }
}
