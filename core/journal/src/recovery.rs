//! Takes a journal over from a writer that has stopped or lost its lease.

use crate::rpc::Operation;
use crate::{Descriptor, JournalError, Journals, frame};
use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use std::sync::Arc;

use stead_event::NodeId;

/// The options of [`Journals::seal`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Takeover {
    /// The writer is known to have stopped, so its lease does not matter.
    pub writer_stopped: bool,
    /// The writer has just failed to respond, so its replica is not awaited beyond the quorum.
    pub writer_unreachable: bool,
    /// Proceed without a quorum, which can lose flushed records.
    pub accept_loss: bool,
}

/// A journal whose writer can no longer flush.
#[derive(Debug)]
pub struct Sealed {
    id: String,
    /// The end of each sealed replica, longest first.
    ends: Vec<(u64, NodeId)>,
    /// Replicas that may be damaged before flushed records could be missing.
    spare: usize,
}

impl Journals {
    /// Fences the writer. Fails with [`JournalError::Leased`] while it may be active.
    pub async fn seal(
        self: &Arc<Self>,
        journal: &Descriptor,
        takeover: Takeover,
    ) -> Result<Sealed, JournalError> {
        let ignore_lease = takeover.writer_stopped;
        let seal = |node| async move {
            (
                node,
                self.request(node, &journal.id, Operation::Seal { ignore_lease })
                    .await,
            )
        };
        let mut requests: FuturesUnordered<_> = journal.replicas.iter().map(seal).collect();
        let (mut ends, mut errors, mut skip) =
            (Vec::new(), Vec::new(), usize::from(takeover.writer_unreachable));
        loop {
            let next = match ends.len() < journal.read_quorum() {
                true => requests.next().await,
                false if requests.len() <= skip && ends.len() >= journal.write_quorum() => None,

                // Replicas beyond the quorum may have records that a damaged disk has lost.
                false => tokio::time::timeout(self.lease / 3, requests.next())
                    .await
                    .unwrap_or_default(),
            };
            let Some((node, outcome)) = next else { break };
            skip *= usize::from(*node != journal.writer);
            match outcome {
                Ok(response) => ends.push((response.end, node.clone())),
                Err(JournalError::Leased) => return Err(JournalError::Leased),
                Err(error) => errors.push(format!("node {}: {error}", node.short())),
            }
        }
        let required = if takeover.accept_loss {
            0
        } else {
            journal.read_quorum()
        };
        let Some(spare) = ends.len().checked_sub(required) else {
            return Err(JournalError::Unavailable(format!(
                "{} of {required} required journal replicas are available ({})",
                ends.len(),
                errors.join("; ")
            )));
        };
        ends.sort_by_key(|(end, node)| std::cmp::Reverse((*end, *node == self.node)));
        Ok(Sealed {
            id: journal.id.clone(),
            ends,
            spare,
        })
    }

    /// Returns the records from `checkpoint` on. They include every flushed record, and have no gaps.
    pub async fn read(
        self: &Arc<Self>,
        sealed: &Sealed,
        checkpoint: u64,
    ) -> Result<Vec<Bytes>, JournalError> {
        let (mut records, mut failed) = (Vec::new(), Vec::new());
        for (end, node) in &sealed.ends {
            loop {
                let from = checkpoint + records.len() as u64;
                if from >= *end {
                    break;
                }
                let response = self.request(node, &sealed.id, Operation::Read { from }).await;
                let frames = frame::split(response.unwrap_or_default().frames, from);
                records.extend(frames.map(|frame| frame.slice(frame::HEADER_BYTES..)));
                if checkpoint + records.len() as u64 == from {
                    failed.push((*end, node));
                    break;
                }
            }
        }
        let reached = checkpoint + records.len() as u64;
        failed.retain(|(end, _)| *end > reached);
        match failed.get(sealed.spare) {
            None => Ok(records),
            Some((_, node)) => Err(JournalError::Unavailable(format!(
                "cannot read journal record {reached} from node {}",
                node.short()
            ))),
        }
    }
}
