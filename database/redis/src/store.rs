//! The keyspace tables, as commands on the primary see them. Expired keys are invisible here.

use crate::MAX_MESSAGE_BYTES;
use crate::broker::{Message, Origin};
use crate::cache::{CACHE, Changes, Found};
use crate::limit::{self, Limit};
use crate::primary::PrimaryState;
use crate::ranks;
use crate::reply::{Fault, Reply, Result, fail};
use crate::waiters::Waiter;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;
use stead_database::rusqlite::{self, Params, Row};
use stead_database::{Context, Stamp};
use stead_runtime::Clock;

const MAX_KEY_BYTES: usize = 64 << 10;
/// Up to here, [`Store::clear`] keeps the schema, and so the prepared statements of all sessions.
const MAX_KEYS_TO_DELETE: i64 = 10_000;

/// A tuple of column values.
pub trait Columns: for<'a> TryFrom<&'a Row<'a>, Error = rusqlite::Error> {}
impl<T: for<'a> TryFrom<&'a Row<'a>, Error = rusqlite::Error>> Columns for T {}

/// A key's metadata. A missing key has id 0, so it reads as an empty collection.
#[derive(Default)]
pub struct Key {
    pub id: i64,
    pub kind: String,
    pub size: i64,
    pub expires_ms: Option<i64>,
    pub version: Option<i64>,
    /// The members that the current command has added or removed. [`Store::touch`] updates the rank index.
    pub rank_changes: RefCell<Vec<ranks::Change>>,
}

impl Key {
    pub fn exists(&self) -> bool {
        self.id != 0
    }
}

/// A key and the version that a client saw.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Watch(pub Bytes, pub Option<i64>);

impl Watch {
    pub fn size(watches: &[Self]) -> usize {
        watches.iter().map(|watch| watch.0.len() + Reply::OVERHEAD).sum()
    }
}

pub struct Store<'a> {
    pub db: &'a Context<'a>,
    pub origin: Origin,
    pub clock: Clock,
    /// Constant during a batch, so no key expires inside a transaction or script.
    pub now_ms: i64,
    /// Whether the current client may write.
    pub writable: Cell<bool>,
    /// See [`Job::is_only_database`](crate::batch::Job::is_only_database).
    pub is_only_database: Cell<bool>,
    /// When the scripts of the current request must have finished.
    pub deadline: Cell<Instant>,
    /// The bytes that the current command has loaded into memory.
    pub loaded: Cell<usize>,
    /// Messages to deliver after the commit.
    pub published: RefCell<Vec<Message>>,
    pub primary: Arc<PrimaryState>,
    /// The age of the primary's state. Unlike cluster time, it never jumps.
    pub uptime_ms: i64,
    pub limit: Cell<Limit>,
    /// Whether the database was over its size limit when the current request began.
    pub full: Cell<bool>,
    /// Set if the current command may block.
    pub waiter: RefCell<Option<Waiter>>,
    /// Until the first write creates the tables, every query is empty.
    has_tables: bool,
    /// The database's id and state, if the results of this batch may be cached.
    cacheable: Option<(u64, Stamp)>,
    changes: RefCell<Changes>,
}

impl<'a> Store<'a> {
    pub fn new(db: &'a Context<'a>, origin: Origin, writes: bool) -> Result<Self> {
        db.allow_redis_writes();
        let database = origin.database;
        let sql = "SELECT total(name = 'stead_redis_keys') > 0, total(name = ?1) > 0 FROM sqlite_schema";
        let (has_tables, has_limit): (bool, bool) =
            db.prepare_cached(sql)?.query_row([limit::TABLE], |row| row.try_into())?;
        if writes && !has_tables {
            create_tables(db)?;
        }
        let clock = Clock::system();
        let primary = PrimaryState::get(database, clock.instant());
        let store = Self {
            db,
            origin,
            uptime_ms: (clock.instant() - primary.created).as_millis() as i64,
            primary,
            limit: Cell::default(),
            full: Cell::new(false),
            waiter: RefCell::default(),
            now_ms: db.now().as_micros() / 1000,
            writable: Cell::new(false),
            is_only_database: Cell::new(false),
            deadline: Cell::new(clock.instant()),
            clock,
            loaded: Cell::new(0),
            published: RefCell::default(),
            has_tables: has_tables || writes,
            cacheable: db.stamp().filter(|_| !writes).map(|stamp| (database, stamp)),
            changes: RefCell::new(Changes::new(database)),
        };
        if has_limit {
            store.limit.set(Limit::load(&store)?);
        }
        let needs_accesses = store.limit.get().policy.needs_accesses();
        store.primary.evicts_by_access.store(needs_accesses, Ordering::Relaxed);
        Ok(store)
    }

