//! Two ends of the mesh on loopback: who may ask for what.

use super::wire::{JoinRequest, Reply, Request};
use super::{Incarnation, Mesh, MeshError, MeshOptions, Relay, Service};

mod relay;
mod version;

use async_trait::async_trait;
use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use stead_event::{NodeId, cids};
use stead_runtime::Tasks;

pub(super) const LIMIT: Duration = Duration::from_secs(10);

/// Answers everything with "done", and takes everybody for a member or nobody.
pub(super) struct RpcHandler(pub AtomicBool);

#[async_trait]
impl Service for RpcHandler {
    fn is_member(&self, _node: &NodeId) -> bool {
        self.0.load(Ordering::SeqCst)
    }

    fn refused(&self) {}

    fn superseded(&self, _by: &NodeId, _why: &str) {
        self.0.store(false, Ordering::SeqCst);
    }

    async fn answer(&self, _from: NodeId, _ask: Request) -> Reply {
        Reply::Done
    }
}

pub(super) async fn mesh(key: u8) -> Arc<Mesh> {
    mesh_by(key, None).await
}

async fn mesh_by(key: u8, relay: Option<Relay>) -> Arc<Mesh> {
    let options = MeshOptions {
        secret: [key; 32],
        listen: ([127, 0, 0, 1], 0).into(),
        relay,
        tasks: Tasks::new(),
        incarnation: Incarnation::new(key.into()),
    };
    Mesh::start(options).await.expect("has a port")
}

