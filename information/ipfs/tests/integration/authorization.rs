//! The IPFS service authorizes its callers.
#![allow(clippy::unwrap_used)] // in tests

use crate::common::{Node, assert_denied, frames};
use stead_ipfs::{ImportRequest, IpfsService};

#[tokio::test]
async fn unauthorized_callers_are_refused_and_change_nothing() {
    let node = Node::with_bucket("box").await;
    let ipfs = IpfsService::from(node.objects.clone());
    let cid = node.put("box", "a", b"private").await.cid;
    ipfs.publish("box", "public", node.caller()).await.unwrap();
    let mut callers = node.outsiders().await;
    callers.push(node.user("bob", false, &[]).await);
    callers.push(node.user("reader", true, &["box"]).await);
    let before = node.position();
    for caller in callers {
        assert_denied(ipfs.publish("box", "", caller.clone()).await);
        assert_denied(ipfs.unpublish("box", "public", caller.clone()).await);
        assert_denied(ipfs.unpin("box", "a", cid, caller.clone()).await);
        let request = ImportRequest { bucket: "box".into(), key: "a".into(), partial: false, caller };
        assert_denied(ipfs.import_car(request.clone(), frames(b"", 1)).await);
        assert_denied(ipfs.pin_from(request, cid, &[], |_| {}).await);
    }
    assert_eq!(node.position(), before);
}
