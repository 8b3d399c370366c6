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
    /// It only writes the blocks that lack pieces or have one on a draining disk, so that they get the free space first.
    Protect,
    /// It also turns copies into shards, removes surplus pieces, and empties vacating disks.
    Rebuild,
    /// It also moves pieces from nearly full disks to much emptier ones.
    Rebalance,
    /// It moves pieces off the disk at this position, which is too full to compact. It may use the other disks' reserves.
    Relieve(usize),
}

/// The decision about one block.
#[derive(PartialEq, Eq)]
enum Step {
    Keep,
    /// A later pass changes it.
    Defer,
    Write(Vec<Piece>),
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
    /// Blocks that still need a piece on a draining disk.
    pub stranded: u64,
    /// Blocks with a change that was left to a later pass.
    pub deferred: u64,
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
        // A vacating disk shares its space with the system disk, and returns it only at the compaction after the pass.
        let kept_room = self.layout().map_or(0, |layout| layout.planner(false).sites[SYSTEM].room / 2);

        let mut page = self.list(None, PAGE_KEYS)?;
        while let Some(&last) = page.last() {
            for keys in page.chunks(BATCH_KEYS) {
                if !proceed(pass.pieces.min(total), total) {
                    return Ok(None);
                }
                self.repair_blocks(keys, mode, kept_room, &mut pass)?;
            }
            page = self.list(Some(last), PAGE_KEYS)?;
        }
        *self.last_pass.lock() = Some((version, pass));
        Ok(Some(pass))
    }

    /// Pieces leave a vacating disk only while the system disk has `kept_room`.
    pub(super) fn repair_blocks(
        &self,
        keys: &[Key],
        mode: Repair,
        kept_room: u64,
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

            let plan = match layout.next_step(&block, mode, kept_room) {
                Step::Write(plan) => plan,
                step => {
                    pass.deferred += u64::from(step == Step::Defer);
                    pass.count(&layout, &block);
                    continue;
                }
            };
            match self.rewrite(&layout, &block, &plan) {
                Ok(()) => written.push((block, plan)),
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
                self.release_pieces(&layout, &block, &plan, &mut removals, pass)?;
            }
            pass.count(&layout, &layout.find(&block.key)?);
        }
        removals.settle()
    }

    /// Gives up the pieces that the durable `plan` replaces, once it has been read back.
    fn release_pieces(
        &self,
        layout: &Layout,
        block: &Stored,
        plan: &[Piece],
        removals: &mut Removals,
        pass: &mut Pass,
    ) -> Result<(), BlockError> {
        let surplus = layout.surplus(block, plan);
        let is_leaving = layout.is_leaving(block);
        if surplus.is_empty() && !is_leaving {
            return Ok(());
        }

        if let Err(error) = layout.verify_pieces(block, plan) {
            tracing::warn!(cid = %block.key.cid(), %error, "cannot verify the new pieces of a block; keeping the old ones");
            // The next pass replaces the piece that this marks.
            if let Err(error) = self.read_despite_wrong_piece(layout, block) {
                tracing::warn!(cid = %block.key.cid(), %error, "cannot tell which piece of a block is wrong");
            }
            pass.stranded += u64::from(is_leaving);
            return Ok(());
        }
        for piece in surplus {
            removals.remove(&piece)?;
            pass.removed += 1;
        }
        Ok(())
    }

    pub(super) fn is_current(&self, layout: &Arc<Layout>) -> bool {
        self.layout().is_some_and(|current| Arc::ptr_eq(&current, layout))
    }

    /// Writes the planned pieces. Those that are stored already are read, and replaced if they are damaged.
    fn rewrite(&self, layout: &Layout, block: &Stored, plan: &[Piece]) -> Result<(), BlockError> {
        let bytes = match self.read(layout, block) {
            Ok(bytes) if cids::verify(&block.key.cid(), &bytes) => bytes,
            Ok(_) | Err(BlockError::Damaged { why: HASH_MISMATCH, .. }) => {
                self.read_despite_wrong_piece(layout, block)?
            }
            Err(error) => return Err(error),
        };
        layout.write(block, &bytes, plan)?.pop().map_or(Ok(()), |(_, error)| Err(error))
    }
}

