//! Reads what earlier releases stored in the directories of `storage.blocks`.
//!
//! They gave each directory a slot, which is the top byte of its pack numbers, and kept one index for all directories.
//! A pack's header holds its number, so the numbers stay. The index is split, because a rebuild reads every disk whole.

use super::PackStore;
use super::open::{INDEX, empty_index};
use super::rebuild::{BATCH, failed, install};
use crate::index::{Changes, Covered, Db, Totals, open_db_on};
use crate::{BlockError, LocalOptions, Overlay};
use std::collections::{BTreeMap, HashSet};
use std::path::Path;
use stead_runtime::durable;

const SLOT_SHIFT: u32 = 24;
/// Stands for the slot in a short pack number.
const HAS_SLOT: u32 = 1 << 23;

type Coverage = BTreeMap<u32, Covered>;

pub(super) fn slot_of(pack: u32) -> u32 {
    pack >> SLOT_SHIFT
}

impl PackStore {
    /// Creates an index in the directory `target` for the packs of `slot`, from the shared index in `state`. It does
    /// nothing if `target` has an index, or the shared one does not cover the slot. No store may be open.
    pub fn split_index(state: &Path, slot: u8, target: &Path) -> Result<(), BlockError> {
        let path = target.join(INDEX);
        if path.exists() {
            return Ok(());
        }

        let cache_bytes = LocalOptions::default().cache_bytes;
        let overlay = Overlay::over(&state.join(INDEX)).map_err(|error| failed(error.into()))?;
        let (shared, _, mut covered) = open_db_on(overlay, cache_bytes).map_err(failed)?;
        covered.retain(|pack, _| slot_of(*pack) == u32::from(slot));
        if covered.is_empty() {
            return Ok(());
        }

        durable::create_dir_all(target, 0o777, 2).map_err(|error| failed(error.into()))?;
        extract(&shared, &covered, Some(&path), cache_bytes).map(drop)
    }

    /// A pack's number in 24 bits, which leaves the top byte for the number of its disk. It keeps the order.
    pub(crate) fn short_number(&self, pack: u32) -> u32 {
        if self.0.slot == 0 || slot_of(pack) == 0 {
            return pack;
        }
        HAS_SLOT | (pack % HAS_SLOT)
    }

    /// The inverse of [`Self::short_number`].
    pub(crate) fn full_number(&self, short: u32) -> u32 {
        if self.0.slot == 0 || short < HAS_SLOT {
            return short;
        }
        (self.0.slot << SLOT_SHIFT) + (short - HAS_SLOT)
    }
}

/// Whether an index is a shared one, and all packs that it covers are either `present` or in other directories.
pub(super) fn is_shared(covered: &Coverage, present: &HashSet<u32>) -> bool {
    let own_slots: HashSet<u32> = present.iter().copied().map(slot_of).collect();
    let mut missing = covered.keys().filter(|pack| !present.contains(pack));

    covered.keys().any(|pack| slot_of(*pack) != 0) && missing.all(|pack| !own_slots.contains(&slot_of(*pack)))
}

/// Replaces the index at `path` with the entries of `shared` for the packs in `covered`. Without a path, the new index
/// is in memory.
pub(super) fn extract(
    shared: &Db,
    covered: &Coverage,
    path: Option<&Path>,
    cache_bytes: usize,
) -> Result<(Db, Totals), BlockError> {
    let fresh = path.map(|path| path.with_extension("redb.new"));
    let db = empty_index(fresh.as_deref(), cache_bytes)?;
    let mut totals = Totals::default();
    let mut after = None;

    loop {
        let mut batch = Changes::new();
        let walked = shared.walk(after, &mut |key, loc| {
            if covered.contains_key(&loc.pack) {
                batch.insert(key, Some(loc));
                totals.change(None, Some(loc));
            }
            after = Some(key);
            batch.len() < BATCH
        });
        walked.map_err(failed)?;
        db.write(&batch, totals, covered).map_err(failed)?;
        if batch.len() < BATCH {
            break;
        }
    }

    install(fresh.as_deref(), path)?;
    Ok((db, totals))
}
