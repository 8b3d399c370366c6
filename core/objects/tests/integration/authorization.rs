//! Every service method refuses an unauthorized caller and changes nothing.
#![allow(clippy::unwrap_used)] // in tests

use crate::common::{Node, assert_denied};
use bytes::Bytes;
use futures::Stream;
use stead_auth::access::{AclSpec, Action};
use stead_event::body::{Scope, Versioning};
use stead_event::{Tenant, TextMap};
use stead_objects::*;

fn unread() -> impl Stream<Item = Result<Bytes, BodyError>> + Send {
    futures::stream::poll_fn(|_| panic!("the body was read before authorization"))
}

fn start(caller: Caller) -> StartUploadRequest {
    StartUploadRequest {
        bucket: "box".into(),
        key: "a".into(),
        headers: TextMap::new(),
        metadata: TextMap::new(),
        tags: TextMap::new(),
        lock: Lock::default(),
        acl: Default::default(),
        encryption: EncryptionMode::BucketDefault,
        checksum_algorithm: None,
        checksum_composite: None,
        caller,
    }
}

fn copy(bucket: &str, caller: Caller) -> CopyRequest {
    CopyRequest {
        source_bucket: "box".into(),
        source_key: "a".into(),
        source_version: None,
        source_at: None,
        source_etag: None,
        bucket: bucket.into(),
        key: "copy".into(),
        metadata: None,
        tags: None,
        lock: Lock::default(),
        acl: Default::default(),
        checksum_algorithm: None,
        encryption: EncryptionMode::BucketDefault,
        source_customer_key: None,
        single_part: false,
        expect: None,
        caller,
    }
}

async fn reads(node: &Node, caller: &Caller, upload: &str) {
    let (objects, who, now) = (&node.objects, &*caller.identity, node.position());
    for key in ["a", "missing"] {
        for (version, at) in [(None, None), (Some("null"), None), (None, Some(now))] {
            let get = GetRequest { who, version, at, ..node.request("box", key) };
            assert_denied(objects.head(&get));
            assert_denied(objects.head_for(&get, Action::GetObjectTagging, who));
            assert_denied(objects.head_since(&get, objects.snapshot()));
            assert_denied(objects.get(&get).await);
        }
    }
    assert_denied(objects.list(who, "box", &Default::default()));
    assert_denied(objects.list_at(who, "box", &Default::default(), now));
    assert_denied(objects.list_versions(who, "box", &Default::default()));
    assert_denied(objects.list_uploads(who, "box", &Default::default()));
    assert_denied(objects.list_parts(who, "box", "a", upload, 0, 10));
    let buckets = objects.list_buckets(who).unwrap_or_default();
    assert!(buckets.iter().all(|(name, _)| name != "box"));
}

async fn object_writes(node: &Node, caller: &Caller) {
    let objects = &node.objects;
    let put = PutRequest { caller: caller.clone(), ..node.put_request("box", "a") };
    assert_denied(objects.put(put, unread(), Verify::default()).await);
    assert_denied(objects.copy(copy("box", caller.clone())).await);
    assert_denied(objects.copy(copy("own", caller.clone())).await);
    let target = DeleteTarget { key: "a".into(), version: None, expect: None, bypass: false };
    assert_denied(
        objects
            .delete_many("box", vec![target.clone()], caller.clone())
            .await
            .and_then(|mut each| each.remove(0)),
    );
    let delete = DeleteRequest { bucket: "box".into(), target, caller: caller.clone() };
    assert_denied(objects.delete(delete).await);
    let due = Expiry { key: "a".into(), version: None, current: None, rule: "rule".into() };
    assert_denied(objects.expire("box", vec![due], caller).await);
}

async fn attribute_writes(objects: &Objects, caller: &Caller) {
    for tags in [TextMap::new(), TextMap::from([("k".into(), "v".into())])] {
        let tag =
            TagRequest { bucket: "box".into(), key: "a".into(), version: None, tags, caller: caller.clone() };
        assert_denied(objects.tag(tag).await);
    }
    let grant = AclRequest {
        bucket: "box".into(),
        key: "a".into(),
        version: None,
        acl: AclSpec::Unspecified,
        caller: caller.clone(),
    };
    assert_denied(objects.set_object_acl(grant).await);
    let retain = RetainRequest {
        bucket: "box".into(),
        key: "a".into(),
        version: None,
        retention: None,
        bypass: false,
        caller: caller.clone(),
    };
    assert_denied(objects.retain(retain).await);
    let hold = HoldRequest {
        bucket: "box".into(),
        key: "a".into(),
        version: None,
        hold: true,
        caller: caller.clone(),
    };
    assert_denied(objects.hold(hold).await);
}

