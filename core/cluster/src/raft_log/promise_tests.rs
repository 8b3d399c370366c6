//! A voter that was restarted keeps what it promised before, and one that is being started can be stopped.

use super::*;
use crate::consensus::{START_WAIT, begin, open_wal};
use crate::machine::MachineThread;
use crate::mesh::{Reply, Request, Service, WireVoteRequest};
use crate::rpc::RpcHandler;
use crate::testing::{Fake, append, options, options_of_several};
use crate::types::Member;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use stead_event::NodeId;
use stead_placement::votes::ELECTION_MS;
use tokio::time::Instant;

/// A log whose newest entry makes node 2 a voter too, as a crash leaves it.
async fn of_two_voters(dir: &std::path::Path, machine: &Fake) {
    let log = start(options(dir), Box::new(machine.clone()), None).await.expect("starts");
    log.append(append(0, 0)).await.expect("is accepted");
    let other = Member { name: "02".repeat(32), ..Member::default() };
    log.consensus.raft.add_learner(2, other, false).await.expect("is added");
    // Decided by both, and the other does not exist.
    let voters = log.consensus.raft.change_membership([1, 2], false);
    let decided = tokio::time::timeout(Duration::from_millis(300), voters).await;
    assert!(decided.is_err(), "it cannot be decided");
    let _ = log.consensus.raft.shutdown().await;
    log.consensus.wal.stop().await;
    log.consensus.machine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_was_restarted_does_not_vote_until_its_promises_have_run_out() {
    let dir = tempfile::tempdir().expect("a directory");
    let machine = Fake::default();
    of_two_voters(dir.path(), &machine).await;
    let options = options_of_several(dir.path(), true);
    let wal = open_wal(&options, None).await.expect("opens");
    let thread = MachineThread::start(Box::new(Fake::default()), Default::default(), None, &options.tasks)
        .expect("starts");
    let began = Instant::now();
    let log = RaftLog::new(begin(&options, &wal, &thread).await.expect("begins"));
    let answers = RpcHandler::new(Arc::downgrade(&log.membership));
    let request = |transfer| {
        Request::Vote(WireVoteRequest {
            vote: (100, 2, false),
            last: Some((100, 1_000)),
            transfer,
            pre: false,
        })
    };
    let from = NodeId("02".repeat(32));
    let refused = answers.answer(from.clone(), request(false)).await;
    assert!(matches!(refused, Reply::Refused(_)), "{refused:?}");
    let known = log.consensus.raft.wait(Some(Duration::from_secs(1)));
    known.metrics(|metrics| metrics.current_term > 0, "it has a term").await.expect("soon");
    let term = log.status().term;
    tokio::time::sleep_until(began + Duration::from_millis(ELECTION_MS.1 - 100)).await;
    assert_eq!(log.status().term, term, "it does not stand for election either");
    tokio::time::sleep_until(began + Duration::from_millis(ELECTION_MS.1 + 100)).await;
    let granted = answers.answer(from, request(false)).await;
    assert!(matches!(&granted, Reply::Vote(vote) if vote.granted), "{granted:?}");
    let _ = log.consensus.raft.shutdown().await;
    wal.stop().await;
    thread.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_told_to_stop_while_it_starts_ends_its_start_and_later_itself() {
    let dir = tempfile::tempdir().expect("a directory");
    of_two_voters(dir.path(), &Fake::default()).await;
    let options = options_of_several(dir.path(), true);
    let wal = open_wal(&options, None).await.expect("opens");
    let thread = MachineThread::start(Box::new(Fake::default()), Default::default(), None, &options.tasks)
        .expect("starts");
    let log = RaftLog::new(begin(&options, &wal, &thread).await.expect("begins"));
    log.consensus.request_stop();
    let waited = log.membership.catch_up(START_WAIT).await;
    assert!(matches!(waited, Err(ClusterError::Stopped)), "{waited:?}");
    let ended = Arc::new(AtomicU64::new(0));
    let count = ended.clone();
    log.on_cluster_stop(Box::new(move || {
        count.fetch_add(1, Ordering::SeqCst);
    }));
    assert_eq!(ended.load(Ordering::SeqCst), 1, "it was told before anybody said how");
    log.consensus.request_stop();
    assert_eq!(ended.load(Ordering::SeqCst), 2);
    let _ = log.consensus.raft.shutdown().await;
    wal.stop().await;
    thread.stop().await;
}
