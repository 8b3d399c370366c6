//! Opens the packs and the index, and indexes the records that it does not cover.

use super::append::KeyLocks;
use super::files::Supply;
use super::rebuild::rebuild;
use super::torn::SuspectRanges;
use super::{Inner, LocalOptions, slots};
use crate::index::{Covered, Db, Index, Loc, open_db, open_db_on};
use crate::key::Key;
use crate::pack::file::{remove_retired, sync_dir};
use crate::pack::record::{PACK_HEADER_BYTES, RECORD_HEADER_BYTES, Record};
use crate::pack::scan::{Found, Scan};
use crate::pack::{Pack, numbers};
use crate::{BlockError, CheckedFile, Overlay};
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use stead_runtime::{Buffers, Space};

/// The name of the index in the state directory.
pub(super) const INDEX: &str = "blocks.redb";
/// The number of existing packs that are reused for appends.
const SPARES: usize = 2;
const PACK_BYTES_MAX: u64 = 2 << 30;
/// Idle buffers for large blocks that are kept.
const BUFFERS: usize = 8;

pub(super) fn open(
    packs_dir: &Path,
    state_dir: &Path,
    mut options: LocalOptions,
    space: Space,
) -> Result<Inner, BlockError> {
    let made = if options.read_only { [].as_slice() } else { &[packs_dir, state_dir] };
    for dir in made {
        let made = std::fs::create_dir_all(dir);
        made.map_err(|e| BlockError::io(format!("creating {}", dir.display()), e))?;
    }
    // The pack directory must survive a power cut. The state directory can be rebuilt.
    let parent = packs_dir.parent().filter(|parent| parent.is_dir());
    if let (false, Some(parent)) = (options.read_only, parent) {
        sync_dir(parent)?;
    }
    options.pack_bytes = options.pack_bytes.min(PACK_BYTES_MAX);
    let packs = open_packs(packs_dir, options.read_only)?;
    let index_path = state_dir.join(INDEX);
    let (index, covered) = open_index(packs_dir, &index_path, &packs, &options)?;
    let inner = Inner {
        dir: packs_dir.to_owned(),
        slot: 0,
        lanes: Default::default(),
        index_path,
        options,
        index_space: space.clone(),
        space,
        packs: RwLock::new(packs.iter().map(|(number, pack)| (*number, pack.clone())).collect()),
        supply: Mutex::new(Supply { spare: Vec::new(), next: last_number(packs_dir)? + 1 }),
        key_locks: KeyLocks::default(),
        index,
        syncer: Default::default(),
        has_compacted: Default::default(),
        pack_faults: Default::default(),
        flushing: Mutex::new(()),
        flush_requested: Default::default(),
        unindexed: Default::default(),
        buffers: Buffers::new(BUFFERS),
        torn: Mutex::default(),
        maintenance: Mutex::new(()),
        directory_locks: Vec::new(),
    };
    inner.catch_up(&packs, &covered)?;
    Ok(inner)
}

/// The highest number of any file of a pack, or 0.
pub(super) fn last_number(dir: &Path) -> Result<u32, BlockError> {
    let mut last = 0;
    for extension in ["pack", "gone", "dead"] {
        last = numbers(dir, extension)?.into_iter().fold(last, u32::max);
    }
    Ok(last)
}

fn open_packs(dir: &Path, read_only: bool) -> Result<BTreeMap<u32, Arc<Pack>>, BlockError> {
    let mut packs = BTreeMap::new();
    for number in numbers(dir, "pack")? {
        if let Some((pack, bad_copies)) = Pack::open(dir, number, read_only)? {
            if bad_copies > 0 {
                tracing::warn!(pack = number, bad_copies, "copies of the pack's header are damaged");
            }
            packs.insert(number, Arc::new(pack));
        }
    }
    Ok(packs)
}

