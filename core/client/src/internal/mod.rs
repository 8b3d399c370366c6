//! Shared by Stead's own crates. These items are not public API, and can change in any release.

pub mod disks;
pub mod log;
