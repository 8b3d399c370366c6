//! Events that create, delete and annotate object versions.
#![allow(missing_docs)] // a field is documented where its name alone does not say it

use super::{Grant, Retention, Via};
use crate::Cid;
use crate::text_map::{self, TextMap};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A checksum that a client sent or requested.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checksum {
    /// `CRC32`, `CRC32C`, `CRC64NVME`, `SHA1` or `SHA256`, as S3 names them.
    pub algorithm: String,
    /// Whether it covers the parts' checksums (`COMPOSITE`) instead of the content (`FULL_OBJECT`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub composite: bool,
    /// Base64. A composite checksum ends in `-N`, the number of parts.
    pub value: String,
}

/// The source of an object's encryption key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyHolder {
    /// The node's storage key (S3's SSE-S3).
    Node,
    /// A key that comes with each request and is never stored (S3's SSE-C).
    Customer,
}

/// The parameters that are needed, besides the key, to decrypt an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Encryption {
    /// The key check value, in hexadecimal. It is derived from the key and the salt.
    pub check: String,
    pub holder: KeyHolder,
    /// 16 random bytes, in hexadecimal. Each part of a multipart object has its own salt.
    pub salt: String,
}

/// One part of a multipart object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// From 1 to 10,000.
    pub number: u32,
    /// The part's salt, if the object is encrypted. See [`Encryption`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub salt: Option<String>,
    /// In bytes.
    pub size: u64,
    /// The part's checksum, if the client sent one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checksum: Option<Checksum>,
}

/// `object.put`: a key was written. The version id is this event's id if versioning is enabled at that position, and
/// `null` otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectPut {
    // The line has the fields in this order, so they must stay sorted.
    /// Grants to other users. If empty, only the owner has access.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub acl: Vec<Grant>,
    pub bucket: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checksum: Option<Checksum>,
    /// The root of the object's bytes: a raw block, or a UnixFS file.
    pub cid: Cid,
    /// Set if the content is encrypted. The CID then covers the ciphertext, and the ETag and checksum cover the
    /// plaintext.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
    /// Without quotes: the MD5 in hexadecimal, or the MD5 of the parts' MD5s and `-N`.
    pub etag: String,
    /// Stored headers such as `content-type`, by lower-case name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty", with = "text_map")]
    pub headers: TextMap,
    /// Whether a legal hold prevents deletion.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hold: bool,
    pub key: String,
    /// User metadata, by lower-case name without `x-amz-meta-`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty", with = "text_map")]
    pub metadata: TextMap,
    /// The owner's canonical id. The default is the bucket's owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<Part>,
    /// The Object Lock retention.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
    /// In bytes.
    pub size: u64,
    /// The source of a copy, as `bucket/key` with an optional `?versionId=…`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The list of its stripes, if it is erasure coded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stripes: Option<Cid>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty", with = "text_map")]
    pub tags: TextMap,
    /// The multipart upload that this completes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upload: Option<String>,
    pub via: Via,
}

/// `object.deleted`: a key or one of its versions was deleted. In a versioned bucket, a delete without a version
/// creates a delete marker. Its version id is this event's id, or `null` if versioning is suspended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectDeleted {
    pub bucket: String,
    /// Whether an authorized user bypassed governance retention.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub bypass: bool,
    pub key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    pub via: Via,
}

/// `object.tagged`: the tags of a version (by default the current one) were replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectTagged {
    pub bucket: String,
    pub key: String,
    #[serde(default, with = "text_map")]
    pub tags: TextMap,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    pub via: Via,
}

/// `object.striped`: a version (by default the current one) was erasure coded, or no longer is. It has no effect if
/// the version has different content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectStriped {
    pub bucket: String,
    /// The root of the expected content.
    pub cid: Cid,
    pub key: String,
    /// The stripe list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stripes: Option<Cid>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    pub via: Via,
}

/// `object.granted`: the access control list of a version (by default the current one) was replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectGranted {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub acl: Vec<Grant>,
    pub bucket: String,
    pub key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    pub via: Via,
}

/// `object.retained`: the retention of a version (by default the current one) was set or removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectRetained {
    pub bucket: String,
    /// As in [`ObjectDeleted`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub bypass: bool,
    pub key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    pub via: Via,
}

/// `object.held`: the legal hold of a version (by default the current one) was placed or removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectHeld {
    pub bucket: String,
    pub hold: bool,
    pub key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    pub via: Via,
}
