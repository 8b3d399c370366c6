//! Scrubs the disks in turn, and rebuilds damaged pieces from the others.

use super::watch::watched;
use super::{Disk, Layout, Pass, Pool, Repair};
use crate::backend::{Backend, Key};
use crate::pack::file::pack_path;
use crate::{BlockError, ScrubOptions, ScrubProgress, ScrubReport};
use parking_lot::Mutex;
use std::sync::Arc;

/// Reports and cursors number the packs of all disks. The top byte names the disk.
fn first_pack(disk: usize) -> u32 {
    if disk == 0 { 0 } else { (128 + disk as u32) << 24 }
}

impl Pool {
    pub(super) fn scrub_disks(
        &self,
        layout: &Layout,
        options: &ScrubOptions,
        progress: &mut dyn FnMut(ScrubProgress),
    ) -> Result<ScrubReport, BlockError> {
        let total_bytes = self.stat().bytes;
        let mut sum = ScrubReport::default();
        for (position, disk) in layout.disks.iter().enumerate() {
            if disk.owner.is_stalled() {
                let what = format!("scrubbing {}", disk.path.display());
                return Err(BlockError::io(what, std::io::ErrorKind::TimedOut.into()));
            }
            // The pieces on a failed disk count as missing already.
            if disk.failure().is_some() || options.single_pack_from >= Some(first_pack(position + 1)) {
                continue;
            }

            let first = first_pack(position);
            let from =
                options.single_pack_from.map(|from| disk.packs.full_number(from.saturating_sub(first)));
            let options = ScrubOptions { single_pack_from: from, ..options.clone() };
            let mut report = self.scrub_disk(disk, options, &mut |at| {
                progress(ScrubProgress {
                    blocks: sum.blocks + at.blocks,
                    bytes: sum.bytes + at.bytes,
                    total_bytes,
                });
            })?;
            for damage in &mut report.damaged {
                damage.pack = first + disk.packs.short_number(damage.pack);
            }

            sum.blocks += report.blocks;
            sum.bytes += report.bytes;
            sum.damaged.extend(report.damaged);
            sum.next = report.next.map(|next| first + disk.packs.short_number(next));
            if !report.complete {
                return Ok(sum);
            }
        }
        sum.complete = true;
        Ok(sum)
    }

    /// Reads one disk, and rebuilds its damaged pieces. The report names the blocks that they belong to.
    pub(super) fn scrub_disk(
        &self,
        disk: &Disk,
        options: ScrubOptions,
        progress: &mut dyn FnMut(ScrubProgress),
    ) -> Result<ScrubReport, BlockError> {
        let reached = Arc::new(Mutex::new(ScrubProgress::default()));
        let shared = reached.clone();
        let packs = disk.packs.clone();
        let scrub = move || packs.scrub(options, &mut |at| *shared.lock() = at);
        let mut report = watched(&disk.owner, &disk.path, scrub, || {
            let at = *reached.lock();
            progress(at);
        })?;

        let mut damaged_blocks = Vec::new();
        for damage in &mut report.damaged {
            let block = damage.cid.as_ref().map(Key::of).transpose()?.map(Key::of_block);
            damaged_blocks.extend(block);
            damage.cid = block.map(|key| key.cid());
        }
        if report.damaged.is_empty() || disk.packs.is_read_only() {
            return Ok(report);
        }

        tracing::warn!(path = %disk.path.display(), records = report.damaged.len(), "rebuilding damaged records");
        let mut pass = Pass::default();
        self.repair_blocks(&damaged_blocks, Repair::Rebuild, u64::MAX, &mut pass)?;

        // The node rewrites the packs of the system disk itself.
        if !disk.is_system && disk.is_healthy() {
            // A rebuilt piece leaves its damaged record behind, which the next scrub would report again.
            let packs: Vec<_> = report.damaged.iter().map(|damage| damage.pack).collect();
            disk.packs.rewrite_damaged_packs(&packs, pass.unreadable == 0);
        }
        Ok(report)
    }
}

impl Layout {
    /// The file of a pack that a scrub has reported, if it is on an added disk.
    pub fn pack_path(&self, number: u32) -> Option<std::path::PathBuf> {
        let position = (1..self.disks.len()).rfind(|disk| first_pack(*disk) <= number)?;
        let packs = &self.disks[position].packs;
        Some(pack_path(packs.own_directory(), packs.full_number(number - first_pack(position))))
    }

    /// Whether a piece of the block is damaged and has not been replaced.
    pub(crate) fn is_damaged(&self, key: &Key) -> Result<bool, BlockError> {
        Ok(self.find(key)?.pieces.iter().any(|(_, state)| !state.is_readable()))
    }
}
