//! Writes a snapshot into a new node's log and block store.

use crate::walk::{Copier, probe, read_all, walk};
use crate::{Missing, Progress, Repository, Result, Snapshot, Totals};
use std::path::Path;
use stead_block::BlockStore;
use stead_event::{Cid, Position, Tenant};
use stead_log::{LogPoint, SegmentOptions, SegmentWriter};
use stead_runtime::Mirror;

impl Repository {
    /// Writes all logs, durably, into an empty directory.
    pub fn restore_log(&self, snapshot: &Snapshot, directory: &Path, options: SegmentOptions) -> Result<()> {
        self.write_logs(snapshot, directory, options, |_| 0)
    }

    /// Like [`Self::restore_log`], but omits the pages that end before the position that `first` returns.
    pub(crate) fn write_logs(
        &self,
        snapshot: &Snapshot,
        directory: &Path,
        options: SegmentOptions,
        first: impl Fn(&Tenant) -> Position,
    ) -> Result<()> {
        for (tenant, pages) in &snapshot.logs {
            let (omitted, pages) = pages.split_at(pages.partition_point(|page| page.end.seq < first(tenant)));
            let head = omitted.last().map_or(snapshot.start(tenant), |page| page.end);
            let start = LogPoint { head, segment: head.seq + 1, offset: 0 };
            let mut writer = SegmentWriter::open(directory, tenant, start, options, &Mirror::NONE)?;
            for page in pages {
                // The replay has parsed the line.
                self.replay(writer.head(), page, |line| Ok(writer.push_unparsed(line)?))?;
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
        let mut copier =
            Copier { target, lookup: probe, copied: Totals::default(), progress, pending: Vec::new() };
        // Finishing this writer fails if one of the target's disks failed in the meantime.
        let durable = target.local_writer();
        let fetch = |wanted: &[Cid]| read_all(&self.store, wanted);
        let mut missing = Missing::default();
        for page in &snapshot.roots {
            missing.add(walk(&self.roots(page)?, |batch| copier.load(batch, fetch))?, &snapshot.absent);
        }
        copier.flush()?;
        target.close()?;
        drop(durable.finish_blocking()?);
        Ok((copier.copied, missing))
    }
}
