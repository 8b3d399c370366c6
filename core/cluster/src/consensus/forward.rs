//! Routes appends to the leader.

use super::Consensus;
use super::append::QUEUE_WAIT;
use super::forwarder::{ForwardedProposal, PROPOSE};
use crate::batch::Encoded;
use crate::mesh::Proposed;
use crate::proposer::{Answer, ProposeError};
use bytes::Bytes;
use std::time::Duration;
use stead_event::NodeId;
use stead_log::{Appended, LogError};
use tokio::sync::oneshot;
use tokio::time::Instant;

/// How long a request waits for a leader.
pub(super) const LEADER_WAIT: Duration = Duration::from_secs(8);
/// Timeout for applying a committed entry locally.
const APPLY_TIMEOUT: Duration = Duration::from_secs(15);
/// Poll interval for leader changes.
pub(crate) const TICK: Duration = Duration::from_millis(50);
/// The error message of a removed node.
pub(crate) const REMOVED: &str =
    "this node was removed from the cluster; to rejoin, start it with an empty data directory";

fn unavailable(why: impl Into<String>) -> ProposeError {
    LogError::Unavailable(why.into()).into()
}

fn refused(proposed: Proposed) -> LogError {
    match proposed {
        Proposed::Rejected(rejection) => LogError::Rejected(rejection),
        Proposed::Busy => LogError::Busy,
        Proposed::Full => LogError::Full,
        Proposed::Unavailable(why) => LogError::Unavailable(why),
        Proposed::Done(..) | Proposed::NotLeader => LogError::Unavailable("invalid response".into()),
    }
}

impl Consensus {
    pub(crate) fn no_leader_error(&self) -> LogError {
        if self.is_removed() {
            return LogError::Unavailable(REMOVED.into());
        }
        LogError::Unavailable(
            "the cluster has no quorum; `stead node list` shows which nodes are offline".into(),
        )
    }

    /// Returns the leader, waiting for an election if necessary.
    pub(crate) async fn leader_by(&self, until: Instant) -> Result<u64, LogError> {
        loop {
            self.ensure_not_quarantined()?;
            if let Some(leader) = self.leader() {
                return Ok(leader);
            }
            if Instant::now() >= until {
                return Err(self.no_leader_error());
            }
            tokio::time::sleep(TICK).await;
        }
    }

    /// Commits an append through the leader, retrying if the leader changes.
    pub(crate) async fn decide(&self, encoded: Encoded) -> Result<Appended, LogError> {
        let until = Instant::now() + LEADER_WAIT;
        let cbor = encoded.cbor.clone();
        let mut made = Some(encoded);
        loop {
            let leader = self.leader_by(until).await?;
            let placed = if leader == self.number {
                let encoded = made.take().map_or_else(|| Encoded::read(cbor.clone()), Ok)?;
                self.propose(encoded).await.map(|(appended, _)| appended)
            } else {
                self.forward(leader, cbor.clone()).await
            };
            match placed {
                Ok(appended) => return Ok(appended),
                Err(ProposeError::Log(error)) => return Err(error),
                Err(ProposeError::NotLeader) if Instant::now() >= until => return Err(self.no_leader_error()),
                Err(ProposeError::NotLeader) => tokio::time::sleep(TICK).await,
            }
        }
    }

    /// Forwards an append and waits until it is applied locally.
    async fn forward(&self, leader: u64, mut cbor: Bytes) -> Result<Appended, ProposeError> {
        if self.is_witness(leader)
            && let Some(key) = self.link.sealing_key()
        {
            cbor = key.seal_append(&cbor).map_err(|error| unavailable(error.to_string()))?;
        }

        let (answer, answered) = oneshot::channel();
        let proposal = ForwardedProposal { leader, cbor, answer };
        let taken = tokio::time::timeout(QUEUE_WAIT, self.forward_queue.send(proposal)).await;
        taken.map_err(|_| LogError::Busy)?.map_err(|_| self.unavailable())?;
        // Allow for an earlier batch in flight.
        let proposed = tokio::time::timeout(PROPOSE * 2, answered).await;
        match proposed.map_err(|_| unavailable("the leader is not responding"))? {
            Ok(Proposed::Done(appended, index)) => {
                self.wait_applied(index).await?;
                Ok(appended)
            }
            Ok(Proposed::NotLeader) => Err(ProposeError::NotLeader),
            Ok(other) => Err(refused(other).into()),
            Err(_) => Err(self.unavailable().into()),
        }
    }

    pub(crate) async fn wait_applied(&self, index: u64) -> Result<(), LogError> {
        let waited = tokio::time::timeout(APPLY_TIMEOUT, self.machine.wait_applied(index)).await;
        waited.map_err(|_| LogError::Unavailable("this node is too far behind the leader".into()))
    }

    /// Handles an append that a follower forwarded.
    pub(crate) async fn take(&self, from: &NodeId, cbor: Bytes) -> Proposed {
        if self.leader() != Some(self.number) {
            return Proposed::NotLeader;
        }
        match self.take_from(from, cbor).await {
            Ok((appended, index)) => Proposed::Done(appended, index),
            Err(ProposeError::NotLeader) => Proposed::NotLeader,
            Err(ProposeError::Log(LogError::Rejected(rejection))) => Proposed::Rejected(rejection),
            Err(ProposeError::Log(LogError::Busy)) => Proposed::Busy,
            Err(ProposeError::Log(LogError::Full)) => Proposed::Full,
            Err(ProposeError::Log(LogError::Unavailable(why))) => Proposed::Unavailable(why),
            Err(ProposeError::Log(error)) => Proposed::Unavailable(error.to_string()),
        }
    }

    async fn take_from(&self, from: &NodeId, cbor: Bytes) -> Answer {
        let encoded = Encoded::read(cbor)?;
        if encoded.append.node.as_ref() != Some(from) {
            return Err(unavailable("the append claims to be from another node"));
        }
        self.admit(&encoded.append)?;
        self.propose(encoded).await
    }

    /// Returns when `leader` loses leadership.
    pub(crate) async fn deposed(&self, leader: u64) {
        while self.leader() == Some(leader) {
            tokio::time::sleep(TICK).await;
        }
    }
}
