//! Reads the copies and shards that remain, before others are given up.

use super::code::Code;
use super::plan::{Piece, Stored};
use super::{Layout, Pool};
use crate::backend::Backend;
use crate::error::HASH_MISMATCH;
use crate::{BlockError, ScrubOptions};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::path::Path;
use stead_event::cids;
use stead_runtime::Tasks;

impl Pool {
    /// Scrubs every disk that responds, except the one at `leaving`, which still helps to rebuild damaged pieces.
    /// Afterwards, a block that the store reports as present has been read.
    ///
    /// `proceed` gets the pieces done and their total. Returns `false` if it has cancelled the work.
    pub fn verify(
        &self,
        leaving: Option<&Path>,
        proceed: &mut dyn FnMut(u64, u64) -> bool,
    ) -> Result<bool, BlockError> {
        let Some(layout) = self.layout() else {
            return Ok(true);
        };
        // Unlike a scrub, this includes failed disks, because reads fall back on them.
        let mut disks = layout.disks.clone();
        disks.retain(|disk| Some(disk.path.as_path()) != leaving && !disk.owner.is_stalled());
        let total = disks.iter().map(|disk| disk.packs.totals().blocks).sum();

        let cancellation = Tasks::new();
        let options =
            ScrubOptions { shutdown: Some(cancellation.shutdown_signal()), ..ScrubOptions::default() };
        let mut done = 0;
        for disk in &disks {
            let report = self.scrub_disk(disk, options.clone(), &mut |at| {
                if !proceed((done + at.blocks).min(total), total) {
                    cancellation.shutdown();
                }
            })?;
            if !report.complete {
                return Ok(false);
            }
            done += report.blocks;
        }
        Ok(true)
    }
}

impl Pool {
    /// Reads a block in which a piece has a valid checksum but wrong bytes, as faulty memory can cause. It marks that
    /// piece as damaged, so that repair replaces it.
    pub(super) fn read_despite_wrong_piece(
        &self,
        layout: &Layout,
        block: &Stored,
    ) -> Result<Bytes, BlockError> {
        let cid = block.key.cid();
        let read_without = |position: usize| {
            let mut pieces = block.pieces.clone();
            pieces.remove(position);
            self.read(layout, &Stored { pieces, ..*block }).ok().filter(|bytes| cids::verify(&cid, bytes))
        };
        let content = (0..block.pieces.len()).find_map(read_without);
        let content = content.ok_or(BlockError::damaged(cid, HASH_MISMATCH))?;

        for (piece, _) in block.pieces.iter().filter(|(_, state)| state.is_readable()) {
            let key = piece.key;
            let expected = piece.code.encode(&content)?.swap_remove(piece.index.into());
            layout.disks[piece.disk].start(move |disk| disk.packs.expect_record(&key, &expected)).wait()?;
        }
        Ok(content)
    }
}

impl Layout {
    /// Reads every piece of a placement, and fails unless each is exactly what the block encodes to.
    pub(super) fn verify_pieces(&self, block: &Stored, placement: &[Piece]) -> Result<(), BlockError> {
        let cid = block.key.cid();
        let mismatch = || BlockError::damaged(cid, HASH_MISMATCH);
        let code = placement.first().ok_or(BlockError::NotFound(cid))?.code;

        let start =
            |&Piece { disk, key, .. }: &Piece| self.disks[disk].start(move |disk| disk.packs.get(&key));
        let reads: Vec<_> = placement.iter().map(start).collect();
        let mut found = Vec::new();
        for (piece, read) in placement.iter().zip(reads) {
            let bytes = read.wait()?;
            if code != Code::COPIES && Code::of_shard(bytes.len()) != Some((code, piece.index)) {
                return Err(mismatch());
            }
            found.push((usize::from(piece.index), bytes));
        }

        let content = if code == Code::COPIES {
            found[0].1.clone()
        } else {
            let mut decoded = Vec::new();
            code.decode(&BTreeMap::from_iter(found.iter().cloned()), &mut decoded)?;
            decoded.into()
        };
        let expected = code.encode(&content)?;
        let is_intact =
            cids::verify(&cid, &content) && found.iter().all(|(index, bytes)| *bytes == expected[*index]);
        is_intact.then_some(()).ok_or_else(mismatch)
    }
}
