//! The disks of a pool at one moment, and lookups across their indexes.

use super::code::{Code, RAW, SLOTS};
use super::disk::Disk;
use super::plan::{Piece, Planner, Site, Stored};
use crate::BlockError;
use crate::backend::Backend;
use crate::key::Key;
use crate::local::RecordState;
use crate::unixfs::LEAF_BYTES;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Uploads leave a quarter of the system disk, up to this size, to the log and the views.
const MAX_HEADROOM: u64 = 32 << 30;

/// The configuration of a pool.
#[derive(Clone, Default)]
pub struct Layout {
    /// The open disks. The first is [`super::Pool::system`].
    pub disks: Vec<Arc<Disk>>,
    /// The failure domain of each. Directories on one physical disk have the same number.
    pub domains: Vec<usize>,
    /// The disks that cannot be opened.
    pub missing: Vec<PathBuf>,
    /// The number of disk failures to survive.
    pub parity: u8,
    /// Whether the system disk is used like any other: it keeps no headroom, and takes shards.
    pub lifts_system_limit: bool,
}

impl Layout {
    /// Whether a disk is missing, failed or stalled, and is not being removed.
    pub fn is_degraded(&self) -> bool {
        !self.missing.is_empty() || self.disks.iter().any(|disk| !disk.is_healthy() && !disk.is_draining())
    }

    /// The number of physical disks in use.
    pub fn physical_disks(&self) -> usize {
        self.planner(false).domains()
    }

    /// The disks that are missing or stalled.
    pub fn offline_disks(&self) -> Vec<&Path> {
        let stalled = self.disks.iter().filter(|disk| disk.owner.is_stalled()).map(|disk| &disk.path);
        self.missing.iter().chain(stalled).map(PathBuf::as_path).collect()
    }

    pub(super) fn planner(&self, uses_reserve: bool) -> Planner {
        let is_alone =
            self.disks.iter().all(|disk| disk.is_system || disk.is_draining()) && self.missing.is_empty();
        self.planner_with(|disk| {
            let reserve = disk.packs.own_space().reserve();
            let kept = match (uses_reserve, disk.is_system && !is_alone && !self.lifts_system_limit) {
                (true, _) => reserve / 2,
                (false, true) => reserve.max(MAX_HEADROOM.min(disk.measured().total / 4)),
                (false, false) => reserve,
            };
            disk.free().saturating_sub(kept)
        })
    }

    pub(super) fn planner_with(&self, room: impl Fn(&Disk) -> u64) -> Planner {
        let sites = self.disks.iter().zip(&self.domains).map(|(disk, domain)| Site {
            domain: *domain,
            is_in_use: disk.is_in_use(),
            room: if disk.is_vacating() { 0 } else { room(disk) },
        });
        Planner {
            sites: sites.collect(),
            parity: self.parity,
            is_degraded: self.is_degraded(),
            lifts_system_limit: self.lifts_system_limit,
        }
    }

    /// Finds the pieces of a block on the disks that respond.
    pub(super) fn find(&self, block: &Key) -> Result<Stored, BlockError> {
        let mut stored = Stored { key: *block, size: 0, stored_at: 0, pieces: Vec::new() };
        for (position, disk) in self.disks.iter().enumerate() {
            if disk.owner.is_stalled() || disk.has_shard(block)? {
                continue;
            }
            // A copy tells the size, and with it whether the block can have shards.
            let may_be_leaf = block.codec() == RAW && [0, LEAF_BYTES as u64].contains(&stored.size);
            let slots = SLOTS.into_iter().filter(|_| may_be_leaf && disk.may_have_shards());
            for key in slots.map(|slot| block.with_codec(slot)).chain([*block]) {
                let Some((loc, state)) = disk.packs.record(&key)? else {
                    continue;
                };
                let (form, size) = match key == *block {
                    true => (Some((Code::COPIES, 0)), loc.len.into()),
                    false => (Code::of_shard(loc.len as usize), LEAF_BYTES as u64),
                };
                // See `Disk::has_shard`.
                let Some((code, index)) = form else { continue };
                stored.size = size;
                stored.stored_at = stored.stored_at.max(loc.seconds.into());
                stored.pieces.push((Piece { disk: position, key, code, index }, state));
            }
        }
        Ok(stored)
    }

    /// The first `max` blocks after `after` of which any disk has a piece.
    pub(super) fn list(&self, after: Option<Key>, max: usize) -> Result<Vec<Key>, BlockError> {
        let mut keys = Vec::new();
        for disk in &self.disks {
            for key in disk.packs.list(after, max)? {
                if !disk.has_shard(&key)? {
                    keys.push(key);
                }
            }
            for slot in SLOTS.into_iter().filter(|_| disk.may_have_shards()) {
                let start = match after {
                    Some(key) if key.codec() > RAW => break,
                    Some(key) if key.codec() == RAW => key.with_codec(slot),
                    _ => Key::before(slot),
                };
                let shards = disk.packs.list(Some(start), max)?.into_iter();
                keys.extend(shards.filter(|key| key.codec() == slot).map(Key::of_block));
            }
            keys.sort();
            keys.dedup();
            keys.truncate(max);
        }
        Ok(keys)
    }
}

impl RecordState {
    pub(super) fn is_readable(self) -> bool {
        self != Self::Damaged
    }

    pub(super) fn is_durable(self) -> bool {
        self == Self::Intact
    }
}