impl Stored {
    fn has_intact(&self, piece: &Piece) -> bool {
        self.pieces.contains(&(*piece, RecordState::Intact))
    }
}

impl Layout {
    fn next_step(&self, block: &Stored, mode: Repair, kept_room: u64) -> Step {
        if mode == Repair::Count || !block.is_restorable(|_, state| state.is_readable()) {
            return Step::Keep;
        }

        let mut planner = self.planner(false);
        let mut plan = planner.plan(block);
        let is_short_of_space = spare(&plan) < Some(self.parity);
        if is_short_of_space {
            // A full pool must still be able to rebuild a disk of the same size.
            let system = planner.sites[SYSTEM];
            planner = self.planner(true);
            planner.sites[SYSTEM] = system;
            plan = planner.plan(block);
        }
        if spare(&plan).is_none() {
            return Step::Keep;
        }

        let is_vacating = plan.iter().any(|piece| self.disks[piece.disk].is_vacating());
        let may_vacate = mode != Repair::Protect && planner.sites[SYSTEM].room >= kept_room;
        let is_unprotected = spare(&planner.current(block)) < Some(self.parity);
        if let Repair::Relieve(full) = mode {
            plan = plan_without(self.planner(true), [full], block, plan);
        } else if is_vacating && may_vacate {
            let vacating = (0..self.disks.len()).filter(|disk| self.disks[*disk].is_vacating());
            plan = plan_without(planner, vacating, block, plan);
        } else if mode == Repair::Rebalance
            && !is_short_of_space
            && let Some(crowded) = self.crowded_disk(&planner, &plan)
        {
            plan = plan_without(planner, [crowded], block, plan);
        }

        // The other pieces of a block must be verified before a disk with one of its pieces leaves.
        let is_leaving = self.is_leaving(block);
        let is_stored = plan.iter().all(|piece| block.has_intact(piece));
        if is_stored && !is_leaving && self.surplus(block, &plan).is_empty() {
            return if is_vacating && !may_vacate { Step::Defer } else { Step::Keep };
        }
        if mode == Repair::Protect && !is_unprotected && !is_leaving {
            return Step::Defer;
        }
        Step::Write(plan)
    }

    fn is_leaving(&self, block: &Stored) -> bool {
        block.pieces.iter().any(|(piece, _)| self.disks[piece.disk].is_draining())
    }

    /// The pieces to remove once `plan` is durable.
    fn surplus(&self, block: &Stored, plan: &[Piece]) -> Vec<Piece> {
        let is_complete = spare(plan) >= Some(self.parity);
        let is_surplus = |piece: &Piece| {
            let disk = &self.disks[piece.disk];
            // A plan leaves a vacating disk out only if that costs no protection.
            (is_complete || disk.is_vacating()) && disk.is_in_use() && !plan.contains(piece)
        };
        block.pieces.iter().map(|(piece, _)| *piece).filter(is_surplus).collect()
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

/// A placement that avoids `disks`, or `plan` if that protects the block better.
fn plan_without(
    mut planner: Planner,
    disks: impl IntoIterator<Item = usize>,
    block: &Stored,
    plan: Vec<Piece>,
) -> Vec<Piece> {
    for disk in disks {
        planner.sites[disk].is_in_use = false;
    }
    let moved = planner.plan(block);
    if spare(&moved) >= spare(&plan) { moved } else { plan }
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
        let is_needed = |(piece, _): &(Piece, RecordState)| {
            let disk = &layout.disks[piece.disk];
            // A failed disk adds no protection, so it may go as soon as the others can restore the block.
            let helps = if disk.is_healthy() { is_unprotected } else { spare.is_none() };
            disk.is_draining() && helps
        };
        self.stranded += u64::from(block.pieces.iter().any(is_needed));
    }
}
