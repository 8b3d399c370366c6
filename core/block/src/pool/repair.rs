//! Brings every block to its planned placement. The same pass protects, rebuilds, drains and rebalances.
//!
//! It holds one block in memory, and can be interrupted at any point.

use super::plan::{Piece, Planner, SYSTEM, Stored, spare};
use super::remove::Removals;
use super::{Layout, Pool};
use crate::BlockError;
use crate::backend::{Backend, Key, SyncMode};
use crate::error::HASH_MISMATCH;
use crate::local::RecordState;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use stead_event::cids;

const PAGE_KEYS: usize = 4096;
/// Blocks between two syncs.
const BATCH_KEYS: usize = 128;

/// The mode of a repair pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repair {
    /// It only counts blocks.
    Count,
    /// It writes missing pieces and removes surplus ones.
    Rebuild,
    /// It also moves pieces from nearly full disks to much emptier ones.
    Rebalance,
}

/// The blocks after a pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pass {
    /// The number of disk failures that every readable block survives.
    pub survives: u8,
    /// Readable blocks that survive fewer failures than the parity.
    pub unprotected: u64,
    /// Blocks with too few pieces. They may be garbage, such as the remains of an interrupted upload.
    pub unreadable: u64,
    /// Blocks that still need a piece on a draining disk, or in `storage.blocks`.
    pub stranded: u64,
    /// Blocks that were written.
    pub rewritten: u64,
    /// Surplus pieces that were removed.
    pub removed: u64,
    /// Pieces that were found.
    pub pieces: u64,
}

impl Pool {
    /// The result of the last pass, including the writes since. `None` if a fault or a change has outdated it.
    pub fn protection(&self) -> Option<Pass> {
        let (version, pass) = (*self.last_pass.lock())?;
        let survives = pass.survives.min(self.weakest_write.load(Ordering::SeqCst));
        (version == self.version()).then_some(Pass { survives, ..pass })
    }

    /// The large files that fit with their parity. A degraded pool accepts more, but cannot protect them.
    pub fn protected_free_bytes(&self) -> u64 {
        let Some(layout) = self.layout() else {
            return self.system.packs.space().0;
        };
        let mut planner = layout.planner(false);
        planner.is_degraded = false;
        planner.usable_bytes()
    }

    /// Visits every block. `proceed` gets the pieces done and their total, and cancels the pass by returning `false`.
    /// Only one pass may run at a time.
    pub fn repair(
        &self,
        mode: Repair,
        proceed: &mut dyn FnMut(u64, u64) -> bool,
    ) -> Result<Option<Pass>, BlockError> {
        let version = self.version();
        let weakest = self.weakest_write.swap(u8::MAX, Ordering::SeqCst);
        if let Some((_, previous)) = &mut *self.last_pass.lock() {
            previous.survives = previous.survives.min(weakest);
        }
        let total = self.stat().blocks;
        let mut pass = Pass { survives: self.layout().map_or(0, |layout| layout.parity), ..Pass::default() };
        let mut page = self.list(None, PAGE_KEYS)?;
        while let Some(&last) = page.last() {
            for keys in page.chunks(BATCH_KEYS) {
                if !proceed(pass.pieces.min(total), total) {
                    return Ok(None);
                }
                self.repair_blocks(keys, mode, &mut pass)?;
            }
            page = self.list(Some(last), PAGE_KEYS)?;
        }
        *self.last_pass.lock() = Some((version, pass));
        Ok(Some(pass))
    }

    pub(super) fn repair_blocks(
        &self,
        keys: &[Key],
        mode: Repair,
        pass: &mut Pass,
    ) -> Result<(), BlockError> {
        let _exclusive = self.maintenance.lock();
        let Some(layout) = self.layout() else {
            return Ok(());
        };
        let mut written = Vec::new();
        for key in keys {
            let _lock = self.key_locks.lock(key);
            let block = layout.find(key)?;
            // A block that is only on a stalled disk is listed, but not found.
            pass.stranded +=
                u64::from(layout.disks.iter().any(|disk| disk.is_draining() && disk.owner.is_stalled()));
            pass.pieces += block.pieces.len() as u64;
            match self.rewrite(&layout, &block, mode) {
                Ok(Some(plan)) => written.push((block, plan)),
                Ok(None) => pass.count(&layout, &block),
                Err(error) => {
                    tracing::warn!(cid = %key.cid(), %error, "cannot rebuild a block");
                    pass.count(&layout, &layout.find(key)?);
                }
            }
        }
        if written.is_empty() {
            return Ok(());
        }
        let synced = self.sync_disks(&layout, SyncMode::Checkpoint)?;
        let mut removals = Removals::new(layout.clone());
        for (before, plan) in written {
            let _lock = self.key_locks.lock(&before.key);
            let block = layout.find(&before.key)?;
            let is_durable = |piece: &Piece| synced[piece.disk] && block.has_intact(piece);
            // A newer timestamp may be on a surplus piece only, and protects the block from GC.
            if plan.iter().all(is_durable) && block.stored_at == before.stored_at && self.is_current(&layout)
            {
                pass.rewritten += u64::from(block.pieces != before.pieces);
                for piece in layout.surplus(&block, &plan) {
                    removals.remove(&piece)?;
                    pass.removed += 1;
                }
            }
            pass.count(&layout, &layout.find(&block.key)?);
        }
        removals.settle()
    }

