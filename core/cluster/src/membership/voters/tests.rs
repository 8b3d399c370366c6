//! Tests that the leader completes an interrupted change of voters.

use super::Successor;
use crate::machine::InstallProgress;
use crate::mesh::{Reply, Request, Service};
use crate::rpc::RpcHandler;
use crate::start;
use crate::testing::{Fake, options_of_several};
use crate::types::Payload;
use openraft::Membership;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

async fn wait_until(what: &str, is: impl Fn() -> bool) {
    for _ in 0..600 {
        if is() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("it never comes to it that {what}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_voters_that_was_interrupted_is_finished() {
    let dir = tempfile::tempdir().expect("a directory");
    let log =
        start(options_of_several(dir.path(), false), Box::new(Fake::default()), None).await.expect("starts");
    log.open_mesh().await.expect("has a port");
    // Any change finishes the one before: only the one that says where this node is comes by itself.
    let is_described = || {
        let mut members = log.consensus.members().into_iter();
        members.all(|(_, member)| !member.addresses.is_empty()) && log.membership.is_settled()
    };
    wait_until("the membership says where this node is", is_described).await;

    // Both sets of voters are this node, so that the first step is decided without others.
    let nodes: BTreeMap<_, _> = log.consensus.members().into_iter().collect();
    let both = vec![BTreeSet::from([log.consensus.number]); 2];
    let first_step = Membership::new(both, nodes).expect("is one");
    let appended = log.consensus.raft.append_membership(first_step, Payload::Blank, []).await;
    appended.expect("is decided");
    wait_until("one set of voters is left", || log.consensus.voter_sets().len() == 1).await;
    log.stop().await.expect("stops");
}

#[tokio::test(flavor = "multi_thread")]
async fn who_takes_a_log_over_is_not_proposed_to_lead() {
    let dir = tempfile::tempdir().expect("a directory");
    let log =
        start(options_of_several(dir.path(), false), Box::new(Fake::default()), None).await.expect("starts");
    let answers = RpcHandler::new(Arc::downgrade(&log.membership));
    let before = answers.answer(log.consensus.node.clone(), Request::HasRoom).await;
    assert!(matches!(before, Reply::Done), "{before:?}");
    *log.consensus.machine.install_progress.lock() = Some(InstallProgress::default());
    let meanwhile = answers.answer(log.consensus.node.clone(), Request::HasRoom).await;
    assert!(matches!(meanwhile, Reply::Refused(_)), "{meanwhile:?}");
    log.stop().await.expect("stops");
}

#[test]
fn the_lead_goes_rather_to_one_that_has_the_log_and_stays() {
    let successor = |installing_snapshot, drains, number| Successor {
        witness: false,
        installing_snapshot,
        drains,
        number,
    };
    let all = [successor(true, false, 1), successor(false, true, 2), successor(false, false, 3)];
    assert_eq!(all.iter().min(), Some(&successor(false, false, 3)));
    assert_eq!(all[..2].iter().min(), Some(&successor(false, true, 2)));
}
