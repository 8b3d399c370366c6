//! The part of the index that is on disk: `blocks.redb` over a [`CheckedFile`].
//!
//! Keys are random, so a large commit would copy nearly every page, and the file would keep room for three versions
//! of the index. Such a set of changes is therefore first committed to a staging table, and then merged in slices.
//! Each slice reuses the pages that earlier ones freed. Opening the index finishes an interrupted merge.

use super::{Changes, LOC_BYTES, Loc, Totals};
use crate::CheckedFile;
use crate::key::{KEY_BYTES, Key};
use parking_lot::RwLock;
use redb::{
    Database, ReadOnlyTable, ReadableDatabase, ReadableTable, ReadableTableMetadata, StorageBackend, Table,
    TableDefinition,
};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::Path;

type BlockKey = &'static [u8; KEY_BYTES];
type BlockLoc = &'static [u8; LOC_BYTES];

const BLOCKS: TableDefinition<'static, BlockKey, BlockLoc> = TableDefinition::new("blocks");
/// Changes that are committed, but not merged yet. `None` is a deletion.
const STAGED: TableDefinition<'static, BlockKey, Option<BlockLoc>> = TableDefinition::new("staged");
/// Pack number to bytes of the pack and of its dead list that the table covers.
const PACKS: TableDefinition<'static, u32, (u64, u64)> = TableDefinition::new("packs");
const NUMBERS: TableDefinition<'static, &'static str, u64> = TableDefinition::new("numbers");
/// The format of these tables. An index of another format is rebuilt.
const FORMAT: u64 = 1;
/// The format while changes are staged. It makes an older release rebuild the index, instead of missing them.
const FORMAT_STAGED: u64 = 2;
/// Sets of at least this many changes are merged in [`SLICES`] commits.
const MIN_STAGED: usize = if cfg!(test) { 512 } else { 16 * 1024 };
const SLICES: u64 = 16;

/// The part of a pack that the index covers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Covered {
    /// Bytes of the pack.
    pub pack: u64,
    /// Bytes of its dead list.
    pub dead: u64,
}

/// The index's metadata.
type Metadata = (Totals, BTreeMap<u32, Covered>);

pub(crate) struct Db {
    database: Database,
    /// The table as of the last commit, so that a lookup need not open a transaction.
    blocks: RwLock<ReadOnlyTable<BlockKey, BlockLoc>>,
}

/// Opens or creates the index, and returns it with its metadata.
pub(crate) fn open_db(
    path: &Path,
    cache_bytes: usize,
) -> Result<(Db, Totals, BTreeMap<u32, Covered>), redb::Error> {
    open_db_on(CheckedFile::open(path)?, cache_bytes)
}

/// Like `open_db`, on any storage backend.
pub(crate) fn open_db_on(
    storage: impl StorageBackend,
    cache_bytes: usize,
) -> Result<(Db, Totals, BTreeMap<u32, Covered>), redb::Error> {
    let database = Database::builder().set_cache_size(cache_bytes).create_with_backend(storage)?;
    let (totals, covered) = match describe(&database)? {
        Some(described) => described,
        None => {
            let mut tx = database.begin_write()?;
            tx.set_quick_repair(true);
            tx.open_table(BLOCKS)?;
            tx.open_table(PACKS)?;
            tx.open_table(NUMBERS)?.insert("format", FORMAT)?;
            tx.commit()?;
            Default::default()
        }
    };
    let blocks = RwLock::new(database.begin_read()?.open_table(BLOCKS)?);
    let db = Db { database, blocks };
    if format(&db.database)? == Some(FORMAT_STAGED) {
        db.merge()?;
    }
    Ok((db, totals, covered))
}

fn format(database: &Database) -> Result<Option<u64>, redb::Error> {
    let numbers = database.begin_read()?.open_table(NUMBERS)?;
    Ok(numbers.get("format")?.map(|format| format.value()))
}

