//! Multipart uploads through the real engine and block store.
#![allow(clippy::unwrap_used)] // in tests

use crate::common::{Node, frames, noise};
use stead_event::TextMap;
use stead_objects::{
    Algorithm, ChecksumSpec, CompleteRequest, CompletedPart, Limits, Lock, ObjectError, PartCopyRequest,
    PartOutput, PartRequest, StartUploadRequest, Verify,
};

const MIB: usize = 1 << 20;

async fn start(node: &Node, algorithm: Option<Algorithm>, composite: Option<bool>) -> String {
    let request = StartUploadRequest {
        acl: Default::default(),
        encryption: stead_objects::EncryptionMode::BucketDefault,
        bucket: "bucket".into(),
        key: "k".into(),
        headers: [("content-type".to_owned(), "text/x".to_owned())].into(),
        metadata: TextMap::new(),
        tags: TextMap::new(),
        lock: Lock::default(),
        checksum_algorithm: algorithm,
        checksum_composite: composite,
        caller: node.caller(),
    };
    node.objects.start_upload(request).await.unwrap().0
}

fn part_request(node: &Node, upload: &str, number: u32) -> PartRequest {
    let (bucket, key, upload) = ("bucket".into(), "k".into(), upload.into());
    PartRequest { customer_key: None, bucket, key, upload, number, caller: node.caller() }
}

async fn part(node: &Node, upload: &str, number: u32, bytes: &[u8]) -> PartOutput {
    let request = part_request(node, upload, number);
    node.objects.put_part(request, frames(bytes, 300_000), Verify::default()).await.unwrap()
}

fn complete(node: &Node, upload: &str, parts: &[(u32, &PartOutput)]) -> CompleteRequest {
    let listed = |(number, part): &(u32, &PartOutput)| CompletedPart {
        number: *number,
        etag: part.etag.clone(),
        checksum: part.checksum.as_ref().map(|checksum| checksum.value.clone()),
    };
    CompleteRequest {
        bucket: "bucket".into(),
        key: "k".into(),
        upload: upload.into(),
        parts: parts.iter().map(listed).collect(),
        checksum: None,
        size: None,
        expect: None,
        caller: node.caller(),
    }
}

#[tokio::test]
async fn whole_mib_parts_give_the_cid_and_the_checksum_of_the_whole() {
    let node = Node::with_bucket("bucket").await;
    let bytes = noise(13 * MIB + 17, 1);
    let whole = node.put("bucket", "whole", &bytes).await;
    let upload = start(&node, None, None).await;
    let (head, rest) = bytes.split_at(5 * MIB);
    let (middle, tail) = rest.split_at(8 * MIB);
    // Any order of arrival, and a part that is sent again replaces the first.
    let three = part(&node, &upload, 30, tail).await;
    part(&node, &upload, 1, tail).await;
    let one = part(&node, &upload, 1, head).await;
    let two = part(&node, &upload, 7, middle).await;
    let parts = [(1, &one), (7, &two), (30, &three)];
    let request = CompleteRequest { size: Some(bytes.len() as u64), ..complete(&node, &upload, &parts) };
    let done = node.objects.complete_upload(request).await.unwrap();
    assert_eq!(done.cid, whole.cid);
    assert_eq!(done.checksum, whole.checksum);
    assert!(done.etag.ends_with("-3") && done.etag.len() == 34);
    assert!(node.get("bucket", "k", None).await.unwrap() == bytes);
    let record = node.objects.head(&node.request("bucket", "k")).unwrap();
    assert_eq!(record.headers["content-type"], "text/x");
    assert_eq!(record.parts.iter().map(|part| part.number).collect::<Vec<_>>(), [1, 7, 30]);
    let again = node.objects.complete_upload(complete(&node, &upload, &parts)).await.unwrap();
    assert_eq!((again.position, again.etag), (done.position, done.etag));
    let late = part_request(&node, &upload, 2);
    let late = node.objects.put_part(late, frames(b"x", 1), Verify::default()).await;
    assert!(matches!(late, Err(ObjectError::NoSuchUpload { .. })));
}

#[tokio::test]
async fn uneven_parts_read_back_in_order() {
    let node = Node::with_limits(Limits { part_bytes: 1, ..Limits::default() });
    node.objects.create_bucket("bucket", Default::default(), node.caller()).await.unwrap();
    let upload = start(&node, Some(Algorithm::Sha256), None).await;
    let sizes = [1, 70_000, MIB, MIB + 1, 3, 2 * MIB + 9, 0];
    let pieces: Vec<Vec<u8>> = sizes.iter().enumerate().map(|(n, size)| noise(*size, n as u64)).collect();
    let mut done = Vec::new();
    for (at, piece) in pieces.iter().enumerate() {
        done.push((at as u32 + 1, part(&node, &upload, at as u32 + 1, piece).await));
    }
    let parts: Vec<_> = done.iter().map(|(number, part)| (*number, part)).collect();
    // The last may be empty; then the others are large enough by this test's limit.
    let finished = node.objects.complete_upload(complete(&node, &upload, &parts)).await.unwrap();
    let checksum = finished.checksum.unwrap();
    assert!(checksum.composite && checksum.value.ends_with("-7"), "{checksum:?}");
    let bytes: Vec<u8> = pieces.concat();
    assert!(node.get("bucket", "k", None).await.unwrap() == bytes);
    let range = stead_objects::ByteRange::From(69_990, Some(70_020 + MIB as u64));
    let slice = node.get("bucket", "k", Some(range)).await.unwrap();
    assert!(slice == bytes[69_990..=70_020 + MIB]);
}

