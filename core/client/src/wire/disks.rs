//! The bodies of the routes below `/api/v1/disks`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The disks of one node, and the failures that its data survives.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct DiskPool {
    /// The data directory comes first.
    pub disks: Vec<PoolDisk>,
    /// The number of disk failures that the node is configured to survive. 0 if no disk was added.
    pub parity: u8,
    /// The number of further disk failures that all of its data survives now. Null until the blocks have been checked.
    pub survives: Option<u8>,
    /// Blocks with fewer copies or shards than the parity requires, at the last check.
    pub unprotected_blocks: u64,
    /// An estimate of the large files that still fit with their parity, in bytes.
    pub usable_free_bytes: u64,
    /// The progress of a running check or rebuild, in percent.
    pub rebuild_percent: Option<u8>,
}

/// A directory that a node stores data in.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PoolDisk {
    /// The absolute path.
    pub path: String,
    /// How the node uses it.
    pub role: DiskRole,
    /// Whether the node can use it.
    pub state: PoolDiskState,
    /// The reason why it is not online.
    pub problem: Option<String>,
    /// The physical devices, such as `sda`. Directories that share one count as one disk.
    pub devices: Vec<String>,
    /// The size of its packs.
    pub bytes: u64,
    /// Free space on its file system.
    pub free_bytes: u64,
    /// The size of its file system.
    pub total_bytes: u64,
    /// Whether it has a current copy of the log, the journals and the keys.
    pub has_log: bool,
    /// Whether this node's other disks are known to have all of its data. Other nodes and backups do not count.
    pub can_lose: bool,
    /// Whether it is an added directory on the system disk. It gets no data, and lets the data directory fill that disk.
    #[serde(default)]
    pub is_on_system_disk: bool,
}

/// How a node uses a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DiskRole {
    /// The data directory.
    System,
    /// Added with `stead disk add`.
    Pool,
    /// Listed in `storage.blocks` on a node of release 1d823f41, which stores each block once.
    Unprotected,
}

/// Whether a node can use a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum PoolDiskState {
    /// Readable and writable.
    Online,
    /// Its blocks are moving to other disks.
    Draining,
    /// Not mounted. The node uses it again when it returns.
    Offline,
    /// An operation has not returned. The node uses it again when it responds.
    Stalled,
    /// A write failed, or it is read-only. The node tries it again after `stead disk add`, a remount or a restart.
    Failed,
}

impl PoolDiskState {
    /// The name that JSON uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Online => "online",
            Self::Draining => "draining",
            Self::Offline => "offline",
            Self::Stalled => "stalled",
            Self::Failed => "failed",
        }
    }
}

/// Adds and removes disks. A replacement does both.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ChangeDisks {
    /// Absolute paths of existing directories.
    pub add: Vec<String>,
    /// The path of a disk to remove, after the data on the other disks has been verified.
    pub remove: Option<String>,
    /// The number of disk failures to survive, from 0 to 2. It starts at 1.
    pub parity: Option<u8>,
    /// Makes the change even if data becomes unreadable, and accepts a disk with writes that a recovery has missed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// Imports lost blocks from the data directory of a removed node.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ImportBlocks {
    /// The directory's absolute path on the node that receives the request.
    pub path: String,
}

/// The result of an import of blocks.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ImportedBlocks {
    /// The number of blocks that were verified and stored.
    pub blocks: u64,
    /// Their total size.
    pub bytes: u64,
    /// The check after the import, which lists what is still missing.
    pub references: super::ReferenceReport,
}
