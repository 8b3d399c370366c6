//! Items that other Stead crates share. They are not part of the stable API.

pub use crate::options::SnapshotPoll;
pub use crate::raft_log::{StartHooks, start_with};

/// How long the node has been waiting for the disk of its data directory, if that is stalled.
pub fn disk_stall(log: &crate::raft_log::RaftLog) -> Option<std::time::Duration> {
    log.consensus.disk_stall()
}
