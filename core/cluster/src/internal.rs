//! Items that other Stead crates share. They are not part of the stable API.

pub use crate::options::SnapshotPoll;
pub use crate::raft_log::start_with;
