//! A replicated single-writer journal for high-rate data, such as volume writes and database pages.
//!
//! Records bypass Raft. They are synced on a majority of up to five members, and kept until the owning module has
//! turned them into blocks. The module's events decide which journal is current:
//!
//! 1. [`Journals::create`] makes an empty journal. The module commits its [`Descriptor`], then starts a [`Writer`].
//! 2. For a checkpoint, the module commits its new root with a sequence number, then calls [`Writer::truncate`].
//! 3. After a failure, any node calls [`Journals::take_over`], and the module commits the replayed state.
//!
//! The module also declares an [`Owner`], so that the node can account for its journals.
//!
//! Each commit must expect the revision at which the descriptor was read. A journal has one writer in its lifetime, so
//! replicas never disagree about a record; they differ only in length.

mod cluster;
mod frame;
mod inventory;
mod placement;
mod recovery;
mod replica;
mod rpc;
mod salvage;
mod segments;
mod takeover;
#[cfg(test)]
mod tests;
mod writer;

pub use frame::{MAX_RECORD_BYTES, fuzz_frames};
pub use inventory::{Active, Owner, inventory};
pub use recovery::{Sealed, Takeover};
pub use rpc::Journals;
pub use salvage::adopt_replicas;
pub use segments::{intact_journal_bytes, record_lost_segment};
pub use takeover::{Attachment, Ownership, Resource, WriterStatus};
pub use writer::Writer;

use serde::{Deserialize, Serialize};
use std::time::Duration;
use stead_event::NodeId;
use stead_module::{Failure, codes};

/// Holds the replicas, in the directory of each tenant.
const DIRECTORY: &str = "journal";

/// The default lease. A replica refuses to be sealed for this long after the writer's last request.
pub const LEASE: Duration = Duration::from_secs(6);

/// Identifies a journal and its replicas. The owning module stores it in its state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Descriptor {
    /// A random name, which is also the fencing token.
    pub id: String,
    /// The only node that may append.
    pub writer: NodeId,
    /// The members that store the records.
    pub replicas: Vec<NodeId>,
}

impl Descriptor {
    /// How many more replicas may be lost if only these nodes are available. `None` if recovery needs more already.
    pub fn spare_replicas(&self, is_available: impl Fn(&NodeId) -> bool) -> Option<usize> {
        let available = self.replicas.iter().filter(|node| is_available(node));
        available.count().checked_sub(self.read_quorum())
    }

    fn write_quorum(&self) -> usize {
        self.replicas.len() / 2 + 1
    }

    /// Any set of this size overlaps every write quorum.
    fn read_quorum(&self) -> usize {
        self.replicas.len() + 1 - self.write_quorum()
    }
}

/// The reason why a journal operation failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum JournalError {
    /// A replica has no space for new records.
    #[error("the journal's disk is full")]
    Full,
    /// Another node is taking over.
    #[error("another node has sealed the journal")]
    Sealed,
    /// The writer is still active.
    #[error("the writer's lease has not expired")]
    Leased,
    /// Replicas are offline, missing or damaged.
    #[error("{0}")]
    Unavailable(String),
}

impl JournalError {
    fn unavailable(cause: impl ToString) -> Self {
        Self::Unavailable(cause.to_string())
    }
}

impl From<std::io::Error> for JournalError {
    fn from(error: std::io::Error) -> Self {
        use std::io::ErrorKind::{QuotaExceeded, StorageFull};
        match error.kind() {
            StorageFull | QuotaExceeded => Self::Full,
            _ => Self::Unavailable(format!("journal I/O failed: {error}")),
        }
    }
}

impl From<JournalError> for Failure {
    fn from(error: JournalError) -> Self {
        let code = match error {
            JournalError::Full => codes::DISK_FULL,
            _ => codes::UNAVAILABLE,
        };
        Self::new(code, error.to_string())
    }
}
