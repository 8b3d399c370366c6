//! Decides which disks hold the pieces of a block. Nothing here does I/O.

use super::code::{Code, MAX_DATA, RAW, SLOTS};
use crate::key::Key;
use crate::local::RecordState;
use crate::unixfs::LEAF_BYTES;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The position of the data directory's disk.
pub(super) const SYSTEM: usize = 0;
/// Blocks up to this size prefer the system disk, which is usually the fastest.
const SMALL_BYTES: u64 = 64 << 10;

/// A copy or a shard on one disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Piece {
    pub disk: usize,
    /// The key of its record.
    pub key: Key,
    pub code: Code,
    /// 0 for every copy.
    pub index: u8,
}

/// The stored pieces of one block.
pub(super) struct Stored {
    pub key: Key,
    pub size: u64,
    /// The latest timestamp of a piece.
    pub stored_at: u64,
    pub pieces: Vec<(Piece, RecordState)>,
}

/// A disk, as placement sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Site {
    /// Directories on one physical disk share this number.
    pub domain: usize,
    pub is_in_use: bool,
    /// The bytes that it accepts.
    pub room: u64,
}

#[derive(Clone)]
pub(super) struct Planner {
    pub sites: Vec<Site>,
    pub parity: u8,
    /// A disk is expected to return or to be replaced, so shards keep their code, and writes accept fewer pieces.
    pub is_degraded: bool,
    /// Whether the system disk competes for large blocks like any other. Otherwise it is their last resort.
    pub lifts_system_limit: bool,
}

/// The number of pieces that a placement can lose. `None` if it cannot restore the block.
pub(super) fn spare(placement: &[Piece]) -> Option<u8> {
    (placement.len() as u8).checked_sub(placement.first()?.code.data)
}

impl Stored {
    pub fn codes(&self) -> BTreeSet<Code> {
        self.pieces.iter().map(|(piece, _)| piece.code).collect()
    }

    /// Whether the accepted pieces restore the block.
    pub fn is_restorable(&self, accept: impl Fn(&Piece, RecordState) -> bool) -> bool {
        self.codes().into_iter().any(|code| {
            let pieces =
                self.pieces.iter().filter(|(piece, state)| piece.code == code && accept(piece, *state));
            let indexes = pieces.fold(0u8, |indexes, (piece, _)| indexes | 1 << piece.index);
            indexes.count_ones() >= code.data.into()
        })
    }

    /// A key under which the disk can take a new piece without losing a durable one.
    fn free_key(&self, disk: usize, code: Code) -> Option<Key> {
        let is_free = |key: &Key| {
            let mut pieces = self.pieces.iter();
            !pieces.any(|(piece, state)| piece.disk == disk && piece.key == *key && state.is_durable())
        };
        match code {
            Code::COPIES => Some(self.key).filter(is_free),
            _ => SLOTS.into_iter().map(|slot| self.key.with_codec(slot)).find(is_free),
        }
    }
}

impl Planner {
    /// The usable disks with room for `bytes`, one for each domain that is not `taken`, emptiest first. The system disk
    /// is among them only if its limit is lifted.
    pub fn candidates(&self, bytes: u64, taken: &[usize]) -> Vec<usize> {
        let first = if self.lifts_system_limit { SYSTEM } else { SYSTEM + 1 };
        let mut disks: Vec<_> = (first..self.sites.len()).filter(|disk| self.accepts(*disk, bytes)).collect();
        disks.sort_by_key(|disk| Reverse(self.sites[*disk].room));
        let mut domains: BTreeSet<_> = taken.iter().map(|disk| self.sites[*disk].domain).collect();
        disks.retain(|disk| domains.insert(self.sites[*disk].domain));
        disks
    }

    fn accepts(&self, disk: usize, bytes: u64) -> bool {
        self.sites[disk].is_in_use && self.sites[disk].room > bytes
    }

    /// The number of physical disks in use.
    pub fn domains(&self) -> usize {
        let sites = self.sites.iter().filter(|site| site.is_in_use);
        sites.map(|site| site.domain).collect::<BTreeSet<_>>().len()
    }

    /// The spare pieces without which an upload is refused. A full disk must not silently end the protection.
    pub fn required_spare(&self) -> u8 {
        match self.is_degraded {
            true => 0,
            false => self.parity.min(self.domains().saturating_sub(1) as u8),
        }
    }

    /// The stored pieces that protect the block best.
    pub fn current(&self, block: &Stored) -> Vec<Piece> {
        self.best(block.codes().into_iter().map(|code| self.place(block, code, false)))
    }

