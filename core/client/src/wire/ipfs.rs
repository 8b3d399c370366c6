//! IPFS publications and pins.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_event::{Position, Timestamp};

/// A bucket, or a prefix of one.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct IpfsPlace {
    pub bucket: String,
    /// Complete path segments; empty for the whole bucket.
    #[serde(default)]
    pub prefix: String,
}

/// A published bucket or prefix.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct IpfsPublication {
    pub bucket: String,
    pub prefix: String,
    /// The IPNS name, which is stable when the CID changes.
    pub ipns: String,
    /// The root CID. Absent until the first root is built.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cid: Option<String>,
    pub sequence: u64,
    /// The log position that the root reflects.
    pub position: Position,
    #[schemars(with = "String")]
    pub since: Timestamp,
    /// Entries of the root directory itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entries: Option<u64>,
    /// Cumulative size of all blocks, counted once per reference.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// Log events not processed yet.
    pub behind: u64,
    /// Block Public Access is on, so nothing is served.
    #[serde(default)]
    pub suspended: bool,
    /// The bucket policy denies some reads, so objects may be omitted.
    #[serde(default)]
    pub filtered: bool,
}

/// A pinned external DAG.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct IpfsPin {
    pub bucket: String,
    pub key: String,
    pub cid: String,
    /// Whether some of its blocks are missing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
    #[schemars(with = "String")]
    pub at: Timestamp,
}

/// `GET /api/v1/ipfs`
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Ipfs {
    pub published: Vec<IpfsPublication>,
    pub pins: Vec<IpfsPin>,
}

/// `POST /api/v1/ipfs/unpublish`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct IpfsUnpublished {
    pub position: Position,
    /// Whether serving has already stopped. If false, it stops shortly.
    pub done: bool,
}

/// `POST /api/v1/ipfs/pin`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct IpfsFetch {
    pub cid: String,
    /// Trustless gateways to try, in order: `http://HOST:PORT`.
    pub from: Vec<String>,
    pub bucket: String,
    /// The object key for a file, or the key prefix for a directory.
    #[serde(default)]
    pub key: String,
}

/// `POST /api/v1/ipfs/unpin`
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct IpfsUnpin {
    pub bucket: String,
    pub key: String,
    pub cid: String,
}

/// The result of an import or fetch.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct IpfsImported {
    pub roots: Vec<String>,
    /// Blocks received.
    pub blocks: u64,
    /// Total size in bytes.
    pub bytes: u64,
    /// Objects that were stored.
    pub objects: u64,
    pub position: Position,
}
