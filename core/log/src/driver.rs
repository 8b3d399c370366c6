//! The interface between a log driver and the state machine.
//!
//! A driver (Raft, or the in-memory one in tests) orders appends durably. The machine evaluates preconditions, writes
//! lines and blocks, and updates views, identically on every node.

use crate::{Append, Appended, Rejection, Renewal};
use async_trait::async_trait;
use bytes::Bytes;
use stead_event::{Position, Tenant};

/// The reason why an append failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LogError {
    /// A precondition failed. Nothing was written.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// The append is malformed, for example because it has no events or a block is too large.
    #[error("invalid append: {0}")]
    Invalid(&'static str),
    /// The disk is full. Nothing was written.
    #[error("the disk is full")]
    Full,
    /// The write queue is full. Nothing was written.
    #[error("the write queue is full")]
    Busy,
    /// The node is shutting down or has failed. The append may or may not have been accepted.
    #[error("the log is not available: {0}")]
    Unavailable(String),
}

/// Accepts appends. An acknowledged append is durable, and visible in every view.
#[async_trait]
pub trait Log: Send + Sync + 'static {
    /// Appends, and returns when the events are durable and this node's views have folded them.
    async fn append(&self, append: Append) -> Result<Appended, LogError>;

    /// Makes all applied entries durable in the machine's own files (segments, packs, views), so that the driver can
    /// purge them from its write-ahead log.
    async fn checkpoint(&self) -> Result<(), LogError>;

    /// Whether this node is the leader, which runs cluster-wide work such as sealing, lifecycle rules and webhooks. A
    /// single node is always the leader.
    fn is_leader(&self) -> bool {
        true
    }

    /// The current term, if this node is the leader. An unchanged term proves uninterrupted leadership.
    fn term(&self) -> Option<u64> {
        self.is_leader().then_some(0)
    }

    /// Asks the leader to renew a lock's lease. Returns whether the lock was still held.
    ///
    /// # Errors
    /// If the leader is unreachable. The state of the lease is then unknown.
    async fn renew(&self, renewal: Renewal) -> Result<bool, LogError> {
        let _ = renewal;
        Err(LogError::Unavailable("this log does not support leases".into()))
    }

    /// A read barrier: waits until this node has applied every append that any node acknowledged before the call.
    async fn caught_up(&self) -> Result<(), LogError> {
        Ok(())
    }
}

/// The last applied entry: its index, and the driver's own data (its log id and membership).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Marker {
    /// The driver's index of the last applied entry; zero before the first.
    pub index: u64,
    /// Opaque to the machine, stored in the same atomic batch as the views.
    pub driver: Bytes,
}

/// One entry that the driver has committed.
#[derive(Clone, Debug)]
pub struct Committed {
    /// The marker to store with it.
    pub marker: Marker,
    /// The term in which the leader ordered it.
    pub term: u64,
    /// Its appends, in order. The driver's own entries have none.
    pub appends: Vec<Append>,
}

/// The result of applying one append.
pub type Outcome = Result<Appended, Rejection>;

/// A failure of the state machine.
#[derive(Debug, thiserror::Error)]
pub enum MachineError {
    /// A file could not be read or written.
    #[error("{what}: {source}")]
    Io {
        /// The operation and its target.
        what: String,
        /// The underlying error.
        source: std::io::Error,
    },
    /// Stored data is corrupt.
    #[error("{0}")]
    Damaged(String),
    /// The disk is full, and nothing was applied. The call can be retried.
    #[error("the disk is full")]
    Full,
}

/// The replicated state machine. One thread applies each committed entry once, in order. After a crash, it replays
/// from the durable marker.
pub trait Machine: Send + 'static {
    /// The marker of the last applied entry.
    fn applied(&self) -> Marker;

    /// Applies entries in order, atomically. Returns one outcome per append.
    fn apply(&mut self, entries: Vec<Committed>) -> Result<Vec<Vec<Outcome>>, MachineError>;

    /// Makes all applied entries durable. Returns the marker from which a restart would begin.
    fn checkpoint(&mut self) -> Result<Marker, MachineError>;

    /// The last applied position of each tenant's log.
    fn heads(&self) -> Vec<(Tenant, Position)> {
        Vec::new()
    }

    /// Captures the derived state as of now, so that a new node need not fold the whole log.
    fn export(&self) -> Option<StatePages> {
        None
    }

    /// Receives another machine's [export](Self::export). If this succeeds, the next [`Self::install_snapshot`] installs it
    /// instead of folding the lines.
    fn stage(&mut self, pages: StatePages) -> Result<(), MachineError> {
        drop(pages);
        Err(MachineError::Damaged("this state machine cannot install derived state".into()))
    }

    /// Appends the lines of another machine that follow this one's own, and then stores `marker`, durably. After an
    /// error, reopen the machine to restore its previous state.
    fn install_snapshot(&mut self, next: NextLines<'_>, marker: Marker) -> Result<(), MachineError> {
        let _ = (next, marker);
        Err(MachineError::Damaged("this state machine does not support snapshot installation".into()))
    }
}

/// Returns the next page of a machine's derived state; an empty page at the end.
pub type StatePages = Box<dyn FnMut() -> std::io::Result<Bytes> + Send>;

/// Returns the next lines of one tenant's log, in order, or `None` at the end.
pub type NextLines<'a> = &'a mut dyn FnMut() -> Result<Option<(Tenant, Vec<Bytes>)>, MachineError>;

impl Append {
    /// Validates the append without reading state. It must have events, each must be encodable, and no block may
    /// exceed [`INLINE_MAX`](crate::command::INLINE_MAX). Every driver calls this first, because a committed entry
    /// must be applicable.
    pub fn check(&self) -> Result<(), LogError> {
        if self.events.is_empty() {
            return Err(LogError::Invalid("it has no events"));
        }
        if self.blocks.iter().any(|(_, bytes)| bytes.len() > crate::command::INLINE_MAX) {
            return Err(LogError::Invalid("an inline block is too large"));
        }
        match self.events.iter().all(|draft| draft.body.check().is_ok()) {
            true => Ok(()),
            false => Err(LogError::Invalid("cannot encode an event")),
        }
    }
}

impl Machine for Box<dyn Machine> {
    fn applied(&self) -> Marker {
        (**self).applied()
    }

    fn apply(&mut self, entries: Vec<Committed>) -> Result<Vec<Vec<Outcome>>, MachineError> {
        (**self).apply(entries)
    }

    fn checkpoint(&mut self) -> Result<Marker, MachineError> {
        (**self).checkpoint()
    }

    fn heads(&self) -> Vec<(Tenant, Position)> {
        (**self).heads()
    }

    fn export(&self) -> Option<StatePages> {
        (**self).export()
    }

    fn stage(&mut self, pages: StatePages) -> Result<(), MachineError> {
        (**self).stage(pages)
    }

    fn install_snapshot(&mut self, next: NextLines<'_>, marker: Marker) -> Result<(), MachineError> {
        (**self).install_snapshot(next, marker)
    }
}
