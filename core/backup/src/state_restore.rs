//! Restores only the part of a snapshot's log that its views need.

use crate::{BackupError, Repository, Result, Snapshot};
use std::path::Path;
use stead_event::Tenant;
use stead_log::SegmentOptions;
use stead_log::archive::{self, StateFile};
use stead_runtime::Mirror;

/// A restore of the little that a snapshot's views need: its checkpoint, and the lines after it.
pub struct StateRestore<'a> {
    repository: &'a Repository,
    snapshot: &'a Snapshot,
    directory: &'a Path,
    /// `None` if the views must be folded from all lines.
    checkpoint: Option<StateFile>,
}

impl<'a> StateRestore<'a> {
    /// Writes the checkpoint into an empty log directory. `is_sufficient` says whether it replaces the lines before it.
    pub fn begin(
        repository: &'a Repository,
        snapshot: &'a Snapshot,
        directory: &'a Path,
        is_sufficient: impl FnOnce(&StateFile) -> bool,
    ) -> Result<Self> {
        let write = |record: &archive::Record| {
            let blocks = repository.blocks().file_blocks(record.root, record.size);
            archive::write(directory, record, blocks, &Mirror::NONE)
        };
        let checkpoint = match snapshot.checkpoint.as_ref().map(write).transpose() {
            Ok(checkpoint) => checkpoint.filter(is_sufficient),
            Err(error) if snapshot.required_checkpoint().is_some() => {
                return Err(BackupError::Damaged(format!("cannot restore the state checkpoint: {error}")));
            }
            Err(error) => {
                tracing::warn!(%error, "cannot use the snapshot's state checkpoint; replaying its whole log");
                None
            }
        };
        Ok(Self { repository, snapshot, directory, checkpoint })
    }

    /// The first position of a log that is needed.
    fn first(&self, tenant: &Tenant) -> u64 {
        let head = self.checkpoint.as_ref().map(|file| file.span(tenant).head);
        head.unwrap_or(self.snapshot.start(tenant)).seq
    }

    /// The number of events to fold.
    pub fn events(&self) -> u64 {
        let positions = self.snapshot.positions();
        positions.map(|(tenant, last)| last.saturating_sub(self.first(tenant))).sum()
    }

    /// The uncompressed size of the checkpoint.
    pub fn state_bytes(&self) -> u64 {
        self.checkpoint.as_ref().map_or(0, StateFile::content_bytes)
    }

    /// Writes the lines. The system log is always whole, because it is searched for the checkpoint.
    pub fn finish(self, options: SegmentOptions) -> Result<()> {
        let first = |tenant: &Tenant| {
            if tenant.as_str() == "system" { 0 } else { self.first(tenant) }
        };
        self.repository.write_logs(self.snapshot, self.directory, options, first)
    }
}
