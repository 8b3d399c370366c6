//! Reports a lost write-ahead log to the operator, as a refusal to start and as a health check.

use super::doctor::{fail, ok};
use super::state::NodeState;
use super::{members, opening};
use std::path::Path;
use stead_client::wire::Check;
use stead_cluster::{ClusterError, WalCoverage};
use stead_module::Failure;
use stead_module::codes;
use stead_view::engine::PendingReplay;

/// Fails if startup would discard log lines that nothing can replay. Call it before opening the blocks and the log,
/// which truncates files. Changes nothing.
pub(super) fn ensure_replayable(data: &Path) -> Result<(), Failure> {
    let pending = PendingReplay::read(data).map_err(|error| opening::engine_failure(data, &error))?;
    let Some(pending) = pending else { return Ok(()) };
    let (dir, events) = (data.join("raft"), pending.events);
    let member = members::read(data)?.map(|membership| membership.number);
    match WalCoverage::read(&dir, member, &pending.checkpoint, pending.last_events) {
        Ok(WalCoverage::Complete) => Ok(()),
        Ok(WalCoverage::NeedsLeader) => {
            tracing::warn!(
                events,
                "the log is ahead of the write-ahead log; the leader must resend recent events"
            );
            Ok(())
        }
        Ok(WalCoverage::Lost) => {
            let message = format!(
                "the write-ahead log in {} is missing or truncated: starting would discard acknowledged writes \
                 that are still in log/ (events since the last checkpoint: {events})",
                dir.display()
            );
            Err(Failure::new(codes::RAFT_DAMAGED, message))
        }
        Err(error) => Err(start_failure(&error)),
    }
}

/// The error for consensus state that cannot be opened.
pub(super) fn start_failure(error: &ClusterError) -> Failure {
    let failure = Failure::new(codes::START, format!("cannot start consensus: {error}"));
    match error {
        ClusterError::Damaged(_) | ClusterError::Diverged(_) => {
            failure.next(codes::next_step(codes::RAFT_DAMAGED))
        }
        _ => failure,
    }
}

/// A failed check if the disk of the data directory is stalled. Does not access the disk.
pub(super) fn stall(node: &NodeState) -> Option<Check> {
    let running = node.running.as_ref()?;
    let wait = running.raft.disk_stall()?;
    let message = format!(
        "the disk of {} is stalled: a write has been running for {} s",
        node.disks.slow_disk().as_ref().unwrap_or(&node.data).display(),
        wait.as_secs()
    );
    let next = "check the disk, its cable and the kernel log; the node recovers when the disk responds";
    Some(fail("wal", message, next))
}

/// Fails if a running node has lost a file of its write-ahead log, or a stopped node could not replay it.
pub(super) fn check(node: &NodeState) -> Check {
    const NAME: &str = "wal";
    let Some(running) = &node.running else {
        return match ensure_replayable(&node.data) {
            Ok(()) => ok(NAME, "no event in the log depends on a lost write-ahead log entry"),
            Err(failure) => fail(NAME, failure.message, failure.next),
        };
    };
    let Some(file) = running.raft.lost_wal_file() else {
        return ok(NAME, "all write-ahead log files are in place");
    };
    let message = format!(
        "{} was deleted, replaced or truncated: recent writes are not durable on this node",
        file.display()
    );
    let next = if running.raft.is_sole_voter() {
        "stop the node cleanly now (SIGTERM, not SIGKILL), which writes a checkpoint, then start it again"
    } else {
        "stop this member cleanly and replace it: join with an empty directory and run \
         `stead approve CODE --instead-of NODE`"
    };
    fail(NAME, message, next)
}