/// Opens the index, or creates a new one if it is unusable.
fn open_index(
    dir: &Path,
    path: &Path,
    packs: &BTreeMap<u32, Arc<Pack>>,
    options: &LocalOptions,
) -> Result<(Index, BTreeMap<u32, Covered>), BlockError> {
    let fresh = !path.exists();
    let opened = if options.read_only {
        let overlay = Overlay::over(path).map_err(redb::Error::from);
        overlay.and_then(|overlay| open_db_on(overlay, options.cache_bytes))
    } else {
        open_db(path, options.cache_bytes)
    };
    let path = (!options.read_only).then_some(path);
    match opened {
        Ok((db, totals, mut covered)) => {
            let present: HashSet<u32> =
                numbers(dir, "pack")?.into_iter().chain(numbers(dir, "gone")?).collect();
            let missing: Vec<u32> = covered.keys().copied().filter(|pack| !present.contains(pack)).collect();
            if missing.is_empty() && (!fresh || packs.is_empty()) {
                return Ok((Index::new(db, totals), covered));
            }
            if slots::is_shared(&covered, &present) {
                covered.retain(|pack, _| present.contains(pack));
                match slots::extract(&db, &covered, path, options.cache_bytes) {
                    Ok((db, totals)) => return Ok((Index::new(db, totals), covered)),
                    Err(error) => tracing::warn!(%error, "cannot split the block index; rebuilding it"),
                }
            } else if !missing.is_empty() {
                tracing::error!(?missing, "packs are missing; their blocks are lost on this node");
            }
        }
        Err(redb::Error::Io(e)) if e.kind() == std::io::ErrorKind::StorageFull => {
            return Err(BlockError::Full);
        }
        Err(e) => tracing::warn!(error = %e, "the block index is damaged; rebuilding it from the packs"),
    }
    let ends = packs
        .iter()
        .map(|(number, pack)| Ok((*number, Covered { pack: pack.len()?, dead: pack.dead_len()? })));
    let mut ends = ends.collect::<Result<BTreeMap<_, _>, BlockError>>()?;
    let (db, totals) = rebuild(path, packs, &mut ends, options.cache_bytes, true)?;
    Ok((Index::new(db, totals), ends))
}

impl Inner {
    /// Indexes the records beyond the index's coverage, and chooses the packs to append to.
    fn catch_up(
        &self,
        packs: &BTreeMap<u32, Arc<Pack>>,
        covered: &BTreeMap<u32, Covered>,
    ) -> Result<(), BlockError> {
        let mut ends = Vec::new();
        for (number, pack) in packs {
            let covered = covered.get(number).copied().unwrap_or_default();
            let dead = self.apply_dead(pack, covered.dead)?;
            let from = covered.pack.max(PACK_HEADER_BYTES);
            let end = self.index_tail(pack, from, &dead)?;
            if end >= from {
                ends.push((pack.clone(), end));
            } else {
                // Reads report the truncated blocks. New records must not take their offsets.
                tracing::error!(pack = number, end, from, "the pack was truncated");
                pack.set_truncated_from(from);
            }
        }
        let retired = numbers(&self.dir, "gone")?;
        if !retired.is_empty() && !self.options.read_only {
            for number in &retired {
                match Pack::open_retired(&self.dir, *number) {
                    Ok(Some(pack)) => self.rescue(&pack)?,
                    Ok(None) => {}
                    Err(error) => {
                        tracing::warn!(%error, "cannot open a compacted pack; deleting it unchecked")
                    }
                }
            }
            // All that lived in them was copied, durably, before they were retired; the index on disk must
            // say so too before they go.
            self.flush()?;
            retired.into_iter().try_for_each(|number| remove_retired(&self.dir, number))?;
        }
        ends.retain(|(_, end)| *end < self.options.pack_bytes);
        ends.drain(..ends.len().saturating_sub(SPARES));
        self.supply.lock().spare.extend(ends);
        Ok(())
    }

