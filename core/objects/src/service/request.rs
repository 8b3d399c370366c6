//! The requests and outputs of the object service.

use super::checksum::Algorithm;
use super::{CustomerKey, EncryptionMode};
use stead_auth::access::{AclSpec, Ownership};
use stead_auth::{Caller, Identity};
use stead_event::body::{Checksum, KeyHolder, Retention, Scope};
use stead_event::{Cid, EventId, Position, TextMap};
pub use stead_log::Expect;
pub use stead_net::range::ByteRange;

/// Which state of a key to read.
#[derive(Clone, Copy, Debug)]
pub struct GetRequest<'a> {
    /// The caller.
    pub who: &'a Identity,
    /// The bucket.
    pub bucket: &'a str,
    /// The key.
    pub key: &'a str,
    /// A version id, or `None` for the current object. `null` names the null version.
    pub version: Option<&'a str>,
    /// Reads the object as of this log position instead.
    pub at: Option<Position>,
    /// The requested bytes, or `None` for all.
    pub range: Option<ByteRange>,
}

/// The initial configuration of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketOptions {
    /// Enables Object Lock, and with it versioning.
    pub locks: bool,
    /// The bucket's ACL.
    pub acl: AclSpec,
    /// The Object Ownership setting.
    pub ownership: Option<Ownership>,
    /// Other configuration documents, by name.
    pub documents: Vec<(&'static str, String)>,
}

/// The Object Lock settings of a new version. The bucket must have Object Lock enabled. Without a retention, the
/// bucket's default applies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lock {
    /// Prevents deletion until a date.
    pub retention: Option<Retention>,
    /// A legal hold, which prevents deletion until it is removed.
    pub hold: bool,
}

/// A new object.
#[derive(Clone, Debug)]
pub struct PutRequest {
    /// The bucket.
    pub bucket: String,
    /// The key.
    pub key: String,
    /// Standard headers such as `content-type`, by lower-case name.
    pub headers: TextMap,
    /// User metadata, by lower-case name without prefix.
    pub metadata: TextMap,
    /// Tags.
    pub tags: TextMap,
    /// Retention and hold.
    pub lock: Lock,
    /// Whether and how it is encrypted.
    pub encryption: EncryptionMode,
    /// The ACL of the new object.
    pub acl: AclSpec,
    /// The precondition on the key (`If-Match`, `If-None-Match: *`).
    pub expect: Option<Expect>,
    /// The caller.
    pub caller: Caller,
}

/// A stored object.
#[derive(Clone, Debug)]
pub struct PutOutput {
    /// The root of its bytes.
    pub cid: Cid,
    /// Without quotes.
    pub etag: String,
    /// The size in bytes.
    pub size: u64,
    /// The log position of the event.
    pub position: Position,
    /// The id of the event.
    pub event: EventId,
    /// When.
    pub at: stead_event::Timestamp,
    /// The version id, if the bucket is versioned. It is `null` while versioning is suspended.
    pub version: Option<String>,
    /// The stored checksum.
    pub checksum: Option<Checksum>,
    /// The holder of the encryption key, if it is encrypted.
    pub encrypted: Option<KeyHolder>,
}

/// A copy of an object.
#[derive(Clone, Debug)]
pub struct CopyRequest {
    /// The source bucket.
    pub source_bucket: String,
    /// The source key.
    pub source_key: String,
    /// The source version, or `None` for the current one.
    pub source_version: Option<String>,
    /// Copies the source as of this log position instead, for restores.
    pub source_at: Option<Position>,
    /// The ETag that the source must still have, because the gateway evaluated its conditions on it.
    pub source_etag: Option<String>,
    /// The destination bucket.
    pub bucket: String,
    /// The destination key.
    pub key: String,
    /// New headers and metadata, or `None` to copy the source's.
    pub metadata: Option<(TextMap, TextMap)>,
    /// New tags, or `None` to copy the source's.
    pub tags: Option<TextMap>,
    /// Retention and hold, which are never the source's.
    pub lock: Lock,
    /// Whether and how the copy is encrypted; the source's encryption does not matter.
    pub encryption: EncryptionMode,
    /// The ACL of the new object.
    pub acl: AclSpec,
    /// The source's SSE-C key, if it has one.
    pub source_customer_key: Option<CustomerKey>,
    /// Whether the copy becomes a single part with an MD5 ETag, as in S3. This reads the data of a multipart source.
    pub single_part: bool,
    /// The algorithm of the copy's checksum, or `None` to keep the source's. Changing it reads the source's data.
    pub checksum_algorithm: Option<Algorithm>,
    /// The precondition on the destination key.
    pub expect: Option<Expect>,
    /// The caller.
    pub caller: Caller,
}

