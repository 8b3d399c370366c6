//! The records of buckets, objects and uploads.

use stead_event::body::{Checksum, Encryption, Grant, Part, Retention, Versioning};
use stead_event::{Cid, EventId, Position, Principal, TextMap, Timestamp, Via};

/// A bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketRecord {
    /// The position of the event that created it, which is never reused.
    pub id: u64,
    /// Its creation time.
    pub created: Timestamp,
    /// The principal that created it.
    pub owner: Principal,
    /// The owner's canonical id, or `None` for the administrator.
    pub owner_id: Option<String>,
    /// Whether it keeps versions.
    pub versioning: Versioning,
    /// The position and time of its deletion, for a past bucket.
    pub deleted: Option<(Position, Timestamp)>,
}

/// One state of a key: an object or a deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectRecord {
    /// The event that created it.
    pub event: EventId,
    /// That event's position.
    pub seq: Position,
    /// That event's time.
    pub at: Timestamp,
    /// The version id; `None` for the `null` version.
    pub version: Option<String>,
    /// Whether it is a deletion: a delete marker if it is or was `listed`, and otherwise the tombstone of a delete in
    /// an unversioned bucket.
    pub marker: bool,
    /// Whether S3 shows it, as the current object or a version. Other states are only history.
    pub listed: bool,
    /// The position and time at which it was deleted, or overwritten without versioning.
    pub superseded: Option<(Position, Timestamp)>,
    /// The principal that created it.
    pub actor: Principal,
    /// The protocol and source of its request. The user agent and the request id are only in the event at `seq`.
    pub via: Via,
    /// The root of the bytes; `None` for a marker.
    pub cid: Option<Cid>,
    /// Without quotes; empty for a marker.
    pub etag: String,
    /// The size in bytes.
    pub size: u64,
    /// Standard headers such as `content-type`, by lower-case name.
    pub headers: TextMap,
    /// User metadata, by lower-case name.
    pub metadata: TextMap,
    /// Tags.
    pub tags: TextMap,
    /// The stored checksum.
    pub checksum: Option<Checksum>,
    /// The parts that it was uploaded in.
    pub parts: Vec<Part>,
    /// The source, if it is a copy.
    pub source: Option<String>,
    /// The multipart upload that created it.
    pub upload: Option<String>,
    /// The owner's canonical id, or `None` for the bucket's owner.
    pub owner: Option<String>,
    /// The ACL. Empty means full control for the owner only.
    pub acl: Vec<Grant>,
    /// The Object Lock retention.
    pub retention: Option<Retention>,
    /// A legal hold: it must not be deleted.
    pub hold: bool,
    /// Whether a legal hold was ever set or removed, because S3 distinguishes `OFF` from unset.
    pub has_hold_status: bool,
    /// The encryption parameters, if it is encrypted.
    pub encryption: Option<Encryption>,
    /// The stripe list, if its blocks are erasure coded.
    pub stripes: Option<Cid>,
}

impl ObjectRecord {
    /// The trees that a read needs: the content, and the stripes that can reconstruct it.
    pub fn roots(&self) -> impl Iterator<Item = Cid> + use<> {
        self.cid.into_iter().chain(self.stripes)
    }

    /// Whether it was written, and not yet superseded, at a position.
    pub fn existed_at(&self, position: Position) -> bool {
        self.seq <= position && self.superseded.is_none_or(|(end, _)| end > position)
    }

    /// Whether Object Lock forbids its deletion at `now`. `bypass` overrides only governance retention.
    pub fn is_locked(&self, now: Timestamp, bypass: bool) -> bool {
        self.hold || self.retention.is_some_and(|retention| retention.is_in_force(now, bypass))
    }

    /// The version id as S3 writes it: `null` for the null version.
    pub fn version_id(&self) -> &str {
        self.version.as_deref().unwrap_or("null")
    }
}

