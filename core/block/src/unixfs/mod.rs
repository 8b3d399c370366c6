//! UnixFS v1 files: builds a tree with one CID from a sequence of leaves, and reads it.
//!
//! The layout is profile `unixfs-v1-2025` of IPIP-0499 (<https://specs.ipfs.tech/ipips/ipip-0499/>): raw leaves of 1
//! MiB, balanced, 1,024 links a node, sha2-256, CIDv1. A file of one leaf is that leaf; an empty file is the empty
//! raw block. This module never stores or reads leaves. It sees only their CIDs and sizes.

mod build;
pub mod directory;
mod directory_builder;
pub mod hamt;
mod murmur3;
pub mod node;
pub mod pb;
pub mod pb_message;
mod read;

pub use build::{BuiltFile, DagBuilder};
pub use directory_builder::DirectoryBuilder;
pub use read::{Leaf, Leaves, file_size, links};

/// Bytes of a leaf in profile `unixfs-v1-2025` (1 MiB).
pub const LEAF_BYTES: usize = 1024 * 1024;
/// Links of an inner node in profile `unixfs-v1-2025`.
pub const NODE_LINKS: usize = 1024;
