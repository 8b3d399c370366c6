//! Learns about members that joined while this node was offline.
//!
//! The leader or a candidate may be such a member. This node would refuse it and never receive the newer membership.
//! So it asks the members that it knows: after refusing a peer, and periodically, because a new member cannot dial a
//! node behind NAT. Their reply is valid for one minute, and only while it is newer than the local log.

use super::{Consensus, PEER_TIMEOUT};
use crate::convert::membership_entry;
use crate::mesh::{Mesh, MeshError, Reply, Request, WireId};
use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use stead_event::NodeId;
use tokio::time::Instant;

/// Lifetime of a reported membership.
const GOSSIP_TTL: Duration = Duration::from_secs(60);

/// The newest membership that a peer reported.
#[derive(Default)]
pub(crate) struct Gossip {
    /// Entry id, members and expiry time.
    members: Mutex<Option<(WireId, BTreeSet<NodeId>, Instant)>>,
    /// A peer was refused since the last refresh.
    refused: AtomicBool,
}

impl Gossip {
    /// Schedules a refresh.
    pub fn note_refused(&self) {
        self.refused.store(true, Ordering::Relaxed);
    }

    /// Whether a reported membership newer than entry `own` includes the node.
    pub fn has(&self, node: &NodeId, own: WireId) -> bool {
        self.members(own).contains(node)
    }

    /// The reported members. Empty unless the report is newer than entry `own`.
    pub fn members(&self, own: WireId) -> BTreeSet<NodeId> {
        let members = self.members.lock();
        let current = members.as_ref().filter(|(at, _, until)| *at > own && Instant::now() < *until);
        current.map(|(_, names, _)| names.clone()).unwrap_or_default()
    }

    fn note(&self, at: WireId, names: BTreeSet<NodeId>) {
        let now = Instant::now();
        let mut members = self.members.lock();
        let is_newer =
            |(known, _, until): &(WireId, BTreeSet<NodeId>, Instant)| at >= *known || now >= *until;
        if members.as_ref().is_none_or(is_newer) {
            *members = Some((at, names, now + GOSSIP_TTL));
        }
    }
}

impl Consensus {
    /// Requests the membership from known members if a peer was refused.
    pub(crate) async fn refresh_gossip(&self) {
        if !self.gossip.refused.swap(false, Ordering::Relaxed) {
            return;
        }
        let Some(mesh) = self.link.get() else {
            return;
        };

        let requests = self.others().into_iter().map(|peer| async move {
            if let Err(error) = self.request_gossip(mesh, &peer).await {
                tracing::debug!(%peer, %error, "cannot get a peer's membership");
            }
        });
        join_all(requests).await;
    }

    /// Records a peer's membership if it is newer than this node's.
    pub(crate) async fn request_gossip(&self, mesh: &Arc<Mesh>, peer: &NodeId) -> Result<(), MeshError> {
        let request = Request::Members(self.membership_id());
        if let Reply::Members(at, members) = mesh.request(peer, &request, PEER_TIMEOUT).await? {
            for (node, addresses) in &members {
                mesh.hear(node, addresses.iter().copied());
            }
            self.gossip.note(at, members.into_iter().map(|(node, _)| node).collect());
        }
        Ok(())
    }

    /// The committed membership, if it is newer than entry `known`.
    pub(crate) fn members_since(&self, known: WireId) -> Reply {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        // An uncommitted membership may be rolled back.
        let decided = &metrics.committed_membership_config;
        let at = membership_entry(decided.log_id().as_ref());
        if at <= known {
            return Reply::Done;
        }
        let members = decided.membership().nodes();
        let told = members.map(|(_, member)| (NodeId(member.name.clone()), member.addresses.clone()));
        Reply::Members(at, told.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mesh::{AppendReply, Incarnation, MeshOptions, Service};
    use crate::start;
    use crate::testing::{Fake, options_of_several};
    use crate::types::Member;
    use async_trait::async_trait;
    use openraft::ChangeMembers;
    use std::collections::BTreeMap;
    use stead_runtime::Tasks;

    /// A member that was online when another node joined.
    struct InformedMember(NodeId);

    #[async_trait]
    impl Service for InformedMember {
        fn is_member(&self, _node: &NodeId) -> bool {
            true
        }

        fn refused(&self) {}

        fn superseded(&self, _by: &NodeId, _why: &str) {}

        async fn answer(&self, _from: NodeId, request: Request) -> Reply {
            match request {
                Request::Append(_) => Reply::Append(AppendReply::Success),
                Request::Members(_) => Reply::Members((1000, 1000), vec![(self.0.clone(), Vec::new())]),
                _ => Reply::Done,
            }
        }
    }

    async fn mesh(key: u8) -> Arc<Mesh> {
        let options = MeshOptions {
            relay: None,
            secret: [key; 32],
            listen: ([127, 0, 0, 1], 0).into(),
            tasks: Tasks::new(),
            incarnation: Incarnation::new(key.into()),
        };
        Mesh::start(options).await.expect("has a port")
    }

    #[tokio::test(start_paused = true)]
    async fn what_the_own_log_says_counts_once_it_is_not_older() {
        let (gossip, node) = (Gossip::default(), NodeId("new".into()));
        assert!(!gossip.has(&node, (0, 0)));
        gossip.note((2, 7), BTreeSet::from([node.clone()]));
        gossip.note((2, 5), BTreeSet::new());
        assert!(gossip.has(&node, (1, 9)) && !gossip.has(&NodeId("other".into()), (1, 9)));
        assert!(!gossip.has(&node, (2, 7)), "a removed node was admitted");

        // One that was removed may say anything, and has it believed for a while at most.
        gossip.note((u64::MAX, 0), BTreeSet::from([NodeId("friend".into())]));
        tokio::time::advance(GOSSIP_TTL).await;
        assert!(!gossip.has(&NodeId("friend".into()), (2, 7)));
        gossip.note((2, 8), BTreeSet::from([node.clone()]));
        assert!(gossip.has(&node, (2, 7)));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn who_was_let_in_while_this_node_was_away_is_answered_and_a_stranger_is_not() {
        let dir = tempfile::tempdir().expect("a directory");
        let log = start(options_of_several(dir.path(), false), Box::new(Fake::default()), None)
            .await
            .expect("starts");
        log.open_mesh().await.expect("has a port");
        let (knows, new, stranger) = (mesh(2).await, mesh(3).await, mesh(4).await);
        knows.serve(Arc::new(InformedMember(new.own().clone())));
        let member =
            Member { name: knows.own().0.clone(), addresses: knows.addresses(), ..Member::default() };
        let one = log.membership.change_lock.lock().await;
        let known = ChangeMembers::AddNodes(BTreeMap::from([(7, member)]));
        log.membership.change(known).await.expect("is decided");
        drop(one);

        let own = log.consensus.mesh().expect("is open");
        for node in [&new, &stranger] {
            node.learn(own.own(), own.addresses());
        }
        let limit = Duration::from_secs(10);
        let mut tries = 0;
        while let Err(refused) = new.request(own.own(), &Request::Waiting, limit).await {
            assert!(matches!(refused, MeshError::Refused { .. }), "{refused:?}");
            tries += 1;
            assert!(tries < 600, "it is refused for ever");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        assert!(tries > 0, "it was a member before anybody said so");
        let refused = stranger.request(own.own(), &Request::Waiting, limit).await;
        assert!(matches!(refused, Err(MeshError::Refused { .. })), "{refused:?}");
        log.stop().await.expect("stops");
    }
}
