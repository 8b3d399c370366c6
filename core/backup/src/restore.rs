//! Writes a snapshot into a new node's log and block store.

use crate::walk::{Copier, probe, read_all, walk};
use crate::{Missing, Progress, Repository, Result, Snapshot, Totals};
use std::collections::HashSet;
use std::path::Path;
use stead_block::BlockStore;
use stead_block::unixfs::LEAF_BYTES;
use stead_event::{Cid, Position, Tenant, cids};
use stead_log::{LogPoint, SegmentOptions, SegmentWriter};
use stead_runtime::Mirror;

/// The bytes that a restore has yet to write, without parity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RestoreSize {
    /// The blocks that the target lacks.
    pub blocks: u64,
    /// The part of `blocks` that is smaller than a full leaf. A pool stores it as copies instead of shards.
    pub small_blocks: u64,
    /// The uncompressed logs.
    pub log: u64,
}

impl Repository {
    /// Measures a restore into `target` from the indexes of both stores, and finds the content that it would lack.
    pub fn measure_restore(
        &self,
        snapshot: &Snapshot,
        target: &BlockStore,
    ) -> Result<(RestoreSize, Missing)> {
        // A flush waits until a rebuilt index lists the blocks of an earlier attempt.
        target.close()?;

        let mut size = RestoreSize::default();
        // Objects share blocks. Digest prefixes keep the set small.
        let mut counted: HashSet<[u8; 16]> = HashSet::new();
        let missing = self.look_up(snapshot, |cid| {
            let prefix = cids::digest(cid).and_then(|digest| digest.first_chunk().copied());
            if !prefix.is_some_and(|prefix| counted.insert(prefix)) || target.contains(cid) {
                return;
            }

            // A block without a size is reported as missing, and takes no space.
            let bytes = self.store.size_of(cid).unwrap_or(0);
            size.blocks += bytes;
            if bytes < LEAF_BYTES as u64 {
                size.small_blocks += bytes;
            }
        })?;

        size.log = snapshot.log_blocks().filter_map(|cid| self.store.size_of(cid)).sum();
        Ok((size, missing))
    }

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
