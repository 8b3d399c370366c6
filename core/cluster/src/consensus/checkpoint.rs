//! Checkpoints, and purging the WAL behind them.

use super::Consensus;
use crate::mesh::{Reply, Request};
use crate::options::ClusterOptions;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use stead_event::NodeId;
use stead_log::MachineError;
use stead_placement::votes::quorum;

const PROGRESS_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum WAL size to retain for a member that is installing a snapshot, or that needs a witness's entries.
const HELD_BYTES: u64 = 1024 * 1024 * 1024;
/// Free space that a witness needs to retain its WAL. It is small, because a purge loses a replica.
const WITNESS_HEADROOM: u64 = 16 * 1024 * 1024;
/// How often a checkpoint is tried while the disk is full.
const FULL_TICK: Duration = Duration::from_secs(3);
/// Poll interval for the WAL size.
const POLICY_TICK: Duration = Duration::from_secs(1);

/// A checkpoint writes about this much by itself, so one that covers less WAL is not worth its disk wear.
const SMALL_BYTES: u64 = 256 << 10;
/// After this many small checkpoints in a row, the next small one waits for [`SMALL_DELAY`] intervals.
const SMALL_IN_A_ROW: u32 = 3;
const SMALL_DELAY: u32 = 30;

/// The delays between them double, and add up to five seconds.
const ERASE_ATTEMPTS: u32 = 9;

#[derive(Default)]
pub(super) struct Checkpoints {
    /// Serializes checkpoints.
    running: tokio::sync::Mutex<()>,
    /// WAL bytes written at the last checkpoint.
    written: AtomicU64,
    /// A snapshot install delayed the last purge, so another checkpoint is due even without writes.
    purge_pending: AtomicBool,
}

/// Spaces out checkpoints while writes only trickle in.
#[derive(Default)]
struct Pacing {
    small_in_a_row: u32,
}

impl Pacing {
    /// The time between the last checkpoint and one that covers `bytes` of WAL.
    fn interval(&self, usual: Duration, bytes: u64) -> Duration {
        match bytes < SMALL_BYTES && self.small_in_a_row >= SMALL_IN_A_ROW {
            true => usual.saturating_mul(SMALL_DELAY),
            false => usual,
        }
    }

    /// A checkpoint that `was_delayed` counts as small, because the writes that filled it were slow.
    fn record(&mut self, bytes: u64, was_delayed: bool) {
        self.small_in_a_row = match bytes < SMALL_BYTES || was_delayed {
            true => self.small_in_a_row.saturating_add(1),
            false => 0,
        };
    }
}

/// Triggers checkpoints by time and WAL size. Requests a stop if Raft fails.
pub(crate) async fn policy(consensus: std::sync::Weak<Consensus>, options: ClusterOptions) {
    let (mut last, mut pacing) = (options.clock.instant(), Pacing::default());
    let tick = POLICY_TICK.min(options.checkpoint_every);
    loop {
        tokio::time::sleep(tick).await;
        let Some(consensus) = consensus.upgrade() else {
            return;
        };
        if let Some(why) = consensus.failed() {
            // Without a handler the node is still starting, and the start reports the failure.
            if consensus.stop.handler.get().is_none() {
                continue;
            }
            tracing::error!(why, "consensus failed; exiting so that the node can be restarted");
            consensus.request_stop();
            return;
        }
        let written = consensus.wal.metrics.bytes.load(Ordering::Relaxed);
        let since = written.saturating_sub(consensus.checkpoints.written.load(Ordering::Relaxed));
        // A checkpoint frees disk space by purging the WAL.
        let purge_pending = consensus.checkpoints.purge_pending.load(Ordering::Relaxed);
        let every = if consensus.is_stalled() {
            FULL_TICK.min(options.checkpoint_every)
        } else if purge_pending {
            options.checkpoint_every
        } else {
            pacing.interval(options.checkpoint_every, since)
        };
        let has_more = consensus.needs_checkpoint() || purge_pending;
        let due = since >= options.checkpoint_bytes || (last.elapsed() >= every && has_more);
        if !due {
            continue;
        }
        pacing.record(since, last.elapsed() > 2 * options.checkpoint_every);
        last = options.clock.instant();
        consensus.poll_snapshot_receivers().await;
        if consensus.is_stopping() {
            return;
        }
        match consensus.make_checkpoint().await {
            Ok(()) => {}
            Err(MachineError::Full) => tracing::warn!("checkpoint failed: the disk is full"),
            Err(error) => tracing::error!(%error, "checkpoint failed"),
        }
    }
}

impl Consensus {
    /// Whether anything was applied that is not durable outside the write-ahead log.
    pub(crate) fn needs_checkpoint(&self) -> bool {
        let progress = self.machine.progress.lock();
        progress.applied != progress.durable.as_ref().map(|(id, _)| *id)
    }