    pub(super) fn is_current(&self, layout: &Arc<Layout>) -> bool {
        self.layout().is_some_and(|current| Arc::ptr_eq(&current, layout))
    }

    /// Writes the planned pieces and returns them, unless the block needs no change.
    fn rewrite(
        &self,
        layout: &Layout,
        block: &Stored,
        mode: Repair,
    ) -> Result<Option<Vec<Piece>>, BlockError> {
        if mode == Repair::Count || !block.is_restorable(|_, state| state.is_readable()) {
            return Ok(None);
        }
        let mut planner = layout.planner(false);
        let mut plan = planner.plan(block);
        if spare(&plan) < Some(layout.parity) {
            // A full pool must still be able to rebuild a disk of the same size.
            let system = planner.sites[SYSTEM];
            planner = layout.planner(true);
            planner.sites[SYSTEM] = system;
            plan = planner.plan(block);
        } else if mode == Repair::Rebalance
            && let Some(crowded) = layout.crowded_disk(&planner, &plan)
        {
            planner.sites[crowded].is_in_use = false;
            let moved = planner.plan(block);
            if spare(&moved) >= spare(&plan) {
                plan = moved;
            }
        }
        let is_stored = plan.iter().all(|piece| block.has_intact(piece));
        // Writing verifies the stored pieces, which must happen before a disk with another piece leaves.
        let is_leaving = block.pieces.iter().any(|(piece, _)| layout.disks[piece.disk].is_draining());
        if spare(&plan).is_none() || is_stored && !is_leaving && layout.surplus(block, &plan).is_empty() {
            return Ok(None);
        }
        let bytes = self.read(layout, block)?;
        if !cids::verify(&block.key.cid(), &bytes) {
            return Err(BlockError::damaged(block.key.cid(), HASH_MISMATCH));
        }
        match layout.write(block, &bytes, &plan)?.pop() {
            Some((_, error)) => Err(error),
            None => Ok(Some(plan)),
        }
    }
}

impl Stored {
    fn has_intact(&self, piece: &Piece) -> bool {
        self.pieces.contains(&(*piece, RecordState::Intact))
    }
}

impl Layout {
    /// The pieces to remove once `plan` is durable.
    fn surplus(&self, block: &Stored, plan: &[Piece]) -> Vec<Piece> {
        let is_complete = spare(plan) >= Some(self.parity);
        // A copy in `storage.blocks` has to go before the system disk can take one.
        let removable =
            block.pieces.iter().filter(|(_, state)| is_complete || *state == RecordState::Unplaced);
        let pieces = removable.map(|(piece, _)| *piece);
        pieces.filter(|piece| self.disks[piece.disk].is_in_use() && !plan.contains(piece)).collect()
    }

    /// The fullest disk of a placement, if it has less than a fifth free and another disk has twice as much.
    fn crowded_disk(&self, planner: &Planner, plan: &[Piece]) -> Option<usize> {
        // Removed pieces count as free, although compaction comes later.
        let free = |disk: usize| {
            let disk = &self.disks[disk];
            disk.measured().capacity.saturating_sub(disk.packs.totals().bytes)
        };
        let holders: Vec<_> = plan.iter().map(|piece| piece.disk).collect();
        let emptiest = *planner.candidates(0, &holders).first()?;
        let fullest = holders.into_iter().filter(|disk| *disk != SYSTEM).min_by_key(|disk| free(*disk))?;
        let limit = (self.disks[fullest].measured().total / 5).min(planner.sites[emptiest].room / 2);
        (free(fullest) < limit).then_some(fullest)
    }
}

impl Pass {
    fn count(&mut self, layout: &Layout, block: &Stored) {
        if !block.is_restorable(|_, state| state.is_readable()) {
            self.unreadable += u64::from(!block.pieces.is_empty());
            return;
        }
        let spare = spare(&layout.planner_with(|_| 0).current(block));
        let is_unprotected = spare < Some(layout.parity);
        self.survives = self.survives.min(spare.unwrap_or(0));
        self.unprotected += u64::from(is_unprotected);
        let is_needed = |(piece, state): &(Piece, RecordState)| {
            let disk = &layout.disks[piece.disk];
            // A failed disk adds no protection, so it may go as soon as the others can restore the block.
            let helps = if disk.is_healthy() { is_unprotected } else { spare.is_none() };
            *state == RecordState::Unplaced || disk.is_draining() && helps
        };
        self.stranded += u64::from(block.pieces.iter().any(is_needed));
    }
}
