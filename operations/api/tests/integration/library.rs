//! The administrative methods of `Node`, checked against the API.

use crate::common::{Client, builder};
use serde_json::json;
use stead_module::codes;
use stead_node::wire;

#[tokio::test(flavor = "multi_thread")]
async fn maintenance_keeps_live_objects() {
    let dir = tempfile::tempdir().unwrap();
    let node = builder(dir.path()).start().await.unwrap();
    let (client, content) = (Client::owner(&node), json!("x".repeat(100_000)));
    client.call("PUT buckets/data").await;
    client.send("PUT objects/data/key", content.clone()).await;
    assert_eq!(node.status().await.unwrap().objects, 1);
    assert!(node.collect_garbage(wire::Collect::default()).await.unwrap().reachable > 0);
    let scrubbed = node.scrub(None).await.unwrap();
    assert!(scrubbed.complete && scrubbed.blocks > 0 && scrubbed.damaged.is_empty());
    assert!(node.rebuild_views().await.unwrap().equal);
    assert_eq!(node.doctor().await.health, Some(node.health().await));
    assert_eq!(client.call("GET objects/data/key").await, (200, content));
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_need_a_valid_document_and_the_current_revision() {
    let dir = tempfile::tempdir().unwrap();
    let node = builder(dir.path()).start().await.unwrap();
    let set = |document: &str| {
        node.set_settings(wire::SetConfig { document: document.into(), ..Default::default() })
    };
    let document = "[drain]\nseconds = 7\n";
    assert!(set("nonsense = 1").await.unwrap_err().is(codes::CONFIG));
    assert_eq!(set(document).await.unwrap().revision, 1);
    assert!(set("").await.is_err());
    assert_eq!(node.settings().await.unwrap().document, document);
    assert_eq!(Client::owner(&node).call("GET config").await.1["document"], document);
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_joins_and_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let node = builder(&dir.path().join("a")).start().await.unwrap();
    let ticket = node.ticket().await.unwrap().parse().unwrap();
    let (sender, mut codes) = tokio::sync::mpsc::unbounded_channel();
    let joining = builder(&dir.path().join("b")).join(ticket, move |code| _ = sender.send(code.to_owned()));
    let approval = async { node.approve(&codes.recv().await.unwrap()).await };
    let (member, id) = tokio::try_join!(joining.start(), approval).unwrap();
    assert_eq!(member.status().await.unwrap().node, id);
    assert_eq!(node.cluster().await.unwrap().nodes.len(), 2);
    assert!(node.remove_member("no-such-node", false).await.is_err());
    member.stop().await.unwrap();
    node.remove_member(&id, true).await.unwrap();
    assert_eq!(node.cluster().await.unwrap().nodes.len(), 1);
    node.stop().await.unwrap();
}
