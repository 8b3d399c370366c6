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
    /// The attachment comes from a backup, which holds no journals. No quorum is needed, and nothing is lost.
    pub is_restored: bool,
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
            (node, self.request(node, &journal.id, Operation::Seal { ignore_lease }).await)
        };
        let replicas = match crate::salvage::is_adopted(&self.dir.join(&journal.id)) {
            true => std::slice::from_ref(&self.node),
            false => &journal.replicas,
        };
        let mut requests: FuturesUnordered<_> = replicas.iter().map(seal).collect();
        let (mut ends, mut errors, mut skip) =
            (Vec::new(), Vec::new(), usize::from(takeover.writer_unreachable));
        loop {
            let next = match ends.len() < journal.read_quorum() {
                true => requests.next().await,
                false if requests.len() <= skip && ends.len() >= journal.write_quorum() => None,

                // Replicas beyond the quorum may have records that a damaged disk has lost.
                false => tokio::time::timeout(self.lease / 3, requests.next()).await.unwrap_or_default(),
            };
            let Some((node, outcome)) = next else { break };
            skip *= usize::from(*node != journal.writer);
            match outcome {
                Ok(response) => ends.push((response.end, node.clone())),
                Err(JournalError::Leased) => return Err(JournalError::Leased),
                Err(error) => errors.push(format!("node {}: {error}", node.short())),
            }
        }
        let required = if takeover.accept_loss || takeover.is_restored { 0 } else { journal.read_quorum() };
        let Some(spare) = ends.len().checked_sub(required) else {
            return Err(JournalError::Unavailable(format!(
                "{} of {required} required journal replicas are available ({})",
                ends.len(),
                errors.join("; ")
            )));
        };
        if ends.len() < journal.read_quorum() && !takeover.is_restored {
            tracing::warn!(
                journal = journal.id,
                ?errors,
                "recovering a journal without a quorum; recent writes may be lost"
            );
        }
        ends.sort_by_key(|(end, node)| std::cmp::Reverse((*end, *node == self.node)));
        Ok(Sealed { id: journal.id.clone(), ends, spare })
    }

    /// Returns the records from `checkpoint` on. They include every flushed record, and have no gaps.
    pub async fn read(
        self: &Arc<Self>,
        sealed: &Sealed,
        checkpoint: u64,
    ) -> Result<Vec<Bytes>, JournalError> {
        let mut records = Vec::new();
        // Replicas may be damaged in different places, so each read tries all of them.
        let reached = 'reading: loop {
            let from = checkpoint + records.len() as u64;
            for (_, node) in sealed.ends.iter().filter(|(end, _)| *end > from) {
                let response = self.request(node, &sealed.id, Operation::Read { from }).await;
                if let Err(error) = &response {
                    tracing::warn!(journal = sealed.id, %node, %error, "cannot read a journal replica");
                }
                let frames = frame::split(response.unwrap_or_default().frames, from);
                records.extend(frames.map(|frame| frame.slice(frame::HEADER_BYTES..)));
                if checkpoint + records.len() as u64 > from {
                    continue 'reading;
                }
            }
            break from;
        };
        let failed: Vec<_> = sealed.ends.iter().filter(|(end, _)| *end > reached).collect();
        let Some((end, node)) = failed.first() else {
            return Ok(records);
        };
        let problem = format!(
            "cannot read journal record {reached} from node {}: up to {} of {} writes since the last checkpoint cannot be replayed",
            node.short(),
            end - reached,
            end - checkpoint
        );
        if failed.len() > sealed.spare {
            return Err(JournalError::Unavailable(problem));
        }
        tracing::warn!(journal = sealed.id, "{problem}; discarding them");
        Ok(records)
    }
}
