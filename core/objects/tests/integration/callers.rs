//! Authentication, condition keys, permits and module actions.
#![allow(clippy::unwrap_used)] // in tests

use crate::common::{Node, assert_denied};
use stead_auth::access::{AccessRequest, Action, Operation, Requirement};
use stead_auth::identity::Conditions;
use stead_auth::{Caller, Identity};
use stead_event::Via;
use stead_objects::{GetRequest, ObjectError};

const TLS_FROM_LAN: &str = r#"{"Version": "2012-10-17", "Statement": [{
    "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::box/*",
    "Condition": {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}, "Bool": {"aws:SecureTransport": "true"}}}]}"#;

async fn with_policy() -> Node {
    let node = Node::with_bucket("box").await;
    node.put("box", "a", b"1").await;
    node.put("box", "b", b"2").await;
    node.objects.put_policy("box", TLS_FROM_LAN.into(), node.caller()).await.unwrap();
    node
}

fn visitor(remote: &str, secure: bool) -> Caller {
    let via = Via { remote: Some(remote.into()), ..Via::default() };
    Caller::for_request(&Identity::anonymous(), via, Conditions { secure, keys: Vec::new() })
}

fn read(node: &Node, caller: &Caller, key: &str, at: Option<u64>) -> Result<(), ObjectError> {
    let get = GetRequest { who: &caller.identity, at, ..node.request("box", key) };
    node.objects.head(&get).map(drop)
}

#[tokio::test]
async fn policies_see_the_source_address_and_transport() {
    let node = with_policy().await;
    read(&node, &visitor("192.0.2.1:9", true), "a", None).unwrap();
    assert_denied(read(&node, &visitor("192.0.2.1:9", false), "a", None));
    assert_denied(read(&node, &visitor("198.51.100.1:9", true), "a", None));
}

#[tokio::test]
async fn a_permit_covers_one_action_on_one_object_in_one_request() {
    let node = with_policy().await;
    let context = node.objects.context();
    let request = visitor("192.0.2.1:9", true);
    let session = Caller::new(request.identity.clone(), request.via.clone());
    for caller in [&request, &session] {
        let ask = |action| AccessRequest::object(&caller.identity, action, "box", "a");
        context.access().permit(&ask(Action::GetObject), Requirement::Allowed).unwrap();
        context.access().permit(&ask(Action::PutObject), Requirement::NotDenied).unwrap();
        assert_denied(context.access().permit(&ask(Action::PutObject), Requirement::Allowed));
        assert_denied(context.authorize_action(&ask(Action::PutObject)));
    }
    node.objects.configure_bucket("box", "policy", None, node.caller()).await.unwrap();
    read(&node, &request, "a", None).expect("the policy is not evaluated again");
    assert_denied(read(&node, &request, "b", None));
    assert_denied(read(&node, &request, "a", Some(node.position())));
    assert_denied(read(&node, &session, "a", None));
}

#[tokio::test]
async fn a_scoped_key_reads_no_history_from_before_its_creation() {
    let node = Node::with_bucket("box").await;
    let old = node.put("box", "a", b"old").await.position;
    let new = node.put("box", "a", b"new").await.position;
    let caller = node.user("app", false, &["box"]).await;
    read(&node, &caller, "a", Some(new)).unwrap();
    assert_denied(read(&node, &caller, "a", Some(old)));
    assert_denied(node.objects.list_at(&caller.identity, "box", &Default::default(), old));
}

#[tokio::test]
async fn module_actions_follow_the_access_key() {
    let node = Node::new();
    let context = node.objects.context();
    let (get, set) = (Operation::read("kv:Get", "box/a"), Operation::write("kv:Set", "box/a"));
    let flush = Operation::administer("kv:Flush", "box");
    for caller in node.outsiders().await {
        for operation in [get, set, flush] {
            assert_denied(context.authorize(&caller, operation));
        }
    }
    let reader = node.user("reader", true, &[]).await;
    context.authorize(&reader, get).unwrap();
    assert_denied(context.authorize(&reader, set));
    assert_denied(context.authorize(&node.user("uploader", false, &["box"]).await, get));
    let writer = node.user("writer", false, &["kv/box"]).await;
    context.authorize(&writer, set).unwrap();
    assert_denied(context.authorize(&writer, flush));
    context.authorize(&node.caller(), flush).unwrap();
    for key in [writer.identity.access_key.as_str(), "unknown", ""] {
        for secret in ["", reader.identity.secret()] {
            assert_denied(context.authenticate(key, secret, Via::default(), false));
        }
    }
}
