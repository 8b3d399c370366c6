//! Buckets, objects and uploads.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_event::body::{Checksum, Versioning};
use stead_event::{Position, TextMap, Timestamp};

/// A bucket's versioning state.
#[derive(JsonSchema)]
#[serde(rename_all = "lowercase")]
#[allow(dead_code)] // only its schema is used
enum VersioningState {
    Off,
    Enabled,
    Suspended,
}

/// `PUT /api/v1/buckets/{bucket}/copies`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BucketCopies {
    /// 1 to 5, or `null` for the cluster default.
    #[serde(default)]
    pub copies: Option<u8>,
    /// Erasure coding instead of replicas: data and parity shards, such as `4+2`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erasure: Option<String>,
}

/// `PUT /api/v1/buckets/{bucket}/writes`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BucketWrites {
    /// `majority` (default), `local` or `across-sites`.
    pub writes: String,
}

/// A bucket.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Bucket {
    pub name: String,
    #[schemars(with = "String")]
    pub created: Timestamp,
    #[schemars(with = "VersioningState")]
    pub versioning: Versioning,
    /// Number of current objects.
    pub objects: u64,
    /// Total size of current objects.
    pub bytes: u64,
    /// Noncurrent versions, including delete markers.
    #[serde(default)]
    pub versions: u64,
    #[serde(default)]
    pub version_bytes: u64,
    /// The creator's name.
    #[serde(default)]
    pub owner: String,
    /// Whether it is published to IPFS and not suspended by Block Public Access.
    #[serde(default)]
    pub public_ipfs: bool,
    /// Whether its policy or ACL grants public access that Block Public Access does not override.
    #[serde(default)]
    pub public_s3: bool,
    /// The replica count. Absent if the bucket uses the cluster default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copies: Option<u8>,
    /// The write quorum, unless it is `majority`: `local` or `across-sites`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writes: Option<String>,
    /// Data and parity shards, such as `4+2`, if the bucket is erasure-coded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erasure: Option<String>,
}

/// One state of an object.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Object {
    pub bucket: String,
    pub key: String,
    /// In bytes.
    pub size: u64,
    pub cid: String,
    pub etag: String,
    #[schemars(with = "String")]
    pub at: Timestamp,
    pub position: Position,
    /// `null` for the version of an unversioned write.
    pub version: String,
    #[serde(default, skip_serializing_if = "TextMap::is_empty")]
    pub headers: TextMap,
    #[serde(default, skip_serializing_if = "TextMap::is_empty")]
    pub metadata: TextMap,
    /// Whether this is a delete marker or, in history, a deletion.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub marker: bool,
    /// In version listings: whether this is the key's latest version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latest: Option<bool>,
}

/// `GET /api/v1/objects/{bucket}`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Listing {
    /// Objects; with `versions=true` versions and delete markers, each key's newest first.
    pub items: Vec<Object>,
    /// Common prefixes, if a delimiter was given.
    pub prefixes: Vec<String>,
    /// `cursor` of the next page; absent on the last. Opaque.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The log position that the listing reflects.
    pub position: Position,
}

/// An object was stored.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Stored {
    pub cid: String,
    pub etag: String,
    pub size: u64,
    pub position: Position,
    pub version: String,
    /// Whether a copy from the past has narrower permissions than its source, so that nobody gains access.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub closed: bool,
}

/// An object or a version was deleted.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Deleted {
    /// Absent if there was nothing to delete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<Position>,
    /// Whether a delete marker was created.
    pub marker: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

/// `POST /api/v1/uploads`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct StartUpload {
    pub bucket: String,
    pub key: String,
    #[serde(default)]
    pub headers: TextMap,
    #[serde(default)]
    pub metadata: TextMap,
}

/// A multipart upload and its uploaded parts.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Upload {
    pub bucket: String,
    pub key: String,
    pub upload: String,
    pub parts: Vec<Part>,
}

/// A part.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Part {
    pub number: u32,
    pub size: u64,
    pub etag: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cid: String,
}

/// `POST /api/v1/uploads/{upload}`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CompleteUpload {
    /// Number and ETag, ascending.
    pub parts: Vec<(u32, String)>,
}

/// `POST /api/v1/copy`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Copy {
    pub source_bucket: String,
    pub source_key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_version: Option<String>,
    /// A log position or a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_at: Option<String>,
    pub bucket: String,
    pub key: String,
}

/// `GET /api/v1/meta/{bucket}/{key}`: metadata of one object state, and the key's other states.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Meta {
    #[serde(flatten)]
    pub object: Object,
    /// Whether it is visible through S3. Unlisted states exist only in history.
    pub listed: bool,
    /// Whether a restore has narrowed its permissions, so that nobody gains access.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub closed: bool,
    /// The principal that created it.
    pub actor: String,
    /// The interface that created it: `s3`, `api`, `cli`, …
    pub via: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote: Option<String>,
    #[serde(default, skip_serializing_if = "TextMap::is_empty")]
    pub tags: TextMap,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checksum: Option<ChecksumText>,
    /// The parts that it was uploaded in.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<PartSize>,
    /// The copy source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The multipart upload that created it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upload: Option<String>,
    /// When it was overwritten or deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub superseded: Option<Moment>,
    /// All retained states, newest first; `next` is the `cursor` of the next page.
    pub versions: super::Page<State>,
}