    /// Caches the result of a `GET`.
    pub fn cache(&self, name: &[u8], found: Found) {
        if let Some((database, stamp)) = self.cacheable {
            CACHE.lock().insert(database, name, stamp, found);
        }
    }

    /// Notes that a key may change.
    pub fn invalidate(&self, name: &[u8]) {
        self.changes.borrow_mut().add(name);
    }

    fn invalidate_all(&self) {
        self.changes.borrow_mut().add_all();
    }

    /// Lets the cache keep the keys that were not invalidated when this procedure commits.
    pub fn finish(self) {
        let changes = self.changes.into_inner();
        self.db.on_commit(move |version| CACHE.lock().commit(changes, version));
    }

    /// For the tables that only some databases have.
    pub fn has_table(&self, name: &str) -> Result<bool> {
        Ok(self.number("SELECT 1 FROM sqlite_schema WHERE name = ?1", [name])? == 1)
    }

    /// Notes that a command has used an existing key. This changes only the primary's memory.
    pub fn record_access(&self, name: &[u8]) {
        let for_eviction = self.limit.get().policy.needs_accesses();
        self.primary.accesses.lock().record(name, self.uptime_ms, for_eviction);
    }

    /// Runs a statement, and returns the number of changed rows.
    pub fn execute(&self, sql: &str, parameters: impl Params) -> Result<i64> {
        Ok(self.db.prepare_internal(sql)?.execute(parameters)? as i64)
    }

    /// Visits a query's rows until `visit` returns false.
    pub fn scan<T: Columns>(
        &self,
        sql: &str,
        parameters: impl Params,
        mut visit: impl FnMut(T) -> Result<bool>,
    ) -> Result<()> {
        self.visit(sql, parameters, |row| visit(T::try_from(row)?))
    }

    fn visit(
        &self,
        sql: &str,
        parameters: impl Params,
        mut visit: impl FnMut(&Row) -> Result<bool>,
    ) -> Result<()> {
        if self.has_tables {
            let mut statement = self.db.prepare_internal(sql)?;
            let mut rows = statement.query(parameters)?;
            while let Some(row) = rows.next()?
                && visit(row)?
            {}
        }
        Ok(())
    }

    /// Loads a query's rows, which count towards the command's memory limit.
    pub fn rows<T: Columns>(&self, sql: &str, parameters: impl Params) -> Result<Vec<T>> {
        let mut rows = Vec::new();
        self.visit(sql, parameters, |row| {
            let columns = (0..row.as_ref().column_count()).filter_map(|index| row.get_ref(index).ok());
            self.charge(columns.map(|value| value.as_blob().map_or(0, <[u8]>::len)).sum())?;
            rows.push(T::try_from(row)?);
            Ok(true)
        })?;
        Ok(rows)
    }

    /// A query's first row.
    pub fn row<T: Columns>(&self, sql: &str, parameters: impl Params) -> Result<Option<T>> {
        let mut first = None;
        self.scan(sql, parameters, |row| Ok(first.replace(row).is_some()))?;
        Ok(first)
    }

    /// A query's single number, or 0.
    pub fn number(&self, sql: &str, parameters: impl Params) -> Result<i64> {
        Ok(self.row(sql, parameters)?.and_then(|(number,)| number).unwrap_or(0))
    }

    /// Counts one element towards the command's memory limit.
    pub fn charge(&self, bytes: usize) -> Result<()> {
        self.loaded.update(|loaded| loaded + bytes + Reply::OVERHEAD);
        check_reply_size(self.loaded.get())
    }