/// A request to delete one key or version.
#[derive(Clone, Debug)]
pub struct DeleteRequest {
    /// The bucket.
    pub bucket: String,
    /// The key and version.
    pub target: DeleteTarget,
    /// The caller.
    pub caller: Caller,
}

/// One key or version to delete.
#[derive(Clone, Debug)]
pub struct DeleteTarget {
    /// The key.
    pub key: String,
    /// The version to delete. `None` deletes the current object, or adds a delete marker.
    pub version: Option<String>,
    /// The precondition on the key (`If-Match`).
    pub expect: Option<Expect>,
    /// Whether retention of the mode governance is passed over. The gateway has seen that the caller may.
    pub bypass: bool,
}

/// New retention of a version.
#[derive(Clone, Debug)]
pub struct RetainRequest {
    /// The bucket.
    pub bucket: String,
    /// The key.
    pub key: String,
    /// The version, or `None` for the current one.
    pub version: Option<String>,
    /// The new retention, or `None` to remove it.
    pub retention: Option<Retention>,
    /// Whether to bypass governance retention.
    pub bypass: bool,
    /// The caller.
    pub caller: Caller,
}

/// A legal hold to place or to lift.
#[derive(Clone, Debug)]
pub struct HoldRequest {
    /// The bucket.
    pub bucket: String,
    /// The key.
    pub key: String,
    /// The version, or `None` for the current one.
    pub version: Option<String>,
    /// Whether it is held from now on.
    pub hold: bool,
    /// The caller.
    pub caller: Caller,
}

/// A deletion by a lifecycle rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// The key.
    pub key: String,
    /// The version to delete. `None` deletes the current object, or adds a delete marker.
    pub version: Option<String>,
    /// The event that must still be the key's current object, or `None` if it must have none.
    pub current: Option<EventId>,
    /// The rule's name, for the event.
    pub rule: String,
}

/// The result of a delete.
#[derive(Clone, Debug)]
pub struct DeleteOutput {
    /// The key.
    pub key: String,
    /// The id of the deleted version, or of the new delete marker.
    pub version: Option<String>,
    /// Whether a delete marker was created or deleted.
    pub marker: bool,
    /// The log position of the event, or `None` if there was nothing to delete.
    pub position: Option<Position>,
}

/// New tags.
#[derive(Clone, Debug)]
pub struct TagRequest {
    /// The bucket.
    pub bucket: String,
    /// The key.
    pub key: String,
    /// The version, or `None` for the current one.
    pub version: Option<String>,
    /// All tags from now on.
    pub tags: TextMap,
    /// The caller.
    pub caller: Caller,
}

/// A new access control list of an object.
#[derive(Clone, Debug)]
pub struct AclRequest {
    /// The bucket.
    pub bucket: String,
    /// The key.
    pub key: String,
    /// The version, or `None` for the current one.
    pub version: Option<String>,
    /// The list from now on.
    pub acl: AclSpec,
    /// The caller.
    pub caller: Caller,
}

