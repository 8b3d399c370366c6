//! Runs SQLite on a private copy of a snapshot, to turn a memtable into pages. Everything here blocks.

use super::Memtable;
use crate::Error;
use crate::files::Spool;
use crate::snapshot::{Content, PAGE, Pages, Record, Snapshot};
use crate::vfs::{self, File, Owner};
use bytes::Bytes;
use parking_lot::Mutex;
use rusqlite::{Connection, OpenFlags};
use std::sync::Arc;
use stead_event::Timestamp;
use stead_sparse_image::tree::Tree;

/// Creates the table that a merge writes.
pub const KEYS_SCHEMA: &str = include_str!("keys.sql");

/// Stores a key, its string and its expiry time. It changes no row if the key has another type.
pub const PUT_STRING: &str = "INSERT INTO stead_redis_keys (key, type, value, expires_ms) VALUES (?1, 'string', ?2, ?3)
    ON CONFLICT (key) DO UPDATE SET value = ?2, expires_ms = ?3, version = excluded.version WHERE type = 'string'";
/// Deleting a large collection could change more pages than fit in memory. It expires under another name instead.
const SET_ASIDE: &str = "UPDATE stead_redis_keys SET key = randomblob(32), expires_ms = 0 WHERE key = ?1";
/// Selects the definition of a table, with its indexes and triggers.
pub const TABLE_DEFINITION: &str =
    "SELECT group_concat(sql, ';' ORDER BY name) FROM sqlite_schema WHERE tbl_name = ?1 COLLATE NOCASE";

/// A snapshot with the pages that were written on top of it.
struct Scratch {
    tree: Arc<Tree>,
    snapshot: Snapshot,
    size: u64,
    pages: Pages,
    failure: Option<Error>,
}

impl File for Scratch {
    fn size(&self) -> u64 {
        self.size
    }

    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), Error> {
        self.snapshot.read_through(&self.tree, &self.pages, offset, buffer)
    }

    fn write(&mut self, offset: u64, data: &[u8]) -> Result<(), Error> {
        self.size = self.size.max(offset + data.len() as u64);
        self.snapshot.write(&self.tree, &mut self.pages, offset, data)
    }

    fn truncate(&mut self, size: u64) -> Result<(), Error> {
        self.size = size;
        Ok(())
    }
}

impl Owner for Scratch {
    fn temporary_file(&self, _is_journal: bool) -> Option<Spool> {
        None
    }

    fn begin_write(&mut self) -> bool {
        true
    }

    fn fail(&mut self, error: Error) {
        self.failure.get_or_insert(error);
    }
}

/// Returns the result of `work`, the new file size and the pages that it has written.
pub fn run<T>(
    tree: &Arc<Tree>,
    snapshot: &Snapshot,
    work: impl FnOnce(&Connection) -> rusqlite::Result<T>,
) -> Result<(T, u64, Pages), Error> {
    let scratch = Arc::new(Mutex::new(Scratch {
        tree: tree.clone(),
        snapshot: snapshot.clone(),
        size: snapshot.size,
        pages: Pages::new(),
        failure: None,
    }));
    let result = vfs::enter(scratch.clone(), |file_system| {
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        work(&Connection::open_with_flags_and_vfs("main", flags, file_system)?)
    });
    let mut scratch = scratch.lock();
    match scratch.failure.take() {
        Some(failure) => Err(failure),
        None => Ok((result?, scratch.size, std::mem::take(&mut scratch.pages))),
    }
}

/// Whether the schema lets every merge succeed. A trigger, an index or a constraint could refuse an acknowledged write.
pub fn has_plain_schema(tree: &Arc<Tree>, snapshot: &Snapshot) -> Result<bool, Error> {
    let definitions = |db: &Connection| {
        db.query_row(TABLE_DEFINITION, ["stead_redis_keys"], |row| row.get::<_, Option<String>>(0))
    };
    let expected = Connection::open_in_memory()?;
    expected.execute_batch(KEYS_SCHEMA)?;
    let (is_plain, ..) = run(tree, snapshot, |db| {
        let page_size: i64 = db.query_row("PRAGMA page_size", [], |row| row.get(0))?;
        Ok(page_size as u64 <= PAGE && definitions(db)? == definitions(&expected)?)
    })?;
    Ok(is_plain)
}

/// The result of a merge.
pub struct Merged {
    pub size: u64,
    pub pages: Pages,
    /// The number of records of strings that it includes.
    pub included: u64,
    ranges: Vec<Vec<u8>>,
}

impl Merged {
    /// Its journal records.
    pub fn records(&self, time: Timestamp) -> Vec<Vec<u8>> {
        let record = |content, body: &[u8]| [&Record::header(content, time, self.size), body].concat();
        let pages = self.ranges.iter().map(|ranges| record(Content::MergedPages, ranges));
        pages.chain([record(Content::Merge, &self.included.to_le_bytes())]).collect()
    }
}

/// Writes a memtable into a copy of a snapshot.
pub fn merge(tree: &Arc<Tree>, snapshot: &Snapshot, memtable: &Memtable) -> Result<Merged, Error> {
    let mut entries: Vec<_> = memtable.entries.values().collect();
    entries.sort_unstable_by_key(|entry| &entry.key);
    let ((), size, pages) = run(tree, snapshot, |db| {
        // A failure discards the copy, so it needs no rollback journal.
        db.execute_batch(
            "PRAGMA journal_mode = OFF; PRAGMA foreign_keys = OFF; PRAGMA secure_delete = FAST;
            PRAGMA temp_store = MEMORY; BEGIN",
        )?;
        let mut put = db.prepare(PUT_STRING)?;
        for entry in entries {
            let row = (&entry.key[..], &entry.value[..], entry.expires_ms);
            if put.execute(row)? == 0 {
                db.execute(SET_ASIDE, [row.0])?;
                put.execute(row)?;
            }
        }
        db.execute_batch("COMMIT")
    })?;
    Ok(Merged {
        ranges: snapshot.encode_in_parts(tree, size, &pages)?,
        included: memtable.records,
        size,
        pages,
    })
}

/// Applies records to a snapshot, and merges the strings that no merge among them includes.
pub fn replay(tree: &Arc<Tree>, mut snapshot: Snapshot, records: &[Bytes]) -> Result<Snapshot, Error> {
    let (mut unmerged, mut pages) = (Vec::new(), Pages::new());
    for record in records {
        let record = Record::decode(record)?;
        for (offset, data) in &record.ranges {
            snapshot.write(tree, &mut pages, *offset, data)?;
        }
        match record.content {
            Content::Pages | Content::Merge => {
                snapshot.apply(record.size, std::mem::take(&mut pages));
                unmerged.drain(..unmerged.len().min(record.merged_records as usize));
            }
            Content::MergedPages => {}
            Content::Strings => unmerged.push(record.strings),
        }
        snapshot.end += 1;
    }
    // Any remaining pages are from a merge whose last record was lost.
    if !unmerged.is_empty() {
        let mut memtable = Memtable::default();
        unmerged.iter().for_each(|entries| memtable.insert(entries));
        let merged = merge(tree, &snapshot, &memtable)?;
        snapshot.apply(merged.size, merged.pages);
    }
    Ok(snapshot)
}
