//! Quarantine: the node stops, and a marker file blocks every later start of its data directory.
//!
//! Ending the process stops every protocol and background task at once, including those that never consult Raft.

use super::file;
use crate::reports::QuarantineKind;
use std::path::Path;
use std::{fmt, fs, io};
use stead_runtime::Mirror;
use stead_runtime::durable::{remove_if_present, sync_dir};

/// Marker files in the Raft directory. The name holds the kind, so an empty file on a full disk still counts.
const MARKERS: [(QuarantineKind, &str); 2] =
    [(QuarantineKind::RolledBack, "rolled-back"), (QuarantineKind::Diverged, "diverged")];

/// The reason why this node stopped serving.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quarantine {
    /// The class of the problem.
    pub kind: QuarantineKind,
    pub(crate) evidence: String,
}

impl Quarantine {
    /// Reads the marker in a Raft directory, if there is one.
    pub fn read(dir: &Path) -> Option<Self> {
        let (kind, name) = MARKERS.into_iter().find(|(_, name)| dir.join(name).exists())?;
        let evidence = fs::read_to_string(dir.join(name)).unwrap_or_default();
        Some(Self { kind, evidence })
    }

    pub(crate) fn write(&self, dir: &Path, mirror: &Mirror) -> io::Result<()> {
        let Some((_, name)) = MARKERS.into_iter().find(|(kind, _)| *kind == self.kind) else {
            return Ok(());
        };
        file::write_synced(mirror, &dir.join(name), self.evidence.as_bytes()).and(sync_dir(dir))
    }

    /// Removes the markers, once the operator has chosen this directory to found a new cluster.
    pub(crate) fn clear(dir: &Path, mirror: &Mirror) -> io::Result<()> {
        let mut paths = MARKERS.into_iter().map(|(_, name)| dir.join(name));
        paths.try_for_each(|path| remove_if_present(mirror, &path))?;
        sync_dir(dir)
    }
}

impl fmt::Display for Quarantine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "this node {}", self.kind.describe())?;
        match self.evidence.trim() {
            "" => Ok(()),
            evidence => write!(f, ": {evidence}"),
        }
    }
}
