//! Copies and moves between buckets, and the hard links of undeleted files.

use serde_json::{Value, json};
use stead_files::{Files, FilesModule, NewFile, Node};
use stead_gateway_api::ApiModule;
use stead_module::auth::{Caller, Identity};
use stead_node::testing::TestNode;

async fn start() -> TestNode {
    let node = TestNode::start(|node| node.module(ApiModule).module(FilesModule)).await.unwrap();
    for route in ["PUT buckets/one", "PUT buckets/two"] {
        node.call(route, Value::Null).await.unwrap();
    }
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_keeps_both_sides_of_a_conflict() {
    let node = start().await;
    for (path, content) in [("one/d/new", 1), ("one/d/other", 2), ("two/d/other", 3)] {
        node.call(&format!("PUT objects/{path}"), json!(content)).await.unwrap();
    }
    let mut request =
        json!({"bucket": "one", "from": "d/", "to_bucket": "two", "to": "d/", "delete_source": true});
    assert!(node.call("POST transfer", request.clone()).await.is_err());

    request["merge"] = json!(true);
    let done = node.call("POST transfer", request).await.unwrap();
    assert_eq!(done["skipped"][0]["key"], "d/other");
    for (path, content) in [("two/d/new", 1), ("one/d/other", 2), ("two/d/other", 3)] {
        let read = node.call(&format!("GET objects/{path}"), Value::Null).await.unwrap();
        assert_eq!(read, json!(content));
    }
    assert!(node.call("GET objects/one/d/new", Value::Null).await.is_err());
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undelete_joins_hard_links() {
    let node = start().await;
    {
        let caller = Caller::new(Identity::local("owner"), Default::default());
        let share = node.service::<Files>().unwrap().share("one", caller);
        let file = share.create(Node::ROOT, "a", &NewFile::default()).await.unwrap();
        share.link(file.node, Node::ROOT, "b").await.unwrap();
        for names in [&["a"][..], &["a", "b"], &["b", "a"]] {
            for name in names {
                share.remove(Node::ROOT, name, false).await.unwrap();
            }
            for name in names {
                node.call("POST undelete", json!({"bucket": "one", "key": name})).await.unwrap();
            }
            assert_eq!(share.resolve(&["a"]).await.unwrap().links, 2, "{names:?}");
        }
    }
    node.stop().await.unwrap();
}