#[tokio::test]
async fn what_cannot_be_completed_is_refused_with_its_error() {
    let node = Node::with_bucket("bucket").await;
    let upload = start(&node, Some(Algorithm::Crc32), None).await;
    let (one, two) = (part(&node, &upload, 1, b"small").await, part(&node, &upload, 2, b"last").await);
    let before = node.position();
    let both = [(1, &one), (2, &two)];
    let refused = |request| node.objects.complete_upload(request);
    let small = refused(complete(&node, &upload, &both)).await;
    assert!(matches!(small, Err(ObjectError::PartTooSmall { number: 1, size: 5, .. })));
    let order = refused(complete(&node, &upload, &[(2, &two), (1, &one)])).await;
    assert!(matches!(order, Err(ObjectError::PartOrder)));
    let swapped = refused(complete(&node, &upload, &[(1, &two)])).await;
    assert!(matches!(swapped, Err(ObjectError::NoSuchPart { number: 1 })));
    assert!(matches!(refused(complete(&node, &upload, &[])).await, Err(ObjectError::NoParts)));
    let size = CompleteRequest { size: Some(9), ..complete(&node, &upload, &[(2, &two)]) };
    assert!(matches!(refused(size).await, Err(ObjectError::Invalid(_))));
    let checksum = Some((Algorithm::Crc32, "AAAAAA==-1".into()));
    let checksum = CompleteRequest { checksum, ..complete(&node, &upload, &[(2, &two)]) };
    assert!(matches!(refused(checksum).await, Err(ObjectError::Checksum { .. })));
    for number in [0, 10_001] {
        let request = part_request(&node, &upload, number);
        let put = node.objects.put_part(request, frames(b"x", 1), Verify::default()).await;
        assert!(matches!(put, Err(ObjectError::PartNumber(_))));
    }
    let sha = Verify { checksum: ChecksumSpec::Compute(Algorithm::Sha1), ..Verify::default() };
    let other = node.objects.put_part(part_request(&node, &upload, 3), frames(b"x", 1), sha).await;
    assert!(matches!(other, Err(ObjectError::Invalid(_))));
    assert_eq!(node.position(), before);
    node.objects.abort_upload("bucket", "k", &upload, node.caller()).await.unwrap();
    let aborted = node.objects.complete_upload(complete(&node, &upload, &[(2, &two)])).await;
    assert!(matches!(aborted, Err(ObjectError::NoSuchUpload { .. })));
}

async fn with_quota(mib: usize) -> Node {
    let node = Node::with_bucket("bucket").await;
    let quota = stead_objects::Quota { bytes: Some((mib * MIB) as u64), objects: None };
    node.objects.set_quota("bucket", quota, node.caller()).await.unwrap();
    node
}

async fn fits(node: &Node, key: &str, size: usize) -> bool {
    let bytes = noise(size, 1);
    let body = frames(&bytes, MIB);
    match node.objects.put(node.put_request("bucket", key), body, Verify::default()).await {
        Ok(_) => true,
        Err(error) if error.is_quota_exceeded() => false,
        Err(error) => panic!("{error}"),
    }
}

#[tokio::test]
async fn parts_count_once_against_a_quota() {
    let node = with_quota(3).await;
    let upload = start(&node, None, None).await;
    let bytes = noise(2 * MIB, 2);
    let send = |number| {
        let body = frames(&bytes, MIB);
        node.objects.put_part(part_request(&node, &upload, number), body, Verify::default())
    };

    // A part that is sent again replaces the first attempt.
    send(1).await.unwrap();
    let part = send(1).await.unwrap();
    assert!(send(2).await.is_err_and(|error| error.is_quota_exceeded()));
    assert!(!fits(&node, "other", MIB + 1).await);
    assert!(fits(&node, "other", MIB).await);

    node.objects.complete_upload(complete(&node, &upload, &[(1, &part)])).await.unwrap();
    assert!(fits(&node, "k", 2 * MIB).await, "an upload may use the space of the object that it replaces");
}

#[tokio::test]
async fn arriving_bytes_hold_their_room_until_they_are_dropped() {
    let node = with_quota(3).await;
    let mut reservation = node.objects.reservation("bucket", "slow");
    reservation.resize(2 * MIB as u64).unwrap();
    assert!(reservation.resize(4 * MIB as u64).is_err());
    assert!(!fits(&node, "other", 2 * MIB).await);

    drop(reservation);
    assert!(fits(&node, "other", 3 * MIB).await);
}