fn apply(
    blocks: &mut Table<'_, BlockKey, BlockLoc>,
    key: &[u8; KEY_BYTES],
    loc: Option<&[u8; LOC_BYTES]>,
) -> Result<(), redb::Error> {
    match loc {
        Some(loc) => blocks.insert(key, loc)?,
        None => blocks.remove(key)?,
    };
    Ok(())
}

/// Reads the index's metadata. Returns `None` for a new index.
fn describe(database: &Database) -> Result<Option<Metadata>, redb::Error> {
    let tx = database.begin_read()?;
    let numbers = match tx.open_table(NUMBERS) {
        Err(redb::TableError::TableDoesNotExist(_)) => return Ok(None),
        opened => opened?,
    };
    let number = |name: &str| numbers.get(name).map(|found| found.map_or(0, |found| found.value()));
    if ![FORMAT, FORMAT_STAGED].contains(&number("format")?) {
        return Err(redb::Error::Corrupted("unsupported index format".into()));
    }
    let totals = Totals { blocks: number("blocks")?, bytes: number("bytes")? };
    let mut covered = BTreeMap::new();
    for row in tx.open_table(PACKS)?.iter()? {
        let (pack, bytes) = row?;
        let (pack_bytes, dead_bytes) = bytes.value();
        covered.insert(pack.value(), Covered { pack: pack_bytes, dead: dead_bytes });
    }
    Ok(Some((totals, covered)))
}

impl Db {
    pub fn get(&self, key: &Key) -> Result<Option<Loc>, redb::Error> {
        Ok(self.blocks.read().get(&key.0)?.map(|loc| Loc::decode(loc.value())))
    }

    /// Applies changes and replaces the coverage. After a crash, all of it or none of it is stored. Until this
    /// returns, lookups may see only some of the changes.
    pub fn write(
        &self,
        changes: &Changes,
        totals: Totals,
        covered: &BTreeMap<u32, Covered>,
    ) -> Result<(), redb::Error> {
        let is_staged = changes.len() >= MIN_STAGED;
        self.commit(changes, is_staged, totals, covered)?;
        if is_staged { self.merge() } else { self.publish() }
    }

    fn commit(
        &self,
        changes: &Changes,
        is_staged: bool,
        totals: Totals,
        covered: &BTreeMap<u32, Covered>,
    ) -> Result<(), redb::Error> {
        // In key order, neighbours share the pages that are rewritten.
        let mut sorted: Vec<(&Key, &Option<Loc>)> = changes.iter().collect();
        sorted.sort_unstable_by_key(|(key, _)| **key);
        let mut tx = self.database.begin_write()?;
        tx.set_quick_repair(true);
        {
            let mut numbers = tx.open_table(NUMBERS)?;
            if is_staged {
                numbers.insert("format", FORMAT_STAGED)?;
                let mut staged = tx.open_table(STAGED)?;
                for (key, change) in sorted {
                    staged.insert(&key.0, change.map(Loc::encode).as_ref())?;
                }
            } else {
                let mut blocks = tx.open_table(BLOCKS)?;
                for (key, change) in sorted {
                    apply(&mut blocks, &key.0, change.map(Loc::encode).as_ref())?;
                }
            }
            let mut packs = tx.open_table(PACKS)?;
            packs.retain(|pack, _| covered.contains_key(&pack))?;
            for (pack, covered) in covered {
                packs.insert(pack, (covered.pack, covered.dead))?;
            }
            numbers.insert("blocks", totals.blocks)?;
            numbers.insert("bytes", totals.bytes)?;
        }
        Ok(tx.commit()?)
    }

    fn merge(&self) -> Result<(), redb::Error> {
        let staged = self.database.begin_read()?.open_table(STAGED)?.len()?;
        while !self.merge_slice(staged.div_ceil(SLICES) as usize)? {}
        Ok(())
    }

