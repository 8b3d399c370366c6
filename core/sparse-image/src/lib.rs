//! A sparse byte image as a copy-on-write tree of blocks. Volumes and databases store their content this way.

// Block errors carry a CID, which makes them large.
#![allow(clippy::result_large_err)]

pub mod overlay;
pub mod tree;
