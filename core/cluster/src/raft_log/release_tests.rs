//! Joins and requests between this release and earlier ones, which are imitated on loopback.

use super::lifecycle_tests::{eventually, joiner, no_modules};
use crate::mesh::{Incarnation, Mesh, MeshOptions, Reply, Request};
use crate::testing::{Fake, options_of_several};
use crate::types::Member;
use crate::{ClusterError, ClusterOptions, Endpoint, RaftLog, UPGRADE_STEP, join, start};
use bytes::Bytes;
use futures::FutureExt;
use openraft::errors::{ChangeMembershipError, ClientWriteError};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_runtime::{Rng, Tasks};

const TIMEOUT: Duration = Duration::from_secs(10);

fn node_options(dir: &Path, key: u8, member: bool) -> ClusterOptions {
    let mut options = options_of_several(dir, member);
    options.peers.as_mut().unwrap().secret = [key; 32];
    options.node = NodeId::from_public_key(iroh::SecretKey::from_bytes(&[key; 32]).public().as_bytes());
    options
}

/// A single-node cluster with an open mesh, which claims this protocol version.
async fn founder(dir: &Path, key: u8, version: u16) -> Arc<RaftLog> {
    let mut options = node_options(dir, key, false);
    let mesh = Mesh::start(MeshOptions {
        secret: [key; 32],
        listen: ([127, 0, 0, 1], 0).into(),
        relay: None,
        tasks: options.tasks.clone(),
        incarnation: Incarnation { start: 1, run_id: key.into(), version },
    });
    options.peers.as_mut().unwrap().endpoint = Some(Endpoint::new(mesh.await.unwrap()));

    let log = start(options, Box::new(Fake::default()), None).await.unwrap();
    log.set_join_secrets(Box::new(|_| Ok(Bytes::new())));
    log.announce().await.unwrap();
    log
}

/// Handles peer requests like release 2bb81c58.
fn imitate_2bb81c58(log: &RaftLog) {
    let refuse = |_| async { Err("no running module handles this request".to_owned()) }.boxed();
    log.on_peer_request(Box::new(refuse));
}

