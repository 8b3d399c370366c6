//! Removes pieces, and frees their space.

use super::plan::Piece;
use super::watch::watched;
use super::{Layout, Pass, Pool, Repair};
use crate::backend::{Key, Sweep};
use crate::index::Loc;
use crate::{BlockError, CollectOptions, CollectReport};
use std::collections::BTreeMap;
use std::sync::Arc;

const PAGE_KEYS: usize = 4096;

/// Pieces that are no longer indexed, but that a restart would find again.
pub(super) struct Removals {
    layout: Arc<Layout>,
    by_disk: BTreeMap<usize, Vec<(Key, Loc)>>,
}

impl Removals {
    pub fn new(layout: Arc<Layout>) -> Self {
        Self { layout, by_disk: BTreeMap::new() }
    }

    /// Skips a failed disk. Its pieces are collected after it returns.
    pub fn remove(&mut self, piece: &Piece) -> Result<(), BlockError> {
        let disk = &self.layout.disks[piece.disk];
        if disk.is_healthy()
            && let Some(loc) = disk.packs.unindex(&piece.key)?
        {
            self.by_disk.entry(piece.disk).or_default().push((piece.key, loc));
        }
        Ok(())
    }

    /// Returns whether the block had a piece.
    pub fn remove_block(&mut self, key: &Key) -> Result<bool, BlockError> {
        let pieces = self.layout.find(key)?.pieces;
        pieces.iter().try_for_each(|(piece, _)| self.remove(piece))?;
        Ok(!pieces.is_empty())
    }

    /// Makes the removals durable.
    pub fn settle(self) -> Result<(), BlockError> {
        for (disk, records) in self.by_disk {
            let disk = &self.layout.disks[disk];
            let result = disk.start_write(move |disk| disk.packs.record_removals(&records)).wait();
            if disk.is_healthy() {
                result?;
            }
        }
        Ok(())
    }
}

impl Pool {
    /// Decides once for each block, so that it never deletes only some of its shards.
    pub(super) fn sweep_disks(&self, layout: Arc<Layout>, sweep: &mut Sweep<'_>) -> Result<(), BlockError> {
        let mut page = layout.list(None, PAGE_KEYS)?;
        while let Some(&last) = page.last() {
            let _exclusive = self.maintenance.lock();
            let mut removals = Removals::new(layout.clone());
            for key in &page {
                let block = layout.find(key)?;
                let is_removable =
                    block.pieces.iter().any(|(piece, _)| layout.disks[piece.disk].is_healthy());
                if is_removable && !sweep.retains(key, block.stored_at) {
                    sweep.delete(key, block.size, || removals.remove_block(key).map(drop))?;
                }
            }
            removals.settle()?;
            page = layout.list(Some(last), PAGE_KEYS)?;
        }
        sweep.release_marks();
        let relieve = |position| {
            if !sweep.options.dry_run
                && let Err(error) = self.relieve(&layout, position)
            {
                tracing::warn!(%error, "cannot make room for the compaction of a full disk");
            }
        };
        let compacted = layout.compact_after(relieve, sweep.options, sweep.is_reclaiming())?;
        sweep.report.packs_removed = compacted.packs_removed;
        sweep.report.freed_bytes = compacted.freed_bytes;
        if sweep.options.dry_run {
            // The garbage is still indexed, so compaction has not counted it.
            sweep.report.freed_bytes += sweep.report.deleted_bytes;
        }
        Ok(())
    }

    /// Compaction copies within a disk. If another program has filled one, a few pieces must first move to other disks.
    fn relieve(&self, layout: &Layout, position: usize) -> Result<(), BlockError> {
        let disk = &layout.disks[position];
        let packs = disk.packs.clone();
        let records = watched(&disk.owner, &disk.path, move || packs.records_blocking_compaction(), || {})?;
        if records.is_empty() {
            return Ok(());
        }

        // The same program may have filled the others since they were measured.
        for disk in layout.disks.iter().filter(|disk| disk.is_in_use()) {
            let measure = disk.start(|disk| {
                disk.measure();
                Ok(())
            });
            measure.wait()?;
        }

        let blocks: Vec<Key> = records.into_iter().map(Key::of_block).collect();
        self.repair_blocks(&blocks, Repair::Relieve(position), 0, &mut Pass::default())
    }
}

impl Layout {
    /// Frees the space of removed pieces. An error on one disk does not keep the others from being compacted.
    pub fn compact(
        &self,
        options: &CollectOptions,
        is_reclaiming: bool,
    ) -> Result<CollectReport, BlockError> {
        self.compact_after(|_| {}, options, is_reclaiming)
    }

    /// Calls `prepare` with the position of each disk before it compacts that disk.
    fn compact_after(
        &self,
        prepare: impl Fn(usize),
        options: &CollectOptions,
        is_reclaiming: bool,
    ) -> Result<CollectReport, BlockError> {
        let mut sum = CollectReport::default();
        let mut failure = None;
        for (position, disk) in self.disks.iter().enumerate().filter(|(_, disk)| disk.is_in_use()) {
            prepare(position);

            let target = disk.clone();
            let mut options = options.clone();
            if disk.is_vacating() {
                // The pieces that have left it need the space that they took.
                options.compact_percent = 0;
            }
            let compact = move || {
                let result = target.packs.compact(&options, is_reclaiming);
                target.measure();
                result
            };
            match watched(&disk.owner, &disk.path, compact, || {}) {
                Ok(report) => {
                    sum.packs_removed += report.packs_removed;
                    sum.freed_bytes += report.freed_bytes;
                }
                Err(error) => failure = Some(error),
            }
        }
        failure.map_or(Ok(sum), Err)
    }
}