#[tokio::test]
async fn an_endless_body_is_refused() {
    let node = with_quota(3).await;
    let body = futures::stream::repeat_with(|| Ok(bytes::Bytes::from(vec![7; MIB])));
    let put = node.objects.put(node.put_request("bucket", "k"), body, Verify::default()).await;
    assert!(put.is_err_and(|error| error.is_quota_exceeded()));
}

#[tokio::test]
async fn parts_are_copied_from_objects_and_their_ranges() {
    let node = Node::with_bucket("bucket").await;
    let bytes = noise(7 * MIB, 5);
    node.put("bucket", "source", &bytes).await;
    let upload = start(&node, None, None).await;
    let copy = |number, range| PartCopyRequest {
        source_customer_key: None,
        part: part_request(&node, &upload, number),
        source_bucket: "bucket".into(),
        source_key: "source".into(),
        source_version: None,
        source_etag: None,
        range,
    };
    let one = node.objects.copy_part(copy(1, None)).await.unwrap();
    let two = node.objects.copy_part(copy(2, Some((3, 99)))).await.unwrap();
    let outside = node.objects.copy_part(copy(3, Some((3, 7 * MIB as u64)))).await;
    assert!(matches!(outside, Err(ObjectError::Range { .. })));
    node.objects.complete_upload(complete(&node, &upload, &[(1, &one), (2, &two)])).await.unwrap();
    let got = node.get("bucket", "k", None).await.unwrap();
    assert!(got[..7 * MIB] == bytes && got[7 * MIB..] == bytes[3..=99]);
}

#[tokio::test]
async fn a_checksum_of_the_whole_is_never_taken_unchecked() {
    let node = Node::with_bucket("bucket").await;
    let bytes = noise(5 * MIB + 9, 3);
    // The upload names no algorithm; its parts bring one.
    let upload = start(&node, None, None).await;
    let mut sent = Vec::new();
    for (number, piece) in [(1, &bytes[..5 * MIB]), (2, &bytes[5 * MIB..])] {
        let verify = Verify { checksum: ChecksumSpec::Compute(Algorithm::Crc32), ..Verify::default() };
        let request = part_request(&node, &upload, number);
        let put = node.objects.put_part(request, frames(piece, 300_000), verify);
        sent.push((number, put.await.unwrap()));
    }
    let parts: Vec<_> = sent.iter().map(|(number, part)| (*number, part)).collect();
    let claiming = |algorithm: Algorithm, whole: &[u8]| {
        node.objects.complete_upload(CompleteRequest {
            checksum: Some((algorithm, algorithm.of(whole))),
            ..complete(&node, &upload, &parts)
        })
    };
    let wrong = claiming(Algorithm::Crc32, b"other").await;
    assert!(matches!(wrong, Err(ObjectError::Checksum { .. })));
    let unknown = claiming(Algorithm::Crc64Nvme, &bytes).await;
    assert!(matches!(unknown, Err(ObjectError::Invalid(_))));
    let done = claiming(Algorithm::Crc32, &bytes).await.unwrap();
    let checksum = done.checksum.unwrap();
    assert_eq!((checksum.value, checksum.composite), (Algorithm::Crc32.of(&bytes), false));
}

#[tokio::test]
async fn a_cancelled_part_copy_does_not_remove_the_restriction_of_another() {
    let node = Node::with_bucket("bucket").await;
    let mut private = node.put_request("bucket", "private");
    private.metadata.insert("stead-posix".into(), r#"- {"mode":384,"uid":1026}"#.into());
    node.objects.put(private, frames(b"secret", 6), Verify::default()).await.unwrap();
    let upload = start(&node, None, None).await;
    let absent_at = node.position();

    let request = PartCopyRequest {
        part: part_request(&node, &upload, 1),
        source_bucket: "bucket".into(),
        source_key: "private".into(),
        source_version: None,
        source_etag: None,
        source_customer_key: None,
        range: None,
    };
    let copied = node.objects.copy_part(request).await.unwrap();

    // The only append of a copy from an open source, which also found no record of the sources.
    let record = stead_event::body::UploadPart {
        bucket: "bucket".into(),
        checksum: None,
        cid: copied.cid,
        etag: format!(r#"{{"only":null,"restrictions":[],"absent_at":{absent_at}}}"#),
        key: "k".into(),
        number: 0,
        salt: None,
        size: copied.size,
        stripes: None,
        upload: upload.clone(),
        via: Default::default(),
    };
    node.objects.append_one(&node.caller().identity, Vec::new(), record).await.unwrap();

    node.objects.complete_upload(complete(&node, &upload, &[(1, &copied)])).await.unwrap();
    let stored = node.objects.head(&node.request("bucket", "k")).unwrap();
    assert!(stored.metadata["stead-posix"].contains(r#""mode":384"#));
}