    /// Applies the dead list's entries after `from`, and returns them.
    fn apply_dead(&self, pack: &Pack, from: u64) -> Result<HashMap<u32, u64>, BlockError> {
        let (entries, _) = pack.read_dead(from)?;
        let mut unnamed = Vec::new();
        for (offset, prefix) in &entries {
            let mut header = Vec::new();
            pack.read_into(&mut header, (*offset).into(), RECORD_HEADER_BYTES)?;
            let record = Record::parse(&pack.header, (*offset).into(), &header);
            match record.ok().and_then(|record| Key::of(&record.cid).ok()) {
                Some(key) => self.forget(pack, &key, *offset)?,
                None => unnamed.push((*offset, *prefix)),
            }
        }
        // Records that do not say any more which block they were: the index does.
        let mut keys = Vec::new();
        if !unnamed.is_empty() {
            self.index.walk(None, &mut |key, loc| {
                if loc.pack == pack.number() && unnamed.contains(&(loc.offset, key.prefix())) {
                    keys.push((key, loc.offset));
                }
                true
            })?;
        }
        keys.iter().try_for_each(|(key, offset)| self.forget(pack, key, *offset))?;
        Ok(entries.into_iter().collect())
    }

    /// Deletes a block from the index if it has that location.
    fn forget(&self, pack: &Pack, key: &Key, offset: u32) -> Result<(), BlockError> {
        let found = self.index.lookup(key)?;
        if found.is_some_and(|loc| (loc.pack, loc.offset) == (pack.number(), offset)) {
            self.index.set(*key, found, None);
        }
        Ok(())
    }

    /// Verifies and indexes the records after `from`. Truncates a torn last write, and returns the pack's end.
    fn index_tail(&self, pack: &Pack, from: u64, dead: &HashMap<u32, u64>) -> Result<u64, BlockError> {
        let mut end = pack.len()?;
        if end > from {
            pack.set_dirty();
        }
        let mut copies: Vec<(Key, Loc)> = Vec::new();
        let mut suspect = SuspectRanges::default();
        for found in Scan::new(pack, from, end).strict() {
            match found? {
                Found::Record { offset, record, whole } => {
                    suspect.synced = suspect.synced.max(record.synced);
                    let Ok(key) = Key::of(&record.cid) else { continue };
                    let (offset, len, seconds) = (offset as u32, record.len, record.seconds);
                    if dead.get(&offset) != Some(&key.prefix()) {
                        let new = Loc { pack: pack.number(), offset, len, seconds, bad: !whole };
                        if whole {
                            copies.extend(self.index_record(&key, new)?.map(|old| (key, old)));
                        } else {
                            suspect.records.push((key, new));
                        }
                    }
                }
                Found::Gap { from, to, torn: true } => {
                    tracing::info!(pack = pack.number(), from, to, "truncating an incomplete write");
                    if !self.options.read_only {
                        pack.truncate(from)?;
                    }
                    end = from;
                }
                Found::Gap { from, to, .. } => suspect.gaps.push((from, to)),
            }
        }
        self.settle(pack, suspect)?;
        if !copies.is_empty() && !self.options.read_only {
            // The copy that lives on must be on disk before the other one is given up.
            pack.sync()?;
            for (key, old) in copies {
                self.mark_dead(old.pack, &[(old.offset, key.cid())])?;
            }
        }
        Ok(end)
    }

    /// Indexes one record. Returns the location of an older copy, left by an interrupted compaction or by the repair
    /// of a damaged block.
    pub(super) fn index_record(&self, key: &Key, new: Loc) -> Result<Option<Loc>, BlockError> {
        let old = self.index.lookup(key)?;
        match old {
            None => self.index.set(*key, None, Some(new)),
            Some(old) if old.is_at(&new) || new.bad => return Ok(None),
            Some(_) => self.index.set(*key, old, Some(new)),
        }
        Ok(old)
    }
}

/// Deletes an unusable index file.
pub(super) fn remove_index(path: &Path) -> Result<(), BlockError> {
    CheckedFile::remove(path).map_err(|e| BlockError::io(format!("removing {}", path.display()), e))
}

/// An empty index: at a path, or in memory.
pub(super) fn empty_index(path: Option<&Path>, cache_bytes: usize) -> Result<Db, BlockError> {
    let failed = |e: redb::Error| match e {
        redb::Error::Io(e) => BlockError::io("creating an index", e),
        e => BlockError::io("creating an index", std::io::Error::other(e.to_string())),
    };
    let opened = match path {
        Some(path) => {
            remove_index(path)?;
            open_db(path, cache_bytes)
        }
        None => open_db_on(Overlay::empty(), cache_bytes),
    };
    let (db, _, _) = opened.map_err(failed)?;
    Ok(db)
}
