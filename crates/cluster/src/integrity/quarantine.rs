//! Quarantine: the node stops, and a marker file blocks every later start of its data directory.
//!
//! Ending the process stops every protocol and background task at once, including those that never consult Raft.

use super::file;
use crate::RaftLog;
use crate::wal::sync_dir;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::{fmt, fs, io};
use stead_event::NodeId;
use stead_log::LogError;

/// Marker files in the Raft directory. The name holds the kind, so an empty file on a full disk still counts.
const MARKERS: [(QuarantineKind, &str); 2] = [
    (QuarantineKind::RolledBack, "rolled-back"),
    (QuarantineKind::Diverged, "diverged"),
];

/// Why a node may not take part in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum QuarantineKind {
    /// The data directory lacks state that a peer has observed.
    RolledBack,
    /// The log conflicts with other members' logs.
    Diverged,
    /// A peer knows another process with the same key. Not persisted, because this directory may be the current one.
    Superseded,
}

impl QuarantineKind {
    pub(super) fn describe(self) -> &'static str {
        match self {
            Self::RolledBack => "was rolled back to an older copy of its data directory",
            Self::Diverged => "has a diverged log",
            Self::Superseded => "shares its key with another process",
        }
    }
}

/// The reason why this node stopped serving.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quarantine {
    /// The class of the problem.
    pub kind: QuarantineKind,
    evidence: String,
}

impl Quarantine {
    /// Reads the marker in a Raft directory, if there is one.
    pub fn read(dir: &Path) -> Option<Self> {
        let (kind, name) = MARKERS.into_iter().find(|(_, name)| dir.join(name).exists())?;
        let evidence = fs::read_to_string(dir.join(name)).unwrap_or_default();
        Some(Self { kind, evidence })
    }

    fn write(&self, dir: &Path) -> io::Result<()> {
        let Some((_, name)) = MARKERS.into_iter().find(|(kind, _)| *kind == self.kind) else {
            return Ok(());
        };
        file::write_synced(&dir.join(name), self.evidence.as_bytes()).and(sync_dir(dir))
    }

    /// Removes the markers, once the operator has chosen this directory to found a new cluster.
    pub(crate) fn clear(dir: &Path) -> io::Result<()> {
        let paths = MARKERS.into_iter().map(|(_, name)| dir.join(name));
        paths.filter(|path| path.exists()).try_for_each(fs::remove_file)?;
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

impl RaftLog {
    /// Why this node has stopped serving, if it was rolled back, diverged or was superseded.
    pub fn quarantine(&self) -> Option<String> {
        self.link.integrity.quarantine.get().map(ToString::to_string)
    }

    /// The members that this node refuses, each with a sentence that names it and the reason.
    pub fn quarantined_peers(&self) -> Vec<(NodeId, String)> {
        let refused = self.members().into_iter().filter_map(|(_, member)| {
            let node = NodeId(member.name);
            let kind = self.link.integrity.peers.lock().fault(&node)?;
            let reason = format!("node {} ({}) {}", node.short(), member.label, kind.describe());
            Some((node, reason))
        });
        refused.collect()
    }

    pub(crate) fn ensure_not_quarantined(&self) -> Result<(), LogError> {
        self.quarantine()
            .map_or(Ok(()), |reason| Err(LogError::Unavailable(reason)))
    }

    /// Refuses all requests from now on, writes the marker and ends the process.
    pub(crate) fn enter_quarantine(&self, kind: QuarantineKind, evidence: String) {
        let quarantine = Quarantine { kind, evidence };
        if self.link.integrity.quarantine.set(quarantine.clone()).is_err() {
            return;
        }
        if let Err(error) = quarantine.write(&self.dir) {
            tracing::error!(%error, "cannot write the quarantine marker");
        }
        tracing::error!("this process must not go on: {quarantine}");
        self.stop_process();
    }
}
