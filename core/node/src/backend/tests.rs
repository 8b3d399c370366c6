//! A whole node on the memory backend.

use crate::{Failure, Node};
use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use std::path::Path;
use std::sync::Arc;
use stead_auth::{Caller, Identity};
use stead_block::{Backend, Block, MemoryBackend, Store};
use stead_client::wire::{Collect, Verdict};
use stead_event::{TextMap, Via};
use stead_objects::Objects;
use stead_objects::{
    BodyError, ByteRange, CompleteRequest, CompletedPart, EncryptionMode, GetRequest, Lock, PartRequest,
    PutRequest, StartUploadRequest, Verify,
};
use stead_runtime::Rng;

const MIB: usize = 1 << 20;
const BUCKET: &str = "bucket";

fn memory(bytes: usize) -> Arc<MemoryBackend> {
    Arc::new(MemoryBackend::new(bytes as u64))
}

async fn start(data: &Path, backend: &Arc<MemoryBackend>) -> Result<Node, Failure> {
    Node::builder(data).backend(backend.clone()).start().await
}

fn caller() -> Caller {
    Caller::new(Identity::local("test"), Via { protocol: "test".into(), ..Via::default() })
}

fn body(bytes: &[u8]) -> impl Stream<Item = Result<Bytes, BodyError>> + use<> {
    futures::stream::iter([Ok(Bytes::copy_from_slice(bytes))])
}

async fn put(objects: &Objects, key: &str, bytes: &[u8]) {
    let request = PutRequest {
        acl: Default::default(),
        encryption: EncryptionMode::BucketDefault,
        bucket: BUCKET.into(),
        key: key.into(),
        headers: TextMap::new(),
        metadata: TextMap::new(),
        tags: TextMap::new(),
        lock: Lock::default(),
        expect: None,
        caller: caller(),
    };
    objects.put(request, body(bytes), Verify::default()).await.unwrap();
}

async fn put_multipart(objects: &Objects, key: &str, bytes: &[u8]) {
    let request = StartUploadRequest {
        acl: Default::default(),
        encryption: EncryptionMode::BucketDefault,
        bucket: BUCKET.into(),
        key: key.into(),
        headers: TextMap::new(),
        metadata: TextMap::new(),
        tags: TextMap::new(),
        lock: Lock::default(),
        checksum_algorithm: None,
        checksum_composite: None,
        caller: caller(),
    };
    let upload = objects.start_upload(request).await.unwrap().0;
    let mut parts = Vec::new();
    for (number, bytes) in (1..).zip(bytes.chunks(5 * MIB)) {
        let request = PartRequest {
            customer_key: None,
            bucket: BUCKET.into(),
            key: key.into(),
            upload: upload.clone(),
            number,
            caller: caller(),
        };
        let part = objects.put_part(request, body(bytes), Verify::default()).await.unwrap();
        parts.push(CompletedPart { number, etag: part.etag, checksum: None });
    }
    let request = CompleteRequest {
        bucket: BUCKET.into(),
        key: key.into(),
        upload,
        parts,
        checksum: None,
        size: None,
        expect: None,
        caller: caller(),
    };
    objects.complete_upload(request).await.unwrap();
}

async fn get(node: &Node, key: &str, range: Option<ByteRange>) -> Vec<u8> {
    let request =
        GetRequest { who: &Identity::local("test"), bucket: BUCKET, key, version: None, at: None, range };
    let (_, opened) = Objects::new(node.context().clone()).get(&request).await.unwrap();
    opened.body.try_collect::<Vec<_>>().await.unwrap().concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_survive_gc_and_a_restart() {
    let (data, backend) = (tempfile::tempdir().unwrap(), memory(32 * MIB));
    let node = start(data.path(), &backend).await.unwrap();
    let objects = Objects::new(node.context().clone());
    objects.create_bucket(BUCKET, Default::default(), caller()).await.unwrap();
    let mut bytes = vec![0; 8 * MIB];
    Rng::seeded(1).fill(&mut bytes);
    let (replaced, large) = bytes.split_at(2 * MIB);
    put(&objects, "small", replaced).await;
    put(&objects, "small", b"hello").await;
    put_multipart(&objects, "large", large).await;
    drop(objects);
    assert_eq!(backend.stat().bytes >> 20, 8);

    let options = Collect { dry_run: false, grace_secs: Some(0), retention_secs: Some(0) };
    crate::collect::run(&node.state, options).await.unwrap();
    assert_eq!(backend.stat().bytes >> 20, 6);
    node.stop().await.unwrap();

    let node = start(data.path(), &backend).await.unwrap();
    assert_eq!(get(&node, "small", None).await, b"hello");
    assert!(get(&node, "large", None).await == large);
    let (first, last) = (5 * MIB - 9, 5 * MIB + 9);
    let range = ByteRange::From(first as u64, Some(last as u64));
    assert_eq!(get(&node, "large", Some(range)).await, large[first..=last]);
    node.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_starts_only_with_its_own_backend() {
    let root = tempfile::tempdir().unwrap();
    let [custom, packs, new] = ["custom", "packs", "new"].map(|name| root.path().join(name));
    let (backend, unused) = (memory(MIB), memory(MIB));
    start(&custom, &backend).await.unwrap().stop().await.unwrap();
    Node::builder(&packs).start().await.unwrap().stop().await.unwrap();
    for (result, reason) in [
        (Node::builder(&custom).start().await, "in a custom backend"),
        (start(&custom, &unused).await, "does not hold"),
        (start(&packs, &unused).await, "in packs"),
        (start(&new, &backend).await, "another node"),
    ] {
        let failure = result.err().expect(reason);
        assert!(failure.message.contains(reason), "{failure}");
    }
    std::fs::remove_file(custom.join(super::MARKER)).unwrap();
    assert!(start(&custom, &unused).await.is_err());
    assert_eq!(unused.owner().unwrap(), None);
    start(&custom, &backend).await.unwrap().stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn health_checks_query_the_backend() {
    let (data, backend) = (tempfile::tempdir().unwrap(), memory(MIB));
    let node = start(data.path(), &backend).await.unwrap();
    let verdict = async |name: &str| {
        let mut checks = crate::health::evaluate(&node.state).await.into_checks();
        checks.find(|check| check.name == name).unwrap().verdict
    };
    assert_eq!(verdict("backend").await, Verdict::Ok);
    let objects = Objects::new(node.context().clone());
    objects.create_bucket(BUCKET, Default::default(), caller()).await.unwrap();
    put(&objects, "key", &vec![1; MIB]).await;
    assert_eq!(verdict("backend").await, Verdict::Fail, "the backend is full");

    let cid = Block::raw(vec![1; MIB].into()).cid;
    assert!(node.context().store.delete(&cid).await.unwrap());
    crate::health::check_references(&node.state).await.unwrap();
    assert_eq!(verdict("blocks").await, Verdict::Fail);
    node.stop().await.unwrap();
}
