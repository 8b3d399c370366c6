//! The in-process node that `stead-node` offers to tests.

use serde_json::Value;
use stead_gateway_api::ApiModule;
use stead_module::codes;
use stead_node::testing::TestNode;

#[tokio::test(flavor = "multi_thread")]
async fn members_share_their_data_and_leave_no_files() {
    let first = TestNode::start(|node| node.module(ApiModule)).await.unwrap();
    let second = first.add_member(|node| node.module(ApiModule)).await.unwrap();
    first.call("PUT buckets/photos", Value::Null).await.unwrap();
    let buckets = second.call("GET buckets", Value::Null).await.unwrap();
    assert_eq!(buckets["items"][0]["name"], "photos");
    let failure = second.call("GET nothing", Value::Null).await.unwrap_err();
    assert!(failure.is(codes::INVALID), "{failure}");
    for node in [second, first] {
        let data = node.data().to_owned();
        node.stop().await.unwrap();
        assert!(!data.exists());
    }
}