    /// The pieces that the block should have. It keeps stored pieces where it can, and is never worse than they are.
    pub fn plan(&self, block: &Stored) -> Vec<Piece> {
        let (same_parity, others): (Vec<_>, Vec<_>) = block
            .codes()
            .into_iter()
            .rev()
            .partition(|code| *code != Code::COPIES && code.parity == self.parity);
        let place = |code| self.place(block, code, true);
        let kept = self.best(same_parity.into_iter().map(place));
        if spare(&kept) >= Some(self.parity) {
            return kept;
        }
        if self.is_degraded && spare(&kept).is_some() {
            return self.best([kept, self.current(block)].into_iter());
        }
        let data = (self.candidates(block.size, &[]).len() as u8).saturating_sub(self.parity).min(MAX_DATA);
        let is_leaf = block.key.codec() == RAW && block.size == LEAF_BYTES as u64;
        let widest = (is_leaf && self.parity > 0 && data > 1).then_some(Code { data, parity: self.parity });
        let codes = widest.into_iter().chain([Code::COPIES]).chain(others);
        self.best([kept].into_iter().chain(codes.map(place)))
    }

    /// The first of the placements that come closest to the parity.
    fn best(&self, placements: impl Iterator<Item = Vec<Piece>>) -> Vec<Piece> {
        placements
            .min_by_key(|placement| Reverse(spare(placement).min(Some(self.parity))))
            .unwrap_or_default()
    }

    /// Chooses pieces of one code on different physical disks.
    fn place(&self, block: &Stored, code: Code, may_write: bool) -> Vec<Piece> {
        let is_copy = code == Code::COPIES;
        let width = code.data + if is_copy { self.parity } else { code.parity };
        let is_large = block.size > SMALL_BYTES;
        let counts = |(piece, state): &&(Piece, RecordState)| {
            piece.code == code && *state == RecordState::Intact && self.sites[piece.disk].is_in_use
        };
        // The options in order of preference. Stored pieces come first.
        let mut options: Vec<Piece> = block.pieces.iter().filter(counts).map(|(piece, _)| *piece).collect();
        if may_write {
            let is_ranked_by_room = is_large && self.lifts_system_limit;
            let system =
                Some(SYSTEM).filter(|_| is_copy && !is_ranked_by_room && self.accepts(SYSTEM, block.size));
            for disk in system.into_iter().chain(self.candidates(block.size, &[])) {
                let Some(key) = block.free_key(disk, code) else {
                    continue;
                };
                // Rotating the indexes spreads parity, which is rarely read, over all disks.
                let rotated = |step: u8| (block.key.bucket(width.into()) as u8 + step) % width;
                let indexes = (0..width).map(|step| if is_copy { 0 } else { rotated(step) });
                options.extend(indexes.map(|index| Piece { disk, key, code, index }));
            }
        }
        if is_large && !self.lifts_system_limit {
            options.sort_by_key(|piece| piece.disk == SYSTEM);
        }
        let mut chosen: Vec<Piece> = Vec::new();
        for piece in options {
            let conflicts = |other: &Piece| {
                self.sites[other.disk].domain == self.sites[piece.disk].domain
                    || !is_copy && other.index == piece.index
            };
            if chosen.len() < width.into() && !chosen.iter().any(conflicts) {
                chosen.push(piece);
            }
        }
        chosen
    }

    /// An estimate of the bytes of full leaves that fit.
    pub fn usable_bytes(mut self) -> u64 {
        let spare = usize::from(self.required_spare());
        let mut usable = 0;
        loop {
            let mut disks = self.candidates(0, &[]);
            let is_apart = disks.iter().all(|disk| self.sites[*disk].domain != self.sites[SYSTEM].domain);
            if disks.len() <= self.parity.into() && is_apart && self.accepts(SYSTEM, 0) {
                disks.push(SYSTEM);
            }
            let Some(step) =
                disks.iter().map(|disk| self.sites[*disk].room).min().filter(|_| disks.len() > spare)
            else {
                return usable;
            };
            let width = disks.len().min((MAX_DATA + self.parity).into()) as u64;
            let data = width.saturating_sub(self.parity.into()).max(1);
            usable += step * disks.len() as u64 / width * data;
            let domains: Vec<_> = disks.iter().map(|disk| self.sites[*disk].domain).collect();
            for site in self.sites.iter_mut().filter(|site| domains.contains(&site.domain)) {
                site.room = site.room.saturating_sub(step);
            }
        }
    }
}
