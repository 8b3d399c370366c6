//! The index of published blocks, in `state/published.redb`.
//!
//! It holds a reference count for each public block, the directories and log position of each publication, and recently
//! replaced directories. One task writes it, and a lookup is a single read. A damaged index is rebuilt.

use super::references::{Key, References, cid_of, key_of};
use super::tree::Directories;
use crate::database;
use crate::error::ViewError;
use redb::{Database, Durability, ReadableDatabase, ReadableTableMetadata, TableDefinition};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use stead_block::BlockStore;
use stead_block::unixfs::directory::Directory;
use stead_event::{Cid, Position, cids};

type Bytes = &'static [u8];

const COUNTS: TableDefinition<Bytes, u64> = TableDefinition::new("published.counts");
const RETIRED: TableDefinition<Bytes, i64> = TableDefinition::new("published.retired");
const DIRECTORIES: TableDefinition<(u64, &'static str), Bytes> =
    TableDefinition::new("published.directories");
/// The log position and root of each publication.
const DONE: TableDefinition<u64, Bytes> = TableDefinition::new("published.done");
/// Pins that are counted, by bucket, key and CID.
const PINS: TableDefinition<&'static str, Bytes> = TableDefinition::new("published.pins");
/// Exists in every index that was built with file permissions applied.
const CHECKED: TableDefinition<(), ()> = TableDefinition::new("published.checked");

/// Memory for pages (8 MiB).
const CACHE: usize = 8 << 20;

/// The indexed state of a publication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The log position that it reflects.
    pub position: Position,
    /// Its root.
    pub root: Cid,
}

#[derive(Serialize, Deserialize)]
struct StoredApplied(Position, Cid);

#[derive(Serialize, Deserialize)]
struct StoredDirectory(Cid, u64, u64, u64, u64);

/// The changes of one transaction.
#[derive(Default)]
pub struct Update {
    /// Publications that moved: their new place, and the directories that changed.
    pub moved: BTreeMap<Position, (Applied, Directories)>,
    /// Publications that are gone. One that is also in `moved` is replaced, with no grace period for its old root.
    pub gone: Vec<Position>,
    /// Newly public pins, by name.
    pub pinned: Vec<(String, Cid)>,
    /// Pins that ceased to be.
    pub unpinned: Vec<String>,
    /// The current time in microseconds, from which replaced directories get a grace period.
    pub now: i64,
}

/// The index. Cheap to clone.
#[derive(Clone)]
pub struct Index {
    database: Arc<Database>,
    path: PathBuf,
    /// How long a replaced directory is still served, in microseconds.
    grace: i64,
    /// The last log position that was processed.
    seen: Arc<AtomicU64>,
}

fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, ViewError> {
    serde_ipld_dagcbor::to_vec(value).map_err(|e| ViewError::Damaged(format!("cannot encode a row: {e}")))
}

fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, ViewError> {
    serde_ipld_dagcbor::from_slice(bytes).map_err(|e| ViewError::Damaged(format!("cannot decode a row: {e}")))
}

impl Index {
    /// Opens `published.redb` in the state directory, and discards a damaged file. Replaced directories are served for
    /// another `grace_secs`.
    pub fn open(state: &Path, grace_secs: u32) -> Result<Self, ViewError> {
        let path = state.join("published.redb");
        let database = match database::open_file(&path, CACHE).and_then(prepare) {
            Err(error) if error.is_of_database() => {
                tracing::warn!(%error, "rebuilding the index of published blocks");
                remove(&path)?;
                database::open_file(&path, CACHE).and_then(prepare)?
            }
            other => other?,
        };
        let index = Self {
            database: Arc::new(database),
            path,
            grace: i64::from(grace_secs) * 1_000_000,
            seen: Arc::default(),
        };

        index.clear_unchecked()?;
        Ok(index)
    }

