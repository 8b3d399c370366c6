//! The protocol between the SMB module and the mount that all users of a share have in common.
//!
//! A *client* is a login at one address. The module numbers its clients from 1, and never reuses a number.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Names the client of a file operation.
pub const CLIENT_HEADER: &str = "x-stead-smb-client";
/// Returns the [`Versions`].
pub const VERSIONS_PATH: &str = "/versions";
/// Returns the [`Callers`].
pub const CALLERS_PATH: &str = "/callers";

/// The ETag of a directory that a lookup has found under a short path. Other directories have none.
pub const SHORT_PATH_ETAG: &str = "short-path";

/// The directory in which a mount keeps an empty file for each open inode, named by its number. Every `open` updates
/// that marker's modification time.
pub fn open_files_directory(mount_point: &str) -> String {
    format!("{mount_point}.open")
}

/// Counters that tell the mount which of its caches are outdated.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Versions {
    /// Grows when anything but this mount may have changed the bucket or a user's access.
    pub bucket: u64,
    /// Grows when the [`Callers`] change.
    pub callers: u64,
}

/// The processes that may use the mount.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Callers {
    /// For each smbd process, by its id in Samba's namespace: the client of each uid.
    pub processes: BTreeMap<u32, BTreeMap<u32, u32>>,
    /// The client of a uid in the processes of other users. The process that closes a deleted file last removes it
    /// under the uid of the user who deleted it.
    pub absent_users: BTreeMap<u32, u32>,
}
