//! Rebuilds the index from the packs.

use super::Inner;
use super::open::{empty_index, remove_index};
use crate::index::{Changes, Covered, Db, Loc, Totals};
use crate::key::Key;
use crate::pack::Pack;
use crate::pack::record::PACK_HEADER_BYTES;
use crate::pack::scan::{Found, Scan};
use crate::{BlockError, CheckedFile};
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Entries gathered before they are written; in key order they share pages.
pub(super) const BATCH: usize = 256 * 1024;

struct Build<'a> {
    db: Db,
    packs: &'a BTreeMap<u32, Arc<Pack>>,
    batch: Changes,
    totals: Totals,
    /// Whether the older of two copies is marked dead.
    mark_copies: bool,
}

pub(super) fn failed(e: redb::Error) -> BlockError {
    match e {
        redb::Error::Io(e) => BlockError::io("rebuilding the block index", e),
        e => BlockError::io("rebuilding the block index", io::Error::other(e.to_string())),
    }
}

/// Reads all packs up to `ends`, and replaces the index at `path`. Without a path, the index is in memory and the
/// disk is not changed.
///
/// It moves each end before an incomplete last record, so that opening truncates that record before any append.
pub(super) fn rebuild(
    path: Option<&Path>,
    packs: &BTreeMap<u32, Arc<Pack>>,
    ends: &mut BTreeMap<u32, Covered>,
    cache_bytes: usize,
    mark_copies: bool,
) -> Result<(Db, Totals), BlockError> {
    let fresh = path.map(|path| path.with_extension("redb.new"));
    let db = empty_index(fresh.as_deref(), cache_bytes)?;
    let mut build = Build {
        db,
        packs,
        batch: Changes::new(),
        totals: Totals::default(),
        mark_copies: mark_copies && path.is_some(),
    };
    for (number, pack) in packs {
        let Some(end) = ends.get_mut(number) else { continue };
        end.pack = build.add_pack(pack, *end)?;
    }
    let Build { db, batch, totals, .. } = build;
    for pack in packs.values().filter(|_| path.is_some()) {
        pack.set_dirty();
        pack.sync()?;
    }
    db.write(&batch, totals, ends).map_err(failed)?;
    install(fresh.as_deref(), path)?;
    tracing::info!(blocks = totals.blocks, "the block index was rebuilt");
    Ok((db, totals))
}

/// Replaces the index at `path` with the complete one at `fresh`. An index in memory has neither.
pub(super) fn install(fresh: Option<&Path>, path: Option<&Path>) -> Result<(), BlockError> {
    let Some((fresh, path)) = fresh.zip(path) else {
        return Ok(());
    };

    remove_index(path)?;
    CheckedFile::rename(fresh, path).map_err(|e| BlockError::io("replacing the block index", e))
}

impl Build<'_> {
    /// Returns the end of the pack without an incomplete last record.
    fn add_pack(&mut self, pack: &Pack, end: Covered) -> Result<u64, BlockError> {
        let dead: HashMap<u32, u64> = pack.read_dead(0)?.0.into_iter().collect();
        let mut scan = Scan::new(pack, PACK_HEADER_BYTES, end.pack);
        while let Some(found) = scan.next() {
            let (offset, record, whole) = match found? {
                Found::Record { offset, record, whole } => (offset as u32, record, whole),
                Found::Gap { from, torn: true, .. } => return Ok(from),
                // The error may be transient, and GC would later remove the records that the index lacks.
                Found::Gap { from, to, .. } if !scan.was_readable(from, to) => {
                    let cause = format!(
                        "cannot read bytes {from} to {to} of {}. If the error persists, replace the file with a copy \
                         that `ddrescue` made",
                        pack.path().display()
                    );
                    return Err(failed(io::Error::other(cause).into()));
                }
                Found::Gap { from, to, .. } => {
                    tracing::warn!(
                        pack = pack.number(),
                        from,
                        to,
                        "skipping bytes that are not a valid record"
                    );
                    continue;
                }
            };
            let Ok(key) = Key::of(&record.cid) else { continue };
            if dead.get(&offset) == Some(&key.prefix()) {
                continue;
            }
            let (len, seconds) = (record.len, record.seconds);
            self.add(key, Loc { pack: pack.number(), offset, len, seconds, bad: !whole })?;
            if self.batch.len() >= BATCH {
                let batch = std::mem::take(&mut self.batch);
                self.db.write(&batch, self.totals, &BTreeMap::new()).map_err(failed)?;
            }
        }
        Ok(end.pack)
    }

    fn add(&mut self, key: Key, new: Loc) -> Result<(), BlockError> {
        let old = match self.batch.get(&key) {
            Some(known) => *known,
            None => self.db.get(&key).map_err(failed)?,
        };
        let Some(old) = old else {
            self.batch.insert(key, Some(new));
            self.totals.change(None, Some(new));
            return Ok(());
        };
        // Two copies: one lives on, the other is marked dead, so that a later deletion means both.
        let (kept, lost) =
            if self.is_whole(&key, new)? || !self.is_whole(&key, old)? { (new, old) } else { (old, new) };
        self.batch.insert(key, Some(kept));
        match self.packs.get(&lost.pack) {
            Some(pack) if self.mark_copies => pack.mark_dead(&[(lost.offset, key.cid())]),
            _ => Ok(()),
        }
    }

    fn is_whole(&self, key: &Key, loc: Loc) -> Result<bool, BlockError> {
        let Some(pack) = self.packs.get(&loc.pack) else {
            return Ok(false);
        };
        let record = pack.read_record(&mut Vec::new(), loc.offset.into(), loc.len)?;
        Ok(record.is_ok_and(|record| Key::of(&record.cid).is_ok_and(|found| found == *key)))
    }
}

impl Inner {
    /// Rebuilds the index while the store is in use. The caller holds `flushing`. Concurrent changes stay in memory,
    /// and override the result.
    pub(super) fn rebuild_running(&self) -> Result<(), BlockError> {
        let mut ends = self.covered()?;
        let packs = self.packs.read().iter().map(|(number, pack)| (*number, pack.clone())).collect();
        let path = (!self.options.read_only).then_some(self.index_path.as_path());
        let (db, totals) = rebuild(path, &packs, &mut ends, self.options.cache_bytes, false)?;
        for (key, loc) in self.index.install(db, totals)? {
            self.mark_dead(loc.pack, &[(loc.offset, key.cid())])?;
        }
        Ok(())
    }
}