/// An open multipart upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadRecord {
    /// The upload's id: that of the event that started it.
    pub id: EventId,
    /// The object's key.
    pub key: String,
    /// The position of the event that started it.
    pub seq: Position,
    /// Its start time.
    pub started: Timestamp,
    /// The initiator.
    pub actor: Principal,
    /// Content headers for the object.
    pub headers: TextMap,
    /// User metadata for the object.
    pub metadata: TextMap,
    /// Tags for the object.
    pub tags: TextMap,
    /// The checksum algorithm that the parts carry.
    pub checksum_algorithm: Option<String>,
    /// `COMPOSITE` or `FULL_OBJECT`.
    pub checksum_type: Option<String>,
    /// The canonical id of the new object's owner, or `None` for the bucket's owner.
    pub owner: Option<String>,
    /// The ACL. Empty means full control for the owner only.
    pub acl: Vec<Grant>,
    /// The Object Lock retention.
    pub retention: Option<Retention>,
    /// A legal hold: it must not be deleted.
    pub hold: bool,
    /// The encryption parameters, if it is encrypted.
    pub encryption: Option<Encryption>,
}

/// One part of an open upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartRecord {
    /// The part number, from 1 to 10,000.
    pub number: u32,
    /// The root of its bytes.
    pub cid: Cid,
    /// Without quotes.
    pub etag: String,
    /// The size in bytes.
    pub size: u64,
    /// The stored checksum.
    pub checksum: Option<Checksum>,
    /// The position of the event that brought it.
    pub seq: Position,
    /// Its upload time.
    pub at: Timestamp,
    /// Its salt, if the upload is encrypted.
    pub salt: Option<String>,
    /// The stripe list, if its blocks are erasure coded.
    pub stripes: Option<Cid>,
}

/// The totals of a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Current objects.
    pub objects: u64,
    /// Bytes of the current objects.
    pub bytes: u64,
    /// Noncurrent versions, including delete markers.
    pub versions: u64,
    /// Bytes of those versions.
    pub version_bytes: u64,
}

/// The parameters of an object listing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListQuery {
    /// Only keys that begin so.
    pub prefix: String,
    /// Lists only keys and common prefixes after this one.
    pub after: Option<String>,
    /// Groups the keys that contain it after the prefix into common prefixes.
    pub delimiter: Option<String>,
    /// At most this many objects and common prefixes together.
    pub max: usize,
}

/// A page of a listing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Objects by key, ascending.
    pub objects: Vec<(String, ObjectRecord)>,
    /// Common prefixes, ascending.
    pub prefixes: Vec<String>,
    /// The `after` of the next page, if there is one.
    pub next: Option<String>,
}

/// The parameters of a version listing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VersionQuery {
    /// Only keys that begin so.
    pub prefix: String,
    /// Lists only keys after this one, and with `version_marker` also its older versions.
    pub key_marker: Option<String>,
    /// Only versions of `key_marker` that are older than this one.
    pub version_marker: Option<String>,
    /// Groups the keys that contain it after the prefix into common prefixes.
    pub delimiter: Option<String>,
    /// At most this many versions and common prefixes together.
    pub max: usize,
}

/// One version in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionEntry {
    /// The key.
    pub key: String,
    /// Whether it is the newest listed one.
    pub latest: bool,
    /// The version.
    pub record: ObjectRecord,
}

/// A page of a listing of versions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VersionPage {
    /// By key ascending, each key's newest first.
    pub versions: Vec<VersionEntry>,
    /// Common prefixes, ascending.
    pub prefixes: Vec<String>,
    /// The `key_marker` and `version_marker` of the next page, if there is one.
    pub next: Option<(String, Option<String>)>,
}

/// The parameters of an upload listing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UploadQuery {
    /// Only keys that begin so.
    pub prefix: String,
    /// Lists only keys after this one, and with `upload_marker` also its later uploads.
    pub key_marker: Option<String>,
    /// Lists only the uploads of `key_marker` after this id.
    pub upload_marker: Option<String>,
    /// Groups the keys that contain it after the prefix into common prefixes.
    pub delimiter: Option<String>,
    /// At most this many uploads and common prefixes together.
    pub max: usize,
}

/// A page of a listing of uploads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UploadPage {
    /// By key, then by id.
    pub uploads: Vec<UploadRecord>,
    /// Common prefixes, ascending.
    pub prefixes: Vec<String>,
    /// The `key_marker` and `upload_marker` of the next page, if there is one.
    pub next: Option<(String, Option<String>)>,
}