    /// Undoes `work` if it fails.
    pub fn atomically<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let published = self.published.borrow().len();
        self.execute("SAVEPOINT redis", ())?;
        let result = work();
        if result.is_err() {
            self.published.borrow_mut().truncate(published);
            if self.db.is_autocommit() {
                return result;
            }
            self.execute("ROLLBACK TO redis", ())?;
        }
        self.execute("RELEASE redis", ())?;
        result
    }

    /// A key of any type.
    pub fn find(&self, name: &[u8]) -> Result<Key> {
        let sql = "SELECT id, type, size, expires_ms, version FROM stead_redis_keys
            WHERE key = ?1 AND (expires_ms IS NULL OR expires_ms > ?2)";
        let Some((id, kind, size, expires_ms, version)) = self.row(sql, (name, self.now_ms))? else {
            return Ok(Key::default());
        };
        Ok(Key { id, kind, size, expires_ms, version, rank_changes: RefCell::default() })
    }

    /// A key that is missing or has the type `kind`.
    pub fn get(&self, name: &[u8], kind: &str) -> Result<Key> {
        match self.find(name)? {
            key if !key.exists() => Ok(key),
            key if key.kind != kind => Err(wrong_type()),
            key => {
                self.record_access(name);
                Ok(key)
            }
        }
    }

    /// Like [`Self::get`], but creates a missing key.
    pub fn open(&self, name: &[u8], kind: &str) -> Result<Key> {
        match self.get(name, kind)? {
            key if key.exists() => Ok(key),
            _ => self.replace(name, kind),
        }
    }

    /// Creates an empty key. It keeps the id of the key that it replaces, so that a running SCAN still finds it.
    pub fn replace(&self, name: &[u8], kind: &str) -> Result<Key> {
        check_key(name)?;
        let old: Option<(i64,)> = self.row("SELECT id FROM stead_redis_keys WHERE key = ?1", [name])?;
        if old.is_some() {
            self.remove(name)?;
        }
        let sql = "INSERT INTO stead_redis_keys (id, key, type) VALUES (?1, ?2, ?3)";
        self.execute(sql, (old.map(|(id,)| id), name, kind))?;
        self.record_access(name);
        Ok(Key { id: self.db.last_insert_rowid(), kind: kind.into(), ..Key::default() })
    }

    /// Deletes a key and its elements, even if it has expired.
    pub fn remove(&self, name: &[u8]) -> Result<()> {
        self.invalidate(name);
        self.execute("DELETE FROM stead_redis_keys WHERE key = ?1", [name]).map(drop)
    }

    /// Deletes all keys. Replacing large tables is much faster than deleting their rows, but would lose the triggers
    /// of a size limit and a user's indexes.
    pub fn clear(&self) -> Result<()> {
        self.invalidate_all();
        let is_large = self.number("SELECT max(id) FROM stead_redis_keys", ())? > MAX_KEYS_TO_DELETE;
        if is_large {
            let (original, tables) = (rusqlite::Connection::open_in_memory()?, definitions(self.db)?);
            create_tables(&original)?;
            if tables == definitions(&original)? {
                ranks::drop_tables(self)?;
                for (name, _) in tables {
                    self.db.execute_batch(&format!("DROP TABLE {name}"))?;
                }
                return Ok(create_tables(self.db)?);
            }
        }
        self.execute("DELETE FROM stead_redis_keys", ()).map(drop)
    }

    /// Records a change that added `added` elements. Deletes an empty collection, unless it is a stream.
    pub fn touch(&self, key: &Key, added: i64) -> Result<()> {
        if key.size + added == 0 && key.kind != "stream" {
            self.execute("DELETE FROM stead_redis_keys WHERE id = ?1", [key.id])?;
        } else {
            let sql = "UPDATE stead_redis_keys SET size = size + ?2, version = random() WHERE id = ?1";
            self.execute(sql, (key.id, added))?;
            ranks::update(self, key, added)?;
        }
        Ok(())
    }

    /// Records the removal of `count` elements, and returns `count`.
    pub fn shrink(&self, key: &Key, count: i64) -> Result {
        if count > 0 {
            self.touch(key, -count)?;
        }
        Ok(count.into())
    }

    pub fn set_expiry(&self, key: &Key, expires_ms: Option<i64>) -> Result<()> {
        let sql = "UPDATE stead_redis_keys SET expires_ms = ?2, version = random() WHERE id = ?1";
        self.execute(sql, (key.id, expires_ms))?;
        ranks::update(self, key, 0)
    }

    pub fn watch(&self, name: &Bytes) -> Result<Watch> {
        Ok(Watch(name.clone(), self.find(name)?.version))
    }

    /// A random number in `0..bound`, which must not be empty.
    pub fn random(&self, bound: i64) -> Result<i64> {
        Ok(self.number("SELECT random()", ())?.rem_euclid(bound))
    }
}

fn create_tables(db: &rusqlite::Connection) -> rusqlite::Result<()> {
    db.execute_batch(stead_database::KEYS_SCHEMA)?;
    db.execute_batch(include_str!("schema.sql"))
}

/// The name and definition of each table of the keyspace, with its indexes and triggers. Children come first.
fn definitions(db: &rusqlite::Connection) -> rusqlite::Result<Vec<(String, Option<String>)>> {
    let definition = |table| {
        let name = format!("stead_redis_{table}");
        db.query_row(stead_database::TABLE_DEFINITION, [&name], |row| row.get(0)).map(|sql| (name, sql))
    };
    let tables = ["pending", "consumers", "groups", "streams", "lists", "members", "keys"];
    tables.into_iter().map(definition).collect()
}

pub fn wrong_type() -> Fault {
    Fault::Reply("WRONGTYPE Operation against a key holding the wrong kind of value".into())
}

pub fn check_key(name: &[u8]) -> Result<()> {
    match name.len() {
        ..=MAX_KEY_BYTES => Ok(()),
        _ => fail("the key exceeds 64 KiB"),
    }
}

pub fn check_reply_size(bytes: usize) -> Result<()> {
    match bytes {
        ..=MAX_MESSAGE_BYTES => Ok(()),
        _ => fail("the result exceeds 16 MiB; use a range or a SCAN command"),
    }
}
