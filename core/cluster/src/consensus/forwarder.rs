//! Forwards appends to the leader in batches.

use super::Consensus;
use crate::mesh::{Mesh, MeshError, Proposed, Reply, Request};
use bytes::Bytes;
use std::sync::{Arc, Weak};
use std::time::Duration;
use stead_event::NodeId;
use stead_runtime::TaskKind;
use tokio::sync::{Semaphore, mpsc, oneshot};

/// Maximum concurrent batches.
const IN_FLIGHT: usize = 2;
/// Maximum appends per batch.
const APPENDS: usize = 128;
/// Target batch size.
const BYTES: usize = 1024 * 1024;
/// Queue capacity.
pub(crate) const QUEUE: usize = 256;
/// Timeout of a forwarded batch.
pub(crate) const PROPOSE: Duration = Duration::from_secs(30);
/// Grace period for a former leader to reply after a leadership transfer.
const REPLY_GRACE: Duration = Duration::from_millis(250);

pub(crate) struct ForwardedProposal {
    pub leader: u64,
    pub cbor: Bytes,
    pub answer: oneshot::Sender<Proposed>,
}

/// Forwards proposals until the queue closes.
pub(crate) async fn run(consensus: Weak<Consensus>, mut queue: mpsc::Receiver<ForwardedProposal>) {
    let in_flight = Arc::new(Semaphore::new(IN_FLIGHT));
    let mut next = None;
    loop {
        let first = match next.take() {
            Some(first) => Some(first),
            None => queue.recv().await,
        };
        let (Some(first), Ok(permit)) = (first, in_flight.clone().acquire_owned().await) else {
            return;
        };
        let Some(consensus) = consensus.upgrade() else {
            return;
        };
        let leader = first.leader;
        let proposals;
        (proposals, next) = gather(first, &mut queue);
        consensus.tasks.clone().spawn(TaskKind::Core, "appends-out", async move {
            consensus.forward_batch(leader, proposals).await;
            drop(permit);
        });
    }
}

/// Returns a batch for one leader, and the first proposal for a different leader.
fn gather(
    first: ForwardedProposal,
    queue: &mut mpsc::Receiver<ForwardedProposal>,
) -> (Vec<ForwardedProposal>, Option<ForwardedProposal>) {
    let (leader, mut bytes) = (first.leader, first.cbor.len());
    let mut proposals = vec![first];
    while proposals.len() < APPENDS && bytes < BYTES {
        match queue.try_recv() {
            Ok(proposal) if proposal.leader == leader => {
                bytes += proposal.cbor.len();
                proposals.push(proposal);
            }
            Ok(other) => return (proposals, Some(other)),
            Err(_) => break,
        }
    }
    (proposals, None)
}

impl Consensus {
    async fn forward_batch(&self, leader: u64, proposals: Vec<ForwardedProposal>) {
        let (appends, waiting): (Vec<_>, Vec<_>) = proposals
            .into_iter()
            // A caller that timed out may have written a newer value through another node.
            .filter(|proposal| !proposal.answer.is_closed())
            .map(|proposal| (proposal.cbor, proposal.answer))
            .unzip();
        let count = appends.len();
        if count == 0 {
            return;
        }

        let proposed = match (self.link.get(), self.name_of(leader)) {
            // If the leader changed, nothing was sent and a retry is safe.
            (Some(mesh), Some(name)) if self.leader() == Some(leader) => {
                self.propose_at(mesh, (leader, &name), appends).await
            }
            _ => vec![Proposed::NotLeader; count],
        };
        for (waiting, proposed) in waiting.into_iter().zip(proposed) {
            let _ = waiting.send(proposed);
        }
    }

    /// Sends appends to the leader and returns one result for each.
    async fn propose_at(
        &self,
        mesh: &Arc<Mesh>,
        leader: (u64, &NodeId),
        appends: Vec<Bytes>,
    ) -> Vec<Proposed> {
        let count = appends.len();
        // Connect first, because a retry is safe only if nothing was sent.
        let reached = tokio::select! {
            reached = mesh.reach(leader.1) => reached.is_ok(),
            () = self.deposed(leader.0) => false,
        };
        if !reached {
            return vec![Proposed::NotLeader; count];
        }

        match self.propose_to(mesh, leader, Request::ProposeAll(appends)).await {
            Ok(Reply::ProposedAll(all)) if all.len() == count => all,
            Ok(other) => vec![Proposed::Unavailable(other.unexpected().to_string()); count],
            Err(failed) => vec![failed; count],
        }
    }

    async fn propose_to(
        &self,
        mesh: &Arc<Mesh>,
        (leader, name): (u64, &NodeId),
        request: Request,
    ) -> Result<Reply, Proposed> {
        let lost = async {
            self.deposed(leader).await;
            tokio::time::sleep(REPLY_GRACE).await;
        };
        tokio::select! {
            asked = mesh.request(name, &request, PROPOSE) => asked.map_err(|error| match error {
                MeshError::Unreachable { .. } => Proposed::NotLeader,
                error => Proposed::Unavailable(error.to_string()),
            }),
            () = lost => Err(Proposed::Unavailable(
                "lost contact with the leader; the write may have been committed".into(),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_for_one_leader_goes_together_as_far_as_it_fits() {
        let (send, mut queue) = mpsc::channel(QUEUE);
        let proposal = |leader, bytes| ForwardedProposal {
            leader,
            cbor: vec![0; bytes].into(),
            answer: oneshot::channel().0,
        };
        for (leader, bytes) in [(1, 10), (1, BYTES), (1, 10), (2, 10), (1, 10)] {
            assert!(send.try_send(proposal(leader, bytes)).is_ok());
        }
        let (together, other) = gather(proposal(1, 10), &mut queue);
        assert_eq!((together.len(), other.is_none()), (3, true), "closed when it is full");
        let (together, other) = gather(proposal(1, 10), &mut queue);
        assert_eq!((together.len(), other.map(|other| other.leader)), (2, Some(2)));
        assert_eq!(gather(proposal(1, 10), &mut queue).0.len(), 2);
        for _ in 0..QUEUE {
            assert!(send.try_send(proposal(1, 1)).is_ok());
        }
        assert_eq!(gather(proposal(1, 1), &mut queue).0.len(), APPENDS);
    }
}
