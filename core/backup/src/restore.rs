//! Writes a snapshot into a new node's log and block store.

use crate::walk::{Copier, probe, read, walk};
use crate::{Missing, Progress, Repository, Result, Snapshot, Totals};
use std::path::Path;
use stead_block::BlockStore;
use stead_event::Cid;
use stead_log::{LogPoint, SegmentOptions, SegmentWriter};

impl Repository {
    /// Writes all logs, durably, into an empty directory.
    pub fn restore_log(&self, snapshot: &Snapshot, directory: &Path, options: SegmentOptions) -> Result<()> {
        for (tenant, pages) in &snapshot.logs {
            let mut writer = SegmentWriter::open(directory, tenant, LogPoint::default(), options)?;
            for page in pages {
                self.replay(writer.head(), page, |line| {
                    Ok(writer.push_line(line).map(drop)?)
                })?;
                writer.flush()?;
            }
            writer.sync()?;
        }
        Ok(())
    }

    /// Copies the blocks that `target` lacks, durably, checking each against its hash.
    pub fn restore_blocks(
        &self,
        snapshot: &Snapshot,
        target: &BlockStore,
        progress: Progress,
    ) -> Result<(Totals, Missing)> {
        let mut copier = Copier {
            target,
            lookup: probe,
            copied: Totals::default(),
            progress,
            pending: Vec::new(),
        };
        // Finishing this writer fails if one of the target's disks failed in the meantime.
        let durable = target.writer_here();
        let fetch = |wanted: &[Cid]| wanted.iter().map(|cid| read(&self.store, cid)).collect();
        let mut missing = Missing::default();
        for page in &snapshot.roots {
            missing.add(
                walk(&self.roots(page)?, |batch| copier.load(batch, fetch))?,
                &snapshot.absent,
            );
        }
        copier.flush()?;
        target.close()?;
        drop(durable.finish_blocking()?);
        Ok((copier.copied, missing))
    }
}
