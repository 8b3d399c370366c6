//! Writes to a file that are not committed yet.

use serde_json::Value;
use stead_files::{ErrorKind, Files, FilesModule, NewFile, Node};
use stead_gateway_api::ApiModule;
use stead_module::auth::{Caller, Identity};
use stead_node::testing::TestNode;

#[tokio::test(flavor = "multi_thread")]
async fn every_sync_reports_the_deletion_that_dropped_writes() {
    let node = TestNode::start(|node| node.module(ApiModule).module(FilesModule)).await.unwrap();
    node.call("PUT buckets/box", Value::Null).await.unwrap();
    {
        let caller = Caller::new(Identity::local("owner"), Default::default());
        let share = node.service::<Files>().unwrap().share("box", caller);
        let new = NewFile::default();
        let unsaved = share.create(Node::ROOT, "unsaved", &new).await.unwrap().node;
        let saved = share.create(Node::ROOT, "saved", &new).await.unwrap().node;
        share.write(unsaved, 0, b"dropped").await.unwrap();
        let (_, verifier) = share.write(saved, 0, b"committed").await.unwrap();
        share.sync(saved).await.unwrap();
        for name in ["unsaved", "saved"] {
            share.remove(Node::ROOT, name, false).await.unwrap();
        }

        // The first attempt drops the writes, as a background commit would.
        for _ in 0..2 {
            assert_eq!(share.sync(unsaved).await.unwrap_err().kind, ErrorKind::Stale);
        }
        assert_eq!(share.sync(saved).await.unwrap(), verifier);
    }
    node.stop().await.unwrap();
}