async fn upload_writes(objects: &Objects, caller: &Caller, upload: &str) {
    assert_denied(objects.start_upload(start(caller.clone())).await);
    let part = PartRequest {
        bucket: "box".into(),
        key: "a".into(),
        upload: upload.into(),
        number: 1,
        customer_key: None,
        caller: caller.clone(),
    };
    assert_denied(objects.put_part(part.clone(), unread(), Verify::default()).await);
    let copy = PartCopyRequest {
        part,
        source_bucket: "box".into(),
        source_key: "a".into(),
        source_version: None,
        source_etag: None,
        source_customer_key: None,
        range: None,
    };
    assert_denied(objects.copy_part(copy).await);
    let complete = CompleteRequest {
        bucket: "box".into(),
        key: "a".into(),
        upload: upload.into(),
        parts: Vec::new(),
        checksum: None,
        size: None,
        expect: None,
        caller: caller.clone(),
    };
    assert_denied(objects.complete_upload(complete).await);
    assert_denied(objects.abort_upload("box", "a", upload, caller.clone()).await);
}

async fn configuration_writes(objects: &Objects, caller: &Caller) {
    for name in ["policy", "acl", "lifecycle", "notification", "custom"] {
        assert_denied(objects.configure_bucket("box", name, None, caller.clone()).await);
    }
    assert_denied(objects.delete_bucket("box", caller.clone()).await);
    assert_denied(objects.set_versioning("box", Versioning::Enabled, caller.clone()).await);
    assert_denied(objects.configure_lock("box", LockConfig::default(), caller.clone()).await);
    assert_denied(objects.set_bucket_acl("box", &AclSpec::Unspecified, caller.clone()).await);
    assert_denied(objects.put_policy("box", "{}".into(), caller.clone()).await);
    assert_denied(objects.set_public_access_block("box", None, caller.clone()).await);
    assert_denied(objects.set_ownership("box", None, caller.clone()).await);
    assert_denied(objects.set_redundancy("box", None, caller.clone()).await);
    assert_denied(objects.set_quorum("box", Quorum::default(), caller.clone()).await);
    assert_denied(objects.set_config(0, Default::default(), caller.clone()).await);
    let key = KeyRequest { name: "new".into(), scope: Scope::default(), given: None };
    assert_denied(objects.create_key(key, caller.clone()).await);
    assert_denied(objects.revoke_key(&caller.identity.access_key, caller.clone()).await);
}

#[tokio::test]
async fn unauthorized_callers_are_refused_and_change_nothing() {
    let node = Node::with_bucket("box").await;
    let (objects, context) = (&node.objects, node.objects.context());
    node.put("box", "a", b"private").await;
    let (upload, _) = objects.start_upload(start(node.caller())).await.unwrap();
    let outsiders = node.outsiders().await;
    let other_user = node.user("bob", false, &[]).await;
    objects.create_bucket("own", Default::default(), other_user.clone()).await.unwrap();
    let read_only = node.user("reader", true, &["box"]).await;
    let state = || (node.position(), context.views.position(&Tenant::system()), context.store.stat().blocks);
    let before = state();

    for caller in outsiders.iter().chain([&other_user]) {
        reads(&node, caller, &upload).await;
    }
    for caller in outsiders.iter().chain([&read_only]) {
        assert_denied(objects.create_bucket("new", BucketOptions::default(), caller.clone()).await);
    }
    for caller in outsiders.iter().chain([&other_user, &read_only]) {
        object_writes(&node, caller).await;
        attribute_writes(objects, caller).await;
        upload_writes(objects, caller, &upload).await;
        configuration_writes(objects, caller).await;
    }

    assert_eq!(state(), before);
    let get = GetRequest { who: &read_only.identity, ..node.request("box", "a") };
    assert_eq!(objects.head(&get).unwrap().size, 7);
}