/// A multipart upload to open.
#[derive(Clone, Debug)]
pub struct StartUploadRequest {
    /// The bucket.
    pub bucket: String,
    /// The key.
    pub key: String,
    /// Standard headers such as `content-type`, by lower-case name.
    pub headers: TextMap,
    /// User metadata, by lower-case name without its prefix.
    pub metadata: TextMap,
    /// The object's tags.
    pub tags: TextMap,
    /// The retention and legal hold.
    pub lock: Lock,
    /// The encryption of all parts.
    pub encryption: EncryptionMode,
    /// The ACL of the new object.
    pub acl: AclSpec,
    /// The checksum algorithm of the parts, if the request names one.
    pub checksum_algorithm: Option<Algorithm>,
    /// Whether the object's checksum is composite, or `None` for the algorithm's default.
    pub checksum_composite: Option<bool>,
    /// The caller.
    pub caller: Caller,
}

/// One part.
#[derive(Clone, Debug)]
pub struct PartRequest {
    /// The bucket.
    pub bucket: String,
    /// The key.
    pub key: String,
    /// The upload's id.
    pub upload: String,
    /// The part number, from 1 to 10,000.
    pub number: u32,
    /// The upload's SSE-C key, if it has one.
    pub customer_key: Option<CustomerKey>,
    /// The caller.
    pub caller: Caller,
}

/// A stored part.
#[derive(Clone, Debug)]
pub struct PartOutput {
    /// The root of its bytes.
    pub cid: Cid,
    /// Without quotes.
    pub etag: String,
    /// The size in bytes.
    pub size: u64,
    /// The log position of the event.
    pub position: Position,
    /// When.
    pub at: stead_event::Timestamp,
    /// The stored checksum.
    pub checksum: Option<Checksum>,
    /// The holder of the encryption key, if it is encrypted.
    pub encrypted: Option<KeyHolder>,
}

/// A part that is (a range of) an object.
#[derive(Clone, Debug)]
pub struct PartCopyRequest {
    /// The part.
    pub part: PartRequest,
    /// The source bucket.
    pub source_bucket: String,
    /// The source key.
    pub source_key: String,
    /// The source version, or `None` for the current one.
    pub source_version: Option<String>,
    /// The ETag that the source must still have, because the gateway evaluated its conditions on it.
    pub source_etag: Option<String>,
    /// The source's SSE-C key, if it has one.
    pub source_customer_key: Option<CustomerKey>,
    /// The first and last byte, inclusive, or `None` for all. Both must be within the source.
    pub range: Option<(u64, u64)>,
}

/// One part as the client lists it when it completes.
#[derive(Clone, Debug)]
pub struct CompletedPart {
    /// The part's number.
    pub number: u32,
    /// Its ETag, without quotes.
    pub etag: String,
    /// The base64 checksum, if the client repeats it.
    pub checksum: Option<String>,
}

/// An upload to complete.
#[derive(Clone, Debug)]
pub struct CompleteRequest {
    /// The bucket.
    pub bucket: String,
    /// The key.
    pub key: String,
    /// The upload's id.
    pub upload: String,
    /// The parts, in ascending order of number.
    pub parts: Vec<CompletedPart>,
    /// The checksum of the whole object, if the client declares one.
    pub checksum: Option<(Algorithm, String)>,
    /// The whole object's size as the client knows it (`x-amz-mp-object-size`).
    pub size: Option<u64>,
    /// The precondition on the destination key.
    pub expect: Option<Expect>,
    /// The caller.
    pub caller: Caller,
}

/// A new access key.
#[derive(Clone, Debug)]
pub struct KeyRequest {
    /// The user's name, which events record as the actor.
    pub name: String,
    /// The limits of the key.
    pub scope: Scope,
    /// An access key and secret to import, or `None` to generate them.
    pub given: Option<(String, String)>,
}

/// A new access key's only full showing.
#[derive(Clone, PartialEq, Eq)]
pub struct CreatedKey {
    /// 20 characters.
    pub access_key: String,
    /// 40 characters. Shown once.
    pub secret_key: String,
    /// 64 hexadecimal digits.
    pub canonical_id: String,
    /// The user's name.
    pub name: String,
    /// The log position of the event.
    pub position: Position,
}

impl std::fmt::Debug for CreatedKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyDone").field("access_key", &self.access_key).finish_non_exhaustive()
    }
}
