//! Scrubs the disks in turn, and rebuilds damaged pieces from the others.

use super::watch::watched;
use super::{Layout, Pass, Pool, Repair};
use crate::backend::{Backend, Key};
use crate::pack::file::pack_path;
use crate::{BlockError, ScrubOptions, ScrubProgress, ScrubReport};
use parking_lot::Mutex;
use std::sync::Arc;

/// Reports and cursors number the packs of all disks. The top byte names the disk, above the slots of `storage.blocks`.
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
            let options = ScrubOptions {
                single_pack_from: options.single_pack_from.map(|from| from.saturating_sub(first)),
                ..options.clone()
            };
            let reached = Arc::new(Mutex::new(ScrubProgress::default()));
            let shared = reached.clone();
            let packs = disk.packs.clone();
            let scrub = move || packs.scrub(options, &mut |at| *shared.lock() = at);
            let mut report = watched(&disk.owner, &disk.path, scrub, || {
                let at = *reached.lock();
                progress(ScrubProgress {
                    blocks: sum.blocks + at.blocks,
                    bytes: sum.bytes + at.bytes,
                    total_bytes,
                });
            })?;
            let mut damaged_blocks = Vec::new();
            let mut damaged_packs = Vec::new();
            for damage in &mut report.damaged {
                let block = damage.cid.as_ref().map(Key::of).transpose()?.map(Key::of_block);
                match block {
                    Some(key) => damaged_blocks.push(key),
                    None => damaged_packs.push(damage.pack),
                }
                damage.cid = block.map(|key| key.cid());
                damage.pack += first;
            }
            if !report.damaged.is_empty() && !disk.packs.is_read_only() {
                tracing::warn!(path = %disk.path.display(), records = report.damaged.len(), "rebuilding damaged records");
                let mut pass = Pass::default();
                self.repair_blocks(&damaged_blocks, Repair::Rebuild, &mut pass)?;
                // The node rewrites the packs of the system disk itself.
                if !disk.is_system {
                    disk.packs.rewrite_damaged_packs(&damaged_packs, pass.unreadable == 0);
                }
            }
            sum.blocks += report.blocks;
            sum.bytes += report.bytes;
            sum.damaged.extend(report.damaged);
            sum.next = report.next.map(|next| first + next);
            if !report.complete {
                return Ok(sum);
            }
        }
        sum.complete = true;
        Ok(sum)
    }
}

impl Layout {
    /// The file of a pack that a scrub has reported, if it is on an added disk.
    pub fn pack_path(&self, number: u32) -> Option<std::path::PathBuf> {
        let position = (1..self.disks.len()).rfind(|disk| first_pack(*disk) <= number)?;
        Some(pack_path(self.disks[position].packs.own_directory(), number - first_pack(position)))
    }

    /// Whether a piece of the block is damaged and has not been replaced.
    pub(crate) fn is_damaged(&self, key: &Key) -> Result<bool, BlockError> {
        Ok(self.find(key)?.pieces.iter().any(|(_, state)| !state.is_readable()))
    }
}
