//! Open files, locks, and the rule that a file and a folder have different names.

use crate::common::{Node, frames};
use std::sync::Arc;
use stead_objects::file_protocols::{BucketUsage, Changes, FileProtocols, Hold, HoldKind};
use stead_objects::{DeleteTarget, Expiry, ObjectError, Objects, Verify};

/// Serves the bucket `nas`, in which Ben has the file `open` open.
struct Protocols;

#[async_trait::async_trait]
impl FileProtocols for Protocols {
    fn usage(&self, bucket: &str) -> Result<BucketUsage, ObjectError> {
        let is_served = bucket == "nas";
        Ok(BucketUsage {
            is_file_system: is_served,
            may_have_range_locks: is_served,
            ..BucketUsage::default()
        })
    }

    async fn holds(self: Arc<Self>, changes: &Changes<'_>, _: BucketUsage) -> Result<Vec<Hold>, ObjectError> {
        let hold = Hold { key: "open".into(), kind: HoldKind::ShareMode, user: Some("ben".into()) };
        Ok(Vec::from_iter(changes.keys.iter().any(|(key, _)| key == "open").then_some(hold)))
    }

    async fn enable_folder_precondition(&self) -> bool {
        // Lets a racing request pass its own check before this one appends.
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        true
    }
}

fn serve(node: &Node) -> Arc<dyn FileProtocols> {
    let protocols: Arc<dyn FileProtocols> = Arc::new(Protocols);
    node.objects.context().set_file_protocols(Arc::downgrade(&protocols));
    protocols
}

async fn put(node: &Node, objects: &Objects, bucket: &str, key: &str) -> Result<(), ObjectError> {
    let verify = Verify { content_length: Some(1), ..Verify::default() };
    objects.put(node.put_request(bucket, key), frames(b"x", 1), verify).await.map(drop)
}

fn is_conflict(result: &Result<(), ObjectError>, expected: &str) -> bool {
    matches!(result, Err(ObjectError::NameConflict { name, .. }) if name == expected)
}

fn target(key: &str) -> DeleteTarget {
    DeleteTarget { key: key.into(), version: None, expect: None, bypass: false }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_file_system_refuses_a_file_and_a_folder_of_one_name() {
    let node = Node::with_bucket("nas").await;
    node.objects.create_bucket("plain", Default::default(), node.caller()).await.unwrap();
    let _protocols = serve(&node);
    for bucket in ["nas", "plain"] {
        node.put(bucket, "file", b"x").await;
        node.put(bucket, "folder/inner/file", b"x").await;
    }

    for (key, name) in
        [("file/", "file"), ("file/a/b", "file"), ("folder", "folder"), ("folder/inner", "folder/inner")]
    {
        assert!(is_conflict(&put(&node, &node.objects, "nas", key).await, name), "{key}");
        put(&node, &node.objects, "plain", key).await.unwrap();
    }
    for key in ["file", "file2", "folder/", "folde", "folder//file"] {
        put(&node, &node.objects, "nas", key).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_existing_pair_stays_writable_until_one_name_is_deleted() {
    let node = Node::with_bucket("nas").await;
    let _protocols = serve(&node);
    node.put("nas", "a", b"x").await;
    put(&node, &node.objects.without_name_rule(), "nas", "a/b").await.unwrap();

    for key in ["a", "a/b", "a/c"] {
        put(&node, &node.objects, "nas", key).await.unwrap();
    }

    node.objects.delete_many("nas", vec![target("a")], node.caller()).await.unwrap().remove(0).unwrap();
    assert!(is_conflict(&put(&node, &node.objects, "nas", "a").await, "a"));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_two_racing_names_fails() {
    let node = Node::with_bucket("nas").await;
    let _protocols = serve(&node);

    // A folder's marker needs no folder precondition, so it is appended while the file waits.
    let (file, folder) =
        tokio::join!(put(&node, &node.objects, "nas", "a"), put(&node, &node.objects, "nas", "a/"));
    assert!(file.is_ok() != folder.is_ok());
    assert!(is_conflict(&file.and(folder), "a"));

    let (file, inner) =
        tokio::join!(put(&node, &node.objects, "nas", "b"), put(&node, &node.objects, "nas", "b/c"));
    assert!(file.is_ok() != inner.is_ok());
    assert!(is_conflict(&file.and(inner), "b"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_file_is_neither_replaced_nor_deleted_nor_expired() {
    let node = Node::with_bucket("nas").await;
    let open = node.put("nas", "open", b"draft").await;
    let old = node.put("nas", "old", b"x").await;
    node.put("nas", "closed", b"x").await;
    let _protocols = serve(&node);

    let refused = put(&node, &node.objects, "nas", "open").await.unwrap_err();
    assert_eq!(refused.to_string(), "nas/open is in use: ben has it open over SMB");

    let targets = vec![target("open"), target("closed")];
    let outcomes = node.objects.delete_many("nas", targets, node.caller()).await.unwrap();
    assert!(matches!(outcomes[..], [Err(ObjectError::InUse { .. }), Ok(_)]));

    let due = [("open", open.event), ("old", old.event)].map(|(key, event)| Expiry {
        key: key.into(),
        version: None,
        current: Some(event),
        rule: "rule".into(),
    });
    assert_eq!(node.objects.expire("nas", due.into(), &node.caller()).await.unwrap(), 1);

    assert_eq!(node.objects.head(&node.request("nas", "open")).unwrap().event, open.event);
}
