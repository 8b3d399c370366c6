//! The state machine that ends the attachment of a volume or database whose writer has stopped.
//!
//! ```text
//! Read -> Probe -> Seal -> Replay -> Read
//!                    |        |
//!                    +--------+----> Failed -> Read, if the attachment has changed
//! ```
//!
//! Several nodes may run it at once, and any of them may crash between two steps. This is safe because a seal is
//! permanent, and because a replay commits only if the attachment is still the one that was read.

use crate::{Descriptor, JournalError, Journals, Sealed, Takeover};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use stead_event::{NodeId, Position};
use tokio::time::Instant;

const POLL: Duration = Duration::from_millis(50);

/// Exists from the moment a node may write a resource until its last record is in a checkpoint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Attachment {
    /// The current journal.
    pub journal: Descriptor,
    /// The first record that the checkpoint lacks.
    pub sequence: u64,
    /// The event that named the journal.
    pub position: Position,
}

impl Attachment {
    /// The attachment that the event at `position` starts.
    pub fn new(journal: Descriptor, sequence: u64, position: Position) -> Self {
        Self { journal, sequence, position }
    }
}

/// The response of a journal's writer to a probe.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub enum WriterStatus {
    /// It serves the resource.
    Active,
    /// It is attaching, detaching or recovering the resource.
    Busy,
    /// It will never write any journal that the resource has had so far.
    Stopped,
    /// It did not respond.
    Unknown,
}

/// The result of [`Journals::take_over`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Ownership {
    /// The resource has no writer, and its checkpoint has every flushed record.
    Detached,
    /// The given node still serves it.
    Active(NodeId),
    /// Another task is changing the attachment. Try again.
    Busy,
    /// The writer does not respond to this node, but renews its lease.
    Leased,
}

/// A module's part in a takeover.
#[stead_module::async_trait]
pub trait Resource: Send {
    /// The module's error.
    type Error: Send;

    /// Reads the attachment linearizably, and remembers the checkpoint that belongs to it.
    async fn attachment(&mut self) -> Result<Option<Attachment>, Self::Error>;

    /// Asks another node whether it serves the resource.
    async fn probe(&mut self, writer: &NodeId) -> WriterStatus;

    /// Excludes this node's other tasks from the resource until `self` is dropped. Returns false if one of them has it.
    fn claim(&mut self) -> bool;

    /// Commits the remembered checkpoint with `records` on top, and detaches. Must fail if the attachment has changed.
    async fn replay(&mut self, attachment: &Attachment, records: Vec<Bytes>) -> Result<(), Self::Error>;

    /// Explains that the journal cannot be read, and how to force the recovery.
    fn unrecoverable(&self, error: JournalError) -> Self::Error;
}

enum Step<E> {
    Read,
    Probe(Attachment),
    /// With the time at which a lease that is no longer renewed has expired.
    Seal(Attachment, Takeover, Instant),
    Replay(Attachment, Sealed),
    Failed(Attachment, E),
}

impl Journals {
    /// Fences a writer that has stopped, and moves its journal into a checkpoint. With `force`, records whose replicas are
    /// lost are discarded.
    pub async fn take_over<R: Resource>(
        self: &Arc<Self>,
        resource: &mut R,
        force: bool,
    ) -> Result<Ownership, R::Error> {
        let mut step = Step::Read;
        loop {
            step = match step {
                Step::Read => match resource.attachment().await? {
                    Some(attachment) => Step::Probe(attachment),
                    None => return Ok(Ownership::Detached),
                },
                Step::Probe(attachment) => {
                    // For this node's own journal, the claim below proves that no task writes it.
                    let status = match attachment.journal.writer == self.node {
                        true => WriterStatus::Stopped,
                        false => resource.probe(&attachment.journal.writer).await,
                    };
                    if status == WriterStatus::Active {
                        return Ok(Ownership::Active(attachment.journal.writer));
                    }
                    if status == WriterStatus::Busy || !resource.claim() {
                        return Ok(Ownership::Busy);
                    }
                    let options = Takeover {
                        writer_stopped: status == WriterStatus::Stopped,
                        writer_unreachable: status == WriterStatus::Unknown,
                        accept_loss: force,
                        is_restored: attachment.position <= self.restored_at,
                    };
                    Step::Seal(attachment, options, Instant::now() + self.lease)
                }
                Step::Seal(attachment, options, expiry) => {
                    match self.seal(&attachment.journal, options).await {
                        Ok(sealed) => Step::Replay(attachment, sealed),
                        Err(JournalError::Leased) if Instant::now() >= expiry => {
                            return Ok(Ownership::Leased);
                        }
                        Err(JournalError::Leased) => {
                            tokio::time::sleep(POLL).await;
                            Step::Seal(attachment, options, expiry)
                        }
                        Err(error) => Step::Failed(attachment, resource.unrecoverable(error)),
                    }
                }
                Step::Replay(attachment, sealed) => match self.replay(resource, &attachment, &sealed).await {
                    Ok(()) => Step::Read,
                    Err(error) => Step::Failed(attachment, error),
                },
                // The writer's last checkpoint or another node's takeover may have come first.
                Step::Failed(attachment, error) => match resource.attachment().await? == Some(attachment) {
                    true => return Err(error),
                    false => Step::Read,
                },
            };
        }
    }

    async fn replay<R: Resource>(
        self: &Arc<Self>,
        resource: &mut R,
        attachment: &Attachment,
        sealed: &Sealed,
    ) -> Result<(), R::Error> {
        let records = self.read(sealed, attachment.sequence).await;
        let records = records.map_err(|error| resource.unrecoverable(error))?;
        let replayed = records.len();
        resource.replay(attachment, records).await?;
        tracing::info!(journal = attachment.journal.id, writer = %attachment.journal.writer, replayed, "took over a journal");
        self.remove(attachment.journal.clone());
        Ok(())
    }
}
