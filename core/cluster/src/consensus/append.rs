//! Validates, encodes and proposes appends.

use super::Consensus;
use crate::batch::{Encoded, encode};
use crate::proposer::{Answer, Proposal};
use std::time::Duration;
use stead_log::command::INLINE_MAX;
use stead_log::{Append, Appended, LogError};
use stead_runtime::blocking;
use tokio::sync::oneshot;

/// Maximum encoded size of an append, in bytes.
const APPEND_MAX: usize = 16 * 1024 * 1024;
/// Appends with more inline bytes or events are encoded on a blocking thread.
const ENCODE_HERE: (usize, usize) = (256 * 1024, 64);
/// Timeout for a slot in the queue.
pub(crate) const QUEUE_WAIT: Duration = Duration::from_secs(2);
/// Commit timeout.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(20);

fn validate(append: &Append) -> Result<(), LogError> {
    if append.events.is_empty() {
        return Err(LogError::Invalid("it has no events"));
    }
    if append.blocks.iter().any(|(_, bytes)| bytes.len() > INLINE_MAX) {
        return Err(LogError::Invalid("a block is larger than 64 KiB"));
    }
    Ok(())
}

async fn encoded(append: Append, inline: usize) -> Result<Encoded, LogError> {
    let large = inline > ENCODE_HERE.0 || append.events.len() > ENCODE_HERE.1;
    let make = move || encode(&append).map(|cbor| Encoded { append, cbor });
    let made = if large { blocking(make).await } else { make() };
    let made = made.map_err(|why| {
        tracing::error!(%why, "cannot encode an append");
        LogError::Invalid("it cannot be encoded")
    })?;
    if made.cbor.len() > APPEND_MAX {
        return Err(LogError::Invalid("it is larger than 16 MiB"));
    }
    Ok(made)
}

impl Consensus {
    /// Queues an append on the leader and waits for the result.
    pub(crate) async fn propose(&self, encoded: Encoded) -> Answer {
        let room = tokio::time::timeout(QUEUE_WAIT, self.queue.reserve()).await;
        let room = room.map_err(|_| LogError::Busy)?.map_err(|_| self.unavailable())?;
        let (answer, answered) = oneshot::channel();
        room.send(Proposal { encoded, answer });
        let answered = async { answered.await.unwrap_or_else(|_| Err(self.unavailable().into())) };
        if self.alone() {
            return answered.await;
        }
        // Without a quorum the entry never commits.
        let bounded = tokio::time::timeout(COMMIT_TIMEOUT, answered).await;
        bounded.unwrap_or_else(|_| {
            let why = "timed out waiting for a quorum; the write may have been committed";
            Err(LogError::Unavailable(why.into()).into())
        })
    }

    /// Validates an append and checks disk space. Returns the size of its inline blocks.
    pub(crate) fn admit(&self, append: &Append) -> Result<usize, LogError> {
        validate(append)?;
        if self.is_stopping() {
            return Err(self.unavailable());
        }
        let inline: usize = append.blocks.iter().map(|(_, bytes)| bytes.len()).sum();
        if !self.space.admits(inline as u64) && !stead_log::reserve::admits(append, &self.space) {
            return Err(LogError::Full);
        }
        Ok(inline)
    }

    /// Commits an append through the leader, and waits until it is applied locally.
    pub(crate) async fn append(&self, mut append: Append) -> Result<Appended, LogError> {
        let inline = self.admit(&append)?;
        append.node.get_or_insert_with(|| self.node.clone());
        self.decide(encoded(append, inline).await?).await
    }
}
