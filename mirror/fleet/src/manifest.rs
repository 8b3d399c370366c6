//! The messages about manifests that edges and the cluster exchange.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// An edge's claims by project.
pub type Claims = BTreeMap<String, Claim>;
/// The cluster's verdicts by project.
pub type Verdicts = BTreeMap<String, Verdict>;

/// Identifies the content of a tree. It is equal on all edges with that content.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The SHA-256 root hash, in hexadecimal.
    pub hash: String,
    /// The date of the content, in Unix seconds.
    pub content_time: Option<i64>,
    /// The part of the project that the manifest lists.
    pub selection: crate::Selection,
}

/// An edge's statement about its copy of a project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Claim {
    /// The manifest of the published tree.
    pub manifest: Option<Manifest>,
    /// Whether the edge obtained the whole tree from the upstream. Only such a claim is a vote.
    pub from_upstream: bool,
    /// The hash of the larger manifest from which the edge copied its selection.
    pub part_of: Option<String>,
    /// Set while the edge knows of published files that differ from the manifest.
    pub is_damaged: bool,
}

/// The cluster's instructions for one copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Verdict {
    /// The recorded manifest of each sibling that the edge may fill from.
    pub siblings: BTreeMap<String, Manifest>,
    /// Set while the copy differs from the record.
    pub repair: Option<Repair>,
    /// Mutually independent siblings that have synced since this copy changed, with their claimed manifests.
    /// A file that two of them list alike is confirmed, even if neither manifest is.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub witnesses: Vec<(crate::Sibling, Manifest)>,
}

/// The way to repair a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Repair {
    /// The edge has wrong bytes, and must verify all files.
    Files,
    /// Later syncs of other edges gave another manifest, so the edge must sync from the upstream.
    Sync,
}

/// The result of looking up an opened file in the node's own manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recorded {
    /// The SHA-256 hash of this very file.
    Current([u8; 32]),
    /// The hash of an earlier inode at this path. It still applies if the directory was only copied.
    Unverified([u8; 32]),
    /// The node neither published nor retained a file at this path.
    Stray,
    /// The node cannot vouch for the file.
    Unknown,
}