    /// Whether the WAL behind a checkpoint is small enough to retain, and the disk has `headroom` to spare.
    fn can_retain_wal(&self, headroom: u64) -> bool {
        self.wal.file_bytes() < HELD_BYTES && self.space.admits(headroom)
    }

    /// Whether this node is a witness whose WAL is one of the replicas that make up a quorum for the entries before
    /// `end`. Its checkpoint has no blocks, so a purge would lose that replica.
    async fn is_needed_as_replica(&self, end: u64) -> bool {
        if !self.is_witness(self.number) {
            return false;
        }

        let members: Vec<NodeId> =
            self.select_members(|_, member| (!member.witness).then(|| NodeId(member.name.clone())));

        // The regular observations are up to a second old. A stopping node has just made its last ones.
        let is_connected = |node: &&NodeId| self.link.get().is_some_and(|mesh| mesh.process(node).is_some());
        let connected = members.iter().filter(is_connected).filter(|_| !self.is_stopping());
        let refreshes = connected.map(|node| async move {
            if let Err(error) = self.verify(node, false).await {
                tracing::debug!(%node, %error, "cannot ask a peer for its progress");
            }
        });
        futures::future::join_all(refreshes).await;

        let needed = quorum(self.voters().len()).min(members.len());
        let peers = self.link.integrity.peers.lock();
        let observations = members.iter().filter_map(|node| peers.observation(node));
        observations.filter(|observation| observation.index + 1 >= end).count() < needed
    }

    pub(crate) async fn make_checkpoint(&self) -> Result<(), MachineError> {
        let _guard = self.checkpoints.running.lock().await;
        let written = self.wal.metrics.bytes.load(Ordering::Relaxed);
        let marker = self.machine.checkpoint().await?;
        self.checkpoints.written.store(written, Ordering::Relaxed);
        let taken_over = self.link.has_snapshot_receivers();
        self.checkpoints.purge_pending.store(taken_over, Ordering::Relaxed);

        // Without the newer entries, the receiver of a snapshot would need another one.
        if taken_over && self.can_retain_wal(HELD_BYTES) {
            return Ok(());
        }

        if self.is_needed_as_replica(marker.index).await {
            if self.can_retain_wal(WITNESS_HEADROOM) {
                return Ok(());
            }
            tracing::warn!(
                wal_bytes = self.wal.file_bytes(),
                "this witness has no room for the small writes that a storage node has missed; \
                 they lack a replica until that node catches up"
            );
        }

        // Raft takes the durable marker for its snapshot and purges the log below it.
        if let Err(error) = self.raft.trigger().snapshot().await {
            tracing::warn!(%error, "cannot purge the write-ahead log");
        }
        Ok(())
    }

    /// Removes the WAL files that hold the entries so far. Returns false if Raft still needs them.
    pub(crate) async fn erase_wal(&self) -> std::io::Result<bool> {
        let (done, rotated) = crate::store::answer();
        self.wal.rotate(done);
        rotated.await?;
        let Some(end) = self.wal.closed_end() else {
            return Ok(true);
        };
        for attempt in 0..ERASE_ATTEMPTS {
            if let Some(purged) = self.wal.bounds().0.filter(|purged| purged.index >= end) {
                let wal = self.wal.clone();
                return stead_runtime::blocking(move || wal.purge(purged)).await.map(|()| true);
            }
            self.make_checkpoint().await.map_err(std::io::Error::other)?;
            tokio::time::sleep(Duration::from_millis(10 << attempt)).await;
        }
        Ok(false)
    }

    /// Asks connected peers whether they are installing a snapshot, because this node may become the leader.
    pub(crate) async fn poll_snapshot_receivers(&self) {
        let Some(mesh) = self.link.get() else { return };
        let others = self.members().into_iter().map(|(_, member)| NodeId(member.name));
        let there = others.filter(|node| mesh.process(node).is_some());
        let asking = there.map(|node| async move {
            let asked = mesh.request(&node, &Request::Copies, PROGRESS_TIMEOUT).await;
            matches!(asked, Ok(Reply::Copies(copies)) if copies.installing_snapshot).then_some(node)
        });
        let receivers = futures::future::join_all(asking).await;
        self.link.set_snapshot_receivers(receivers.into_iter().flatten().collect());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trickle_delays_checkpoints_and_a_burst_does_not() {
        let (usual, mut pacing) = (Duration::from_secs(30), Pacing::default());
        for _ in 0..SMALL_IN_A_ROW {
            assert_eq!(pacing.interval(usual, 1000), usual);
            pacing.record(1000, false);
        }
        assert_eq!(pacing.interval(usual, 1000), Duration::from_secs(900));
        assert_eq!(pacing.interval(usual, SMALL_BYTES), usual);
        pacing.record(SMALL_BYTES, true);
        assert_eq!(pacing.interval(usual, 1000), Duration::from_secs(900));
        pacing.record(SMALL_BYTES, false);
        assert_eq!(pacing.interval(usual, 1000), usual);
    }
}