fn knock(drawn: &str) -> Request {
    Request::Knock(JoinRequest {
        drawn: drawn.to_owned().into(),
        label: "attic".into(),
        addresses: Vec::new(),
        release: "0.1.0".into(),
        witness: false,
        facts: stead_placement::Facts::default(),
        features: Default::default(),
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stranger_may_knock_and_nothing_else() {
    let (member, stranger) = (mesh(1).await, mesh(2).await);
    let answers = Arc::new(RpcHandler(AtomicBool::new(false)));
    member.serve(answers.clone());
    stranger.learn(member.own(), member.addresses());
    let to = member.own().clone();

    assert!(matches!(stranger.request(&to, &knock("ABCDEF"), LIMIT).await, Ok(Reply::Done)));
    let refused = stranger.request(&to, &Request::ReadIndex, LIMIT).await;
    assert!(matches!(refused, Err(MeshError::Refused { .. })), "{refused:?}");
    assert!(stranger.refusers().contains(&to), "it does not notice why");
    let long = stranger.request(&to, &knock(&"A".repeat(100_000)), LIMIT).await;
    assert!(!matches!(long, Ok(Reply::Done)), "a stranger's message is short: {long:?}");

    answers.0.store(true, Ordering::SeqCst);
    assert!(matches!(stranger.request(&to, &Request::ReadIndex, LIMIT).await, Ok(Reply::Done)));
    assert!(stranger.refusers().is_empty(), "it was let in since");
    let block = Bytes::from(vec![7; 1 << 20]);
    let blocks = Request::Put(vec![(cids::raw(&block), block)]);
    assert!(matches!(stranger.request(&to, &blocks, LIMIT).await, Ok(Reply::Done)));
}

/// See [`super::transport`].
#[tokio::test(flavor = "multi_thread")]
async fn neither_peer_sends_ack_frequency_frames() {
    let (server, client) = (mesh(1).await, mesh(2).await);
    server.serve(Arc::new(RpcHandler(AtomicBool::new(true))));
    client.learn(server.own(), server.addresses());
    let stats = client.connection(server.own()).await.expect("connects").stats();
    for frames in [stats.frame_tx, stats.frame_rx] {
        assert!(frames.stream > 0 && frames.ack_frequency == 0, "{frames:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_right_address_with_another_key_behind_it_is_not_the_node() {
    let (there, asking) = (mesh(1).await, mesh(2).await);
    there.serve(Arc::new(RpcHandler(AtomicBool::new(true))));
    let expected = mesh(3).await.own().clone();
    asking.learn(&expected, there.addresses());
    let asked = asking.request(&expected, &Request::ReadIndex, LIMIT).await;
    assert!(matches!(asked, Err(MeshError::Unreachable { .. })), "{asked:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_requests_share_a_connection_attempt() {
    let (client, peer) = (mesh(1).await, mesh(2).await);
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").expect("has a port");
    client.learn(peer.own(), silent.local_addr());
    let requests = futures::future::join_all((0..100).map(|_| client.reach(peer.own())));
    // One attempt for each request would take five minutes.
    let results = tokio::time::timeout(super::CONNECT * 20, requests).await;
    assert!(results.expect("the attempts are shared").iter().all(Result::is_err));

    peer.serve(Arc::new(RpcHandler(AtomicBool::new(true))));
    client.relearn(peer.own(), peer.addresses());
    client.reach(peer.own()).await.expect("a later request tries again");
}

#[tokio::test(flavor = "multi_thread")]
async fn who_looks_for_a_node_ends_with_the_mesh() {
    let (asking, absent) = (mesh(1).await, mesh(2).await.own().clone());
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").expect("has a port");
    asking.hear(&absent, silent.local_addr());
    let serve_request = Request::ReadIndex;
    let closing = async {
        while asking.finding.list().is_empty() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        asking.close().await;
    };
    let (asked, ()) = tokio::join!(asking.request(&absent, &serve_request, LIMIT), closing);
    assert!(matches!(asked, Err(MeshError::Unreachable { .. })), "{asked:?}");
    assert!(asking.finding.list().is_empty(), "an endpoint is left open");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_is_found_at_its_address_whatever_else_is_said_of_it() {
    let (there, liar, asking) = (mesh(1).await, mesh(2).await, mesh(3).await);
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").expect("has a port");
    for node in [&there, &liar] {
        node.serve(Arc::new(RpcHandler(AtomicBool::new(true))));
    }
    let name = there.own().clone();

    // First only what is wrong is heard: another node that answers, and an address that never does.
    asking.hear(&name, liar.addresses());
    asking.hear(&name, silent.local_addr());
    let asked = asking.request(&name, &Request::ReadIndex, LIMIT).await;
    assert!(matches!(asked, Err(MeshError::Unreachable { .. })), "{asked:?}");

    // The correct address connects at once, without waiting for the unresponsive one to time out.
    asking.hear(&name, there.addresses());
    let began = tokio::time::Instant::now();
    let asked = asking.request(&name, &Request::ReadIndex, LIMIT).await;
    assert!(matches!(asked, Ok(Reply::Done)), "{asked:?}");
    assert!(began.elapsed() < super::CONNECT, "{:?}", began.elapsed());

    // A person's wrong word is refused, and not remembered.
    assert!(asking.find_at(&name, &liar.addresses()).await.is_err());
    assert!(asking.find_at(&name, &there.addresses()).await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_opened_before_serving_carries_requests_both_ways() {
    let (member, joiner) = (mesh(1).await, mesh(2).await);
    member.serve(Arc::new(RpcHandler(AtomicBool::new(true))));
    joiner.learn(member.own(), member.addresses());
    joiner.reach(member.own()).await.expect("connects");
    joiner.serve(Arc::new(RpcHandler(AtomicBool::new(true))));
    let reply = member.request(joiner.own(), &Request::ReadIndex, LIMIT).await;
    assert!(matches!(reply, Ok(Reply::Done)), "{reply:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_opened_before_admission_carries_requests_to_the_new_member() {
    let (member, joiner) = (mesh(1).await, mesh(2).await);
    let admitted = Arc::new(RpcHandler(AtomicBool::new(false)));
    member.serve(admitted.clone());
    joiner.serve(Arc::new(RpcHandler(AtomicBool::new(true))));

    // The member knows no address of the joiner, so it cannot dial it.
    joiner.learn(member.own(), member.addresses());
    joiner.request(member.own(), &knock("ABCDEF"), LIMIT).await.expect("the join request is accepted");
    admitted.0.store(true, Ordering::SeqCst);

    joiner.request(member.own(), &knock("ABCDEF"), LIMIT).await.expect("the join request is accepted");
    assert_eq!(member.session(joiner.own()), None, "the joiner has no grant yet");

    joiner.request(member.own(), &Request::ReadIndex, LIMIT).await.expect("a member's request is accepted");
    let reply = member.request(joiner.own(), &Request::ReadIndex, LIMIT).await;
    assert!(matches!(reply, Ok(Reply::Done)), "{reply:?}");
}