    /// The index of an earlier release can contain private files.
    fn clear_unchecked(&self) -> Result<(), ViewError> {
        if self.database.begin_read()?.open_table(CHECKED).is_ok() {
            return Ok(());
        }

        self.clear()?;
        let transaction = self.database.begin_write()?;
        transaction.open_table(CHECKED)?;
        Ok(transaction.commit()?)
    }

    /// The file's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The log position that all publications reflect at least.
    pub fn seen(&self) -> Position {
        self.seen.load(Ordering::Acquire)
    }

    /// Records that all publications reflect a position.
    pub fn set_seen(&self, position: Position) {
        self.seen.fetch_max(position, Ordering::AcqRel);
    }

    /// Whether a block is reachable from a publication or a public pin at `now`, in microseconds.
    pub fn is_public(&self, cid: &Cid, now: i64) -> Result<bool, ViewError> {
        let Some(key) = key_of(cid) else { return Ok(false) };
        let transaction = self.database.begin_read()?;
        if transaction.open_table(COUNTS)?.get(key.as_slice())?.is_some() {
            return Ok(true);
        }
        // Raw blocks are never directories: the look is spared.
        if cid.codec() != cids::DAG_PB {
            return Ok(false);
        }
        let since = transaction.open_table(RETIRED)?.get(key.as_slice())?;
        Ok(since.is_some_and(|since| now.saturating_sub(since.value()) < self.grace))
    }

    /// The indexed state of each publication.
    pub fn applied(&self) -> Result<BTreeMap<Position, Applied>, ViewError> {
        let table = self.database.begin_read()?.open_table(DONE)?;
        let mut all = BTreeMap::new();
        for row in table.range::<u64>(..)? {
            let (id, value) = row?;
            let StoredApplied(position, root) = decode(value.value())?;
            all.insert(id.value(), Applied { position, root });
        }
        Ok(all)
    }

    /// The pins that are counted, as they were named.
    pub fn pins(&self) -> Result<BTreeMap<String, Cid>, ViewError> {
        let table = self.database.begin_read()?.open_table(PINS)?;
        let mut all = BTreeMap::new();
        for row in table.range::<&str>(..)? {
            let (name, value) = row?;
            all.insert(name.value().to_owned(), decode(value.value())?);
        }
        Ok(all)
    }

    /// A directory of a publication, by its key prefix.
    pub fn directory(&self, publication: Position, prefix: &str) -> Result<Option<Directory>, ViewError> {
        let table = self.database.begin_read()?.open_table(DIRECTORIES)?;
        let Some(value) = table.get((publication, prefix))? else {
            return Ok(None);
        };
        let StoredDirectory(cid, total_size, entries, basic_bytes, left_out) = decode(value.value())?;
        Ok(Some(Directory { cid, total_size, entries, basic_bytes, left_out }))
    }

    /// The replaced directory nodes that are still served at `now`. GC keeps them, but not the deleted files in them.
    pub fn old_directories(&self, now: i64) -> Result<Vec<Cid>, ViewError> {
        let table = self.database.begin_read()?.open_table(RETIRED)?;
        let mut directories = Vec::new();
        for row in table.range::<&[u8]>(..)? {
            let (key, since) = row?;
            if now.saturating_sub(since.value()) < self.grace {
                directories.extend(<&Key>::try_from(key.value()).map(cid_of));
            }
        }
        Ok(directories)
    }

    /// Up to `limit` public blocks, in no particular order.
    pub fn list(&self, limit: usize) -> Result<Vec<Cid>, ViewError> {
        let table = self.database.begin_read()?.open_table(COUNTS)?;
        let mut blocks = Vec::new();
        for row in table.range::<&[u8]>(..)?.take(limit) {
            blocks.extend(<&Key>::try_from(row?.0.value()).map(cid_of));
        }
        Ok(blocks)
    }

    /// How many blocks are public.
    pub fn blocks(&self) -> Result<u64, ViewError> {
        Ok(self.database.begin_read()?.open_table(COUNTS)?.len()?)
    }

