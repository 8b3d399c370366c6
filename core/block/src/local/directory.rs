//! The status of a directory of packs.

use super::PackStore;
use crate::backend::Backend;
use std::path::{Path, PathBuf};
use stead_runtime::total_bytes;

/// The state of a block directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryState {
    /// Readable and writable.
    InUse,
    /// Read-only, because it is being drained.
    Draining,
    /// Its disk is missing. Its blocks count as missing.
    Offline,
    /// A write failed, or its disk is stalled.
    Failed,
}

/// The status of a block directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directory {
    /// Its path.
    pub path: PathBuf,
    /// Its state.
    pub state: DirectoryState,
    /// Packs in it.
    pub packs: u64,
    /// Their bytes.
    pub bytes: u64,
    /// The free bytes in its file system, or 0 if it is offline.
    pub free: u64,
    /// The size of its file system in bytes, or 0 if it is offline.
    pub total: u64,
}

impl Directory {
    pub(crate) fn away(path: &Path) -> Self {
        Self { path: path.to_owned(), state: DirectoryState::Offline, packs: 0, bytes: 0, free: 0, total: 0 }
    }
}

impl PackStore {
    /// The status of the store's directory.
    pub fn directory(&self) -> Directory {
        let stat = self.stat();
        let (free, total) = self.space();

        Directory {
            path: self.0.dir.clone(),
            state: DirectoryState::InUse,
            packs: stat.packs,
            bytes: stat.disk_bytes,
            free,
            total,
        }
    }

    /// The size of the file system of `packs`, which need not exist yet. It is 0 if it cannot be measured.
    pub fn capacity(packs: &Path) -> u64 {
        packs.ancestors().find_map(|path| total_bytes(path).ok()).unwrap_or(0)
    }
}
