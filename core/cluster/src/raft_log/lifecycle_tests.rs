//! Stopping, cancellation and feature reports, with real endpoints on loopback.

use crate::testing::{Fake, options_of_several};
use crate::types::Member;
use crate::{JoinOptions, RaftLog, join, start};
use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_runtime::{Rng, Tasks};

pub(super) async fn eventually(what: &str, condition: impl Fn() -> bool) {
    for _ in 0..1000 {
        if condition() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("timed out waiting for {what}");
}

fn is_free(port: u16) -> bool {
    UdpSocket::bind(("127.0.0.1", port)).is_ok()
}

fn has_open_files(dir: &Path) -> bool {
    let mut files = std::fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    files.any(|file| file.path().read_link().is_ok_and(|path| path.starts_with(dir)))
}

async fn founder(dir: &Path, machine: &Fake, port: u16) -> Arc<RaftLog> {
    let mut options = options_of_several(dir, false);
    let peers = options.peers.as_mut().unwrap();
    peers.listen.set_port(port);
    peers.announce = true;
    options.node = NodeId::from_public_key(iroh::SecretKey::from_bytes(&peers.secret).public().as_bytes());
    start(options, Box::new(machine.clone()), None).await.unwrap()
}

pub(super) fn joiner(features: BTreeSet<String>) -> JoinOptions {
    JoinOptions {
        secret: [2; 32],
        listen: ([127, 0, 0, 1], 0).into(),
        relay: None,
        label: "joiner".into(),
        release: "test".into(),
        witness: false,
        facts: Default::default(),
        run_id: 2,
        features,
    }
}

/// The report of a node without modules.
pub(super) fn no_modules() -> BTreeSet<String> {
    ["module-events".into()].into()
}

fn kv() -> BTreeSet<String> {
    ["module-events".into(), "kv.1".into()].into()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_node_releases_everything_and_restarts_on_its_port() {
    let (dir, machine, mut port) = (tempfile::tempdir().unwrap(), Fake::default(), 0);
    for _ in 0..3 {
        let log = founder(dir.path(), &machine, port).await;
        port = log.ticket().await.unwrap().addresses[0].port();
        let [a, b, c, d] = [(); 4].map(|()| log.clone());
        log.on_cluster_stop(Box::new(move || a.mark_awake()));
        log.on_wake(Box::new(move |_| unreachable!("{}", b.served())));
        log.on_peer_request(Box::new(move |_| unreachable!("{}", c.served())));
        log.require_features(Box::new(move || unreachable!("{}", d.served())));
        let (consensus, tasks) = (Arc::downgrade(&log.consensus), log.consensus.tasks.parent().clone());
        log.stop().await.unwrap();
        drop(log);
        assert_eq!(consensus.strong_count(), 0);
        eventually("tasks and files", || tasks.list().is_empty() && !has_open_files(dir.path())).await;
    }
    let runtime = tokio::runtime::Handle::current().metrics();
    eventually("the port and library tasks", || is_free(port) && runtime.num_alive_tasks() == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_start_releases_everything() {
    let dir = tempfile::tempdir().unwrap();
    for delay_ms in [0, 500] {
        // A member without peers waits for a leader.
        let options = options_of_several(dir.path(), true);
        let tasks = options.tasks.clone();
        let starting = start(options, Box::new(Fake::default()), None);
        assert!(tokio::time::timeout(Duration::from_millis(delay_ms), starting).await.is_err());
        let runtime = tokio::runtime::Handle::current().metrics();
        eventually("tasks", || tasks.list().is_empty() && runtime.num_alive_tasks() == 0).await;
        eventually("files", || !has_open_files(dir.path())).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_join_releases_its_port() {
    let dir = tempfile::tempdir().unwrap();
    let log = founder(dir.path(), &Fake::default(), 0).await;
    let (ticket, rng, tasks) = (log.ticket().await.unwrap(), Rng::system(), Tasks::new());
    let joins = &log.membership.joins;
    tokio::select! {
        _ = join(&ticket, joiner(kv()), &|_| (), (&rng, &tasks)) => panic!("not approved"),
        () = eventually("the request", || !joins.waiting().is_empty()) => {}
    }
    let (_, request) = joins.find(&joins.waiting()[0].2).unwrap().unwrap();
    eventually("the port", || is_free(request.addresses[0].port()) && tasks.list().is_empty()).await;
    log.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn features_gate_joins_and_survive_a_restart() {
    let (dir, machine) = (tempfile::tempdir().unwrap(), Fake::default());
    let log = founder(dir.path(), &machine, 0).await;
    assert_eq!(log.members_lacking("kv.1").len(), 1);
    log.report_features(kv());
    assert_eq!(log.members_lacking("kv.1"), [], "a single node needs no mesh");
    log.require_features(Box::new(kv));
    log.set_join_secrets(Box::new(|_| Ok("secret".into())));
    let (ticket, rng, tasks) = (log.ticket().await.unwrap(), Rng::system(), Tasks::new());
    let join_with = |features| join(&ticket, joiner(features), &|_| (), (&rng, &tasks));
    let refusal = join_with(no_modules()).await.err().unwrap().to_string();
    assert!(refusal.contains("this cluster uses: kv.1"), "{refusal}");
    let approve = async {
        eventually("the request", || !log.membership.joins.waiting().is_empty()).await;
        log.approve(&log.pending_joins().await[0].code).await.unwrap()
    };
    let (joined, node) = tokio::join!(join_with(kv()), approve);
    drop(joined.unwrap());
    assert_eq!(log.members_lacking("kv.1"), []);

    // A follower whose copy was stripped gets one new entry; a lagging follower gets none.
    let seen = log.consensus.membership_id();
    for _ in 0..2 {
        log.membership.record_features(&node, kv(), seen).await.unwrap();
        assert_eq!(log.consensus.membership_id().1, seen.1 + 1);
    }
    let old = Member { name: "old".into(), ..Member::default() };
    log.consensus.raft.add_learner(99, old, false).await.unwrap();
    log.stop().await.unwrap();
    drop(log);
    eventually("files", || !has_open_files(dir.path())).await;

    let log = founder(dir.path(), &machine, 0).await;
    assert_eq!(log.members_lacking("kv.1"), [(NodeId("old".into()), String::new())]);
    assert_eq!(log.members_lacking("kv.2").len(), 3);
    log.stop().await.unwrap();
}