/// Handles peer requests like release 1d823f41.
fn imitate_1d823f41(log: &RaftLog) {
    log.on_peer_request(Box::new(|request| {
        assert_eq!(&request[..], br#"{"SharedSettings":null}"#);
        async { Ok(Bytes::new()) }.boxed()
    }));
}

/// Adds a member without a feature report, as the oldest releases stored them. Returns its mesh.
async fn add_peer(log: &RaftLog, version: u16, probe_reply: Reply) -> Arc<Mesh> {
    struct Peer(Reply);

    #[async_trait::async_trait]
    impl crate::mesh::Service for Peer {
        fn is_member(&self, _node: &NodeId) -> bool {
            true
        }

        fn refused(&self) {}

        fn superseded(&self, _by: &NodeId, why: &str) {
            panic!("told to stop: {why}");
        }

        async fn answer(&self, _from: NodeId, request: Request) -> Reply {
            match request {
                Request::Extension(_) => self.0.clone(),
                _ => Reply::Refused("not imitated".into()),
            }
        }
    }

    let mesh = Mesh::start(MeshOptions {
        secret: [9; 32],
        listen: ([127, 0, 0, 1], 0).into(),
        relay: None,
        tasks: Tasks::new(),
        incarnation: Incarnation { start: 1, run_id: 9, version },
    });
    let mesh = mesh.await.unwrap();
    mesh.serve(Arc::new(Peer(probe_reply)));
    mesh.learn(&log.consensus.node, log.consensus.mesh().unwrap().addresses());

    let member = Member { name: mesh.own().0.clone(), addresses: mesh.addresses(), ..Member::default() };

    // The founder's own membership change may still be uncommitted, and Raft allows only one at a time.
    while let Err(error) = log.consensus.raft.add_learner(9, member.clone(), false).await {
        let is_busy = matches!(
            error.api_error(),
            Some(ClientWriteError::ChangeMembershipError(ChangeMembershipError::InProgress(_)))
        );
        assert!(is_busy, "{error}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }

    eventually("the membership", || log.consensus.has_member(mesh.own())).await;
    mesh
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_judged_by_its_process_and_not_by_its_stored_report() {
    let unknown_request = Reply::Refused("no running module handles this request".into());
    let starting = Reply::Refused("this node is still starting".into());
    let cases = [
        (5, unknown_request.clone(), true),
        (5, Reply::Extension(Bytes::new()), false),
        (5, starting, false),
        (6, unknown_request, false),
    ];

    for (version, probe_reply, is_outdated) in cases {
        let dir = tempfile::tempdir().unwrap();
        let log = founder(dir.path(), 1, 6).await;
        let peer = add_peer(&log, version, probe_reply).await;

        let reply = peer.request(&log.consensus.node, &Request::Health, TIMEOUT).await;
        assert_eq!(format!("{reply:?}").contains(UPGRADE_STEP), is_outdated, "{version}: {reply:?}");
        assert_eq!(!log.outdated_peers().is_empty(), is_outdated);

        let reply = log.request_peer(peer.own(), Bytes::new(), TIMEOUT).await;
        assert_eq!(format!("{reply:?}").contains(UPGRADE_STEP), is_outdated, "{version}: {reply:?}");
        log.stop().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_of_1d823f41_passes_verification() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let old = founder(dirs[0].path(), 1, 5).await;
    imitate_1d823f41(&old);
    let options = admitted(&old, dirs[1].path()).await;

    // Only the check of the release runs, because the fake machine cannot install a snapshot.
    let consensus = crate::consensus::open(&options, Box::new(Fake::default()), Arc::default());
    let new = RaftLog::new(consensus.await.unwrap());
    new.open_mesh().await.unwrap();
    new.membership.leave_outdated_cluster().await.unwrap();
    new.consensus.verify(&old.consensus.node, false).await.unwrap();

    assert_eq!(old.peer_ids().len(), 1);
    old.stop().await.unwrap();
    // Stopping may fail in the middle of that snapshot.
    let _ = new.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outdated_node_cannot_join() {
    let dir = tempfile::tempdir().unwrap();
    let log = founder(dir.path(), 1, 6).await;
    let ticket = log.ticket().await.unwrap();
    let rng = Rng::system();
    let tasks = Tasks::new();

    let of_3c48d1b = BTreeSet::new();
    let of_2bb81c58 = BTreeSet::from(["module-events".to_owned(), "tls/changed".to_owned()]);
    for features in [of_3c48d1b, of_2bb81c58] {
        let joined = join(&ticket, joiner(features), &|_| panic!("got a code"), (&rng, &tasks)).await;
        let refusal = joined.err().unwrap().to_string();
        assert!(refusal.contains(UPGRADE_STEP), "{refusal}");
    }
    log.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_of_a_cluster_with_an_outdated_protocol_fails_before_approval() {
    let dir = tempfile::tempdir().unwrap();
    let old = founder(dir.path(), 1, 3).await;
    let ticket = old.ticket().await.unwrap();
    let rng = Rng::system();
    let tasks = Tasks::new();

    let joined = join(&ticket, joiner(no_modules()), &|_| panic!("got a code"), (&rng, &tasks)).await;

    assert!(matches!(joined, Err(ClusterError::Outdated(reason)) if reason.contains(UPGRADE_STEP)));
    old.stop().await.unwrap();
}

/// Joins the cluster of `log`, and returns the options for the new node's first start.
async fn admitted(log: &Arc<RaftLog>, dir: &Path) -> ClusterOptions {
    let mut options = node_options(dir, 2, true);
    let ticket = log.ticket().await.unwrap();

    let joining = join(&ticket, joiner(no_modules()), &|_| (), (&options.rng, &options.tasks));
    let approving = async {
        eventually("the request", || !log.membership.joins.waiting().is_empty()).await;
        log.approve(&log.pending_joins().await[0].code).await.unwrap();
    };
    let (joined, ()) = tokio::join!(joining, approving);
    let joined = joined.unwrap();

    options.number = joined.number;
    let peers = options.peers.as_mut().unwrap();
    peers.endpoint = Some(joined.endpoint);
    peers.known = joined.members;
    options
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_joined_an_outdated_cluster_leaves_it() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let old = founder(dirs[0].path(), 1, 5).await;
    imitate_2bb81c58(&old);
    let options = admitted(&old, dirs[1].path()).await;

    let started = start(options, Box::new(Fake::default()), None).await;

    let refusal = started.err().unwrap().to_string();
    assert!(refusal.contains(UPGRADE_STEP) && refusal.contains("has left"), "{refusal}");
    assert_eq!(old.peer_ids(), []);
    old.stop().await.unwrap();
}