    /// Writes an update atomically, and syncs it if `durably` is set.
    pub fn write(&self, store: &BlockStore, update: &Update, durably: bool) -> Result<(), ViewError> {
        let mut before = self.applied()?;
        let pins = self.pins()?;
        let mut transaction = self.database.begin_write()?;
        if durably {
            transaction.set_quick_repair(true);
        } else {
            transaction.set_durability(Durability::None)?;
        }
        {
            let mut counts = transaction.open_table(COUNTS)?;
            let mut retired = transaction.open_table(RETIRED)?;
            let mut references = References {
                counts: &mut counts,
                retired: &mut retired,
                store,
                retire: (update.gone.is_empty() && update.unpinned.is_empty()).then_some(update.now),
                nodes: HashMap::new(),
                queue: VecDeque::new(),
                leaves: HashMap::new(),
            };
            let mut done = transaction.open_table(DONE)?;
            let mut directories = transaction.open_table(DIRECTORIES)?;
            for id in &update.gone {
                if let Some(old) = before.remove(id) {
                    references.add(&old.root, -1)?;
                }
                done.remove(id)?;
                directories.retain_in((*id, "")..(*id + 1, ""), |_, _| false)?;
            }
            for (id, (applied, changed)) in &update.moved {
                references.add(&applied.root, 1)?;
                done.insert(id, encode(&StoredApplied(applied.position, applied.root))?.as_slice())?;
                for (prefix, directory) in changed {
                    match directory {
                        Some(d) => {
                            let row =
                                StoredDirectory(d.cid, d.total_size, d.entries, d.basic_bytes, d.left_out);
                            directories.insert((*id, prefix.as_str()), encode(&row)?.as_slice())?;
                        }
                        None => drop(directories.remove((*id, prefix.as_str()))?),
                    }
                }
                if let Some(old) = before.get(id) {
                    references.add(&old.root, -1)?;
                }
            }
            let mut counted = transaction.open_table(PINS)?;
            for (name, cid) in &update.pinned {
                if !pins.contains_key(name) {
                    references.add(cid, 1)?;
                    counted.insert(name.as_str(), encode(cid)?.as_slice())?;
                }
            }
            for name in &update.unpinned {
                if let Some(cid) = pins.get(name) {
                    references.add(cid, -1)?;
                    counted.remove(name.as_str())?;
                }
            }
            references.run()?;
            let expired = update.now.saturating_sub(self.grace);
            // Scan the retired nodes only after a removal, or on the infrequent durable writes.
            if durably || !update.gone.is_empty() {
                let all = !update.gone.is_empty();
                retired.retain(|_, since| !all && since > expired)?;
            }
        }
        Ok(transaction.commit()?)
    }

    /// Empties the index, so that it is rebuilt.
    pub fn clear(&self) -> Result<(), ViewError> {
        let transaction = self.database.begin_write()?;
        transaction.delete_table(COUNTS)?;
        transaction.delete_table(RETIRED)?;
        transaction.delete_table(DIRECTORIES)?;
        transaction.delete_table(DONE)?;
        transaction.delete_table(PINS)?;
        tables(&transaction)?;
        Ok(transaction.commit()?)
    }
}

fn tables(transaction: &redb::WriteTransaction) -> Result<(), ViewError> {
    transaction.open_table(COUNTS)?;
    transaction.open_table(RETIRED)?;
    transaction.open_table(DIRECTORIES)?;
    transaction.open_table(DONE)?;
    transaction.open_table(PINS)?;
    Ok(())
}

/// Creates missing tables.
fn prepare(database: Database) -> Result<Database, ViewError> {
    let mut transaction = database.begin_write()?;
    transaction.set_quick_repair(true);
    tables(&transaction)?;
    transaction.commit()?;
    Ok(database)
}

fn remove(path: &Path) -> Result<(), ViewError> {
    for path in [path.to_owned(), PathBuf::from(format!("{}.crc", path.display()))] {
        match std::fs::remove_file(&path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(ViewError::io("remove", &path)(error));
            }
            _ => {}
        }
    }
    Ok(())
}
