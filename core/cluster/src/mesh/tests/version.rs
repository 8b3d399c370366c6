//! The handshake with members of an outdated protocol version.

use super::{LIMIT, RpcHandler, mesh};
use crate::mesh::{Incarnation, Mesh, MeshOptions, Reply, Request, UPGRADE_STEP};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use stead_runtime::Tasks;

/// A mesh with the protocol version of release 3c48d1b.
async fn outdated_mesh(key: u8) -> Arc<Mesh> {
    let options = MeshOptions {
        secret: [key; 32],
        listen: ([127, 0, 0, 1], 0).into(),
        relay: None,
        tasks: Tasks::new(),
        incarnation: Incarnation { start: 3, run_id: 99, version: 3 },
    };
    Mesh::start(options).await.expect("has a port")
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outdated_member_is_refused_in_both_directions_until_it_is_upgraded() {
    let new = mesh(1).await;
    let old = outdated_mesh(2).await;
    let old_service = Arc::new(RpcHandler(AtomicBool::new(true)));
    new.serve(Arc::new(RpcHandler(AtomicBool::new(true))));
    old.serve(old_service.clone());
    new.learn(old.own(), old.addresses());
    old.learn(new.own(), new.addresses());

    for (from, to) in [(&old, &new), (&new, &old)] {
        let reply = from.request(to.own(), &Request::ReadIndex, LIMIT).await;
        assert!(format!("{reply:?}").contains(UPGRADE_STEP), "{reply:?}");
    }
    assert!(new.outdated(old.own()).is_some());
    assert!(old_service.0.load(Ordering::SeqCst), "the old member must not be told to stop");

    old.close().await;
    let upgraded = mesh(2).await;
    upgraded.serve(Arc::new(RpcHandler(AtomicBool::new(true))));
    new.relearn(upgraded.own(), upgraded.addresses());

    let reply = new.request(upgraded.own(), &Request::ReadIndex, LIMIT).await;
    assert!(matches!(reply, Ok(Reply::Done)), "{reply:?}");
    assert_eq!(new.outdated(upgraded.own()), None);
}