/// One of the states of a key.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct State {
    #[serde(flatten)]
    pub object: Object,
    /// Whether it is visible through S3. Unlisted states can be restored by position.
    pub listed: bool,
    pub actor: String,
    pub via: String,
}

/// A checksum stored with an object.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ChecksumText {
    /// The S3 algorithm name: `CRC64NVME`, `SHA256`, …
    pub algorithm: String,
    /// Whether it is a composite of the part checksums.
    pub composite: bool,
    /// Base64.
    pub value: String,
}

impl From<&Checksum> for ChecksumText {
    fn from(checksum: &Checksum) -> Self {
        Self {
            algorithm: checksum.algorithm.clone(),
            composite: checksum.composite,
            value: checksum.value.clone(),
        }
    }
}

/// A part of a multipart object.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PartSize {
    pub number: u32,
    pub size: u64,
}

/// A log position and its time.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Moment {
    pub position: Position,
    #[schemars(with = "String")]
    pub time: Timestamp,
}

/// `GET /api/v1/timeline/{bucket}`: the time range of the bucket's history.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Timeline {
    /// When the bucket was created.
    pub first: Moment,
    /// The end of the log.
    pub last: Moment,
    /// History before this time may have expired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub kept_since: Option<Timestamp>,
}

/// `GET /api/v1/at?time=`
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
pub struct At {
    /// The last position at or before the time; zero if there is none.
    pub position: Position,
    #[schemars(with = "String")]
    pub time: Timestamp,
}

/// An item of `GET /api/v1/deleted/{bucket}`: the state that a restore brings back, with the time of its deletion.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DeletedEntry {
    /// Names the entry in `/undelete` and `/erase`.
    pub id: String,
    /// For a folder, the number of files in it. `size` is then their total.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<u64>,
    #[serde(flatten)]
    pub object: Object,
}

/// `POST /api/v1/undelete`. Give one of `id`, `key` and `prefix`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Undelete {
    pub bucket: String,
    /// Restores this deleted file or folder. If its name is taken, it gets a free one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Restores the file that was last deleted under this key. Fails with 412 if the name is taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Restores this folder if it was deleted, and otherwise the deleted files in it. Empty for the whole bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// The key to restore an `id` or a `key` to. That of a folder ends with a slash, and may exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// With `key` or `prefix`, restores only the files that were deleted from this time on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub since: Option<Timestamp>,
    /// Leave an object deleted instead of restoring it with narrower permissions. For a single one, that is a 409.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_closed: bool,
}

/// The result of an undelete.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Undeleted {
    /// The key of the restored file or folder.
    #[serde(default)]
    pub key: String,
    /// The position of the last change.
    pub position: Position,
    /// The new current version of a single object.
    pub version: String,
    /// True if a delete marker was removed, false if the last state was written again.
    pub marker_removed: bool,
    /// The object's history had expired, so it has the state of a snapshot. Later changes may be missing.
    #[serde(default)]
    pub from_snapshot: bool,
    /// An object has narrower permissions than it had, so that nobody gains access. `/api/v1/reopen` undoes that.
    #[serde(default)]
    pub closed: bool,
    /// The keys of those objects.
    #[serde(default)]
    pub closed_keys: Vec<String>,
    /// The number of restored objects, including the markers of folders.
    #[serde(default)]
    pub restored: u64,
    /// The objects of a folder that stay deleted because of `skip_closed`.
    #[serde(default)]
    pub skipped: u64,
    /// The files of a folder that stay in the trash, because their names are taken.
    #[serde(default)]
    pub taken: u64,
    /// With `prefix`, the files that stay in the trash, because they were deleted before the folder.
    #[serde(default)]
    pub earlier: u64,
    /// The objects of a folder that could not be restored. They stay in the trash.
    #[serde(default)]
    pub failed: u64,
    /// The error of the first one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<super::Problem>,
}

/// `POST /api/v1/presign`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Presign {
    pub bucket: String,
    pub key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// `GET` (default), `HEAD`, `PUT` or `DELETE`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub method: Option<String>,
    /// Lifetime in seconds: 1 second to 7 days, 1 hour by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_s: Option<u64>,
    /// The S3 endpoint to use in the URL. Defaults to this node's endpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
}

/// A presigned URL.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Presigned {
    pub url: String,
    #[schemars(with = "String")]
    pub expires: Timestamp,
}

/// `POST /api/v1/zip`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Zip {
    pub bucket: String,
    #[serde(default)]
    pub keys: Vec<String>,
    #[serde(default)]
    pub prefixes: Vec<String>,
    /// A log position or a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
}