    /// Moves the first `count` staged changes into the index. Returns whether they were the last ones.
    fn merge_slice(&self, count: usize) -> Result<bool, redb::Error> {
        let mut tx = self.database.begin_write()?;
        tx.set_quick_repair(true);
        let (mut staged, mut blocks) = (tx.open_table(STAGED)?, tx.open_table(BLOCKS)?);
        for row in staged.extract_if(|_, _| true)?.take(count) {
            let (key, loc) = row?;
            apply(&mut blocks, key.value(), loc.value())?;
        }
        let is_done = staged.is_empty()?;
        drop((staged, blocks));
        if is_done {
            tx.delete_table(STAGED)?;
            tx.open_table(NUMBERS)?.insert("format", FORMAT)?;
        }
        tx.commit()?;
        self.publish()?;
        Ok(is_done)
    }

    /// Lets lookups see the last commit, which also releases the pages of the one before.
    fn publish(&self) -> Result<(), redb::Error> {
        let fresh = self.database.begin_read()?.open_table(BLOCKS)?;
        *self.blocks.write() = fresh;
        Ok(())
    }

    /// Visits the entries after `after` in key order, until `each` returns `false`.
    pub fn walk(
        &self,
        after: Option<Key>,
        each: &mut dyn FnMut(Key, Loc) -> bool,
    ) -> Result<(), redb::Error> {
        let table = self.database.begin_read()?.open_table(BLOCKS)?;
        let from = after.as_ref().map_or(Bound::Unbounded, |key| Bound::Excluded(&key.0));
        for row in table.range::<&[u8; KEY_BYTES]>((from, Bound::Unbounded))? {
            let (key, loc) = row?;
            if !each(Key(*key.value()), Loc::decode(loc.value())) {
                break;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt;
    use stead_event::cids;

    fn changes(numbers: std::ops::Range<u32>, is_stored: bool) -> Changes {
        let change = |offset: u32| {
            let loc = Loc { pack: 1, offset, len: 1, seconds: 0, bad: false };
            let key = Key::of(&cids::raw(&offset.to_be_bytes())).unwrap();
            (key, is_stored.then_some(loc))
        };
        numbers.map(change).collect()
    }

    #[test]
    fn opening_finishes_an_interrupted_merge() {
        for merged_slices in 0..3 {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("index");
            let (db, ..) = open_db(&path, 1 << 20).unwrap();
            let covered = BTreeMap::from([(1, Covered { pack: 7, dead: 8 })]);
            let totals = Totals { blocks: 90, bytes: 90 };
            db.write(&changes(0..50, true), Totals::default(), &BTreeMap::new()).unwrap();
            let mut next = changes(50..110, true);
            next.extend(changes(0..20, false));
            db.commit(&next, true, totals, &covered).unwrap();
            for _ in 0..merged_slices {
                assert!(!db.merge_slice(30).unwrap());
            }
            assert_eq!(format(&db.database).unwrap(), Some(FORMAT_STAGED));
            drop(db);

            let (db, found_totals, found_covered) = open_db(&path, 1 << 20).unwrap();
            assert_eq!((found_totals, found_covered), (totals, covered));
            assert_eq!(format(&db.database).unwrap(), Some(FORMAT));
            let mut found = Changes::new();
            db.walk(None, &mut |key, loc| found.insert(key, Some(loc)).is_none()).unwrap();
            assert_eq!(found, changes(20..110, true));
        }
    }

    #[test]
    fn the_file_has_no_room_for_a_second_copy_of_the_index() {
        const BATCH: u32 = 4000;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("index");
        let (db, ..) = open_db(&path, 1 << 20).unwrap();
        for first in (0..10 * BATCH).step_by(BATCH as usize) {
            db.write(&changes(first..first + BATCH, true), Totals::default(), &BTreeMap::new()).unwrap();
        }
        let per_block = path.metadata().unwrap().blocks() * 512 / u64::from(10 * BATCH);
        assert!(per_block < 110, "{per_block} bytes per block");
    }
}
