//! The file in which the data directory remembers the directories of `storage.blocks`.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::{Path, PathBuf};
use stead_module::Failure;
use stead_runtime::{Mirror, durable};

/// It is beside the packs, so that a copy of only `log/` and `blocks/` can still claim its disks.
const FILE: &str = "blocks/directories.json";

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Record {
    /// The name in the markers of this node's directories, and the name of a pool that the setting created.
    pub store: String,
    /// The directories of earlier releases that the pool does not list yet.
    pub directories: Vec<OldDirectory>,
    /// The paths in the setting that have joined the pool. Those that were removed since must not join again. Earlier
    /// releases did not write it.
    pub named: Option<Vec<PathBuf>>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct OldDirectory {
    /// Its last known path.
    pub path: PathBuf,
    pub slot: u8,
}

impl Record {
    /// Returns an empty record if the node has never used the setting.
    pub fn read(data: &Path) -> Result<Self, Failure> {
        let path = data.join(FILE);
        read_json(&path)
            .map(Option::unwrap_or_default)
            .map_err(|error| Failure::io(format_args!("cannot read {}", path.display()), &error))
    }

    pub fn write(&self, data: &Path, mirror: &Mirror) -> Result<(), Failure> {
        let path = data.join(FILE);
        let write = || durable::replace(mirror, &path, durable::DEFAULT, &serde_json::to_vec(self)?);
        write().map_err(|error| Failure::io(format_args!("cannot write {}", path.display()), &error))
    }

    /// Whether an earlier release had a directory at this path.
    pub fn knows(&self, path: &Path) -> bool {
        self.directories.iter().any(|old| old.path == path)
    }

    pub fn has_joined(&self, path: &Path) -> bool {
        self.named.iter().flatten().any(|named| named == path)
    }
}

pub(super) fn read_json<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match std::fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        bytes => Ok(Some(serde_json::from_slice(&bytes?)?)),
    }
}
