//! The results of recent `GET` commands, on the primary. Connections read it on their own tasks.
//!
//! A database's entries are valid for exactly one version. A batch that knows which keys it has changed
//! removes them, and moves the rest to the version of its commit. After any other commit, such as an SQL
//! statement, the versions differ: every lookup misses, and the next read starts a new generation.

use bytes::Bytes;
use hashlink::LruCache;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;
use stead_database::Stamp;

/// The limit for all databases together.
const CACHE_BYTES: usize = 32 << 20;
const MAX_KEY_BYTES: usize = 256;
const MAX_VALUE_BYTES: usize = 16 << 10;
/// The memory that an entry needs beside its key and value.
const ENTRY_BYTES: usize = 144;
/// A batch that changes more keys invalidates everything.
const MAX_CHANGES: usize = 64 << 10;
/// A version at most this far below the cached one is an earlier state. Any other is later, or another primary's.
const MAX_LAG: u64 = 1 << 32;

/// It is global because a procedure receives only its connection.
pub static CACHE: LazyLock<Mutex<Cache>> = LazyLock::new(|| Mutex::new(Cache::new(CACHE_BYTES)));
static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

fn hash(database: u64, key: &[u8]) -> u64 {
    HASHER.hash_one((database, key))
}

/// A string and its expiry time. `None` for a missing key.
pub type Found = Option<(Bytes, Option<i64>)>;

struct Entry {
    /// Unique across databases.
    generation: u64,
    /// The journal position of the read.
    position: u64,
    key: Box<[u8]>,
    found: Found,
}

impl Entry {
    fn size(&self) -> usize {
        ENTRY_BYTES + self.key.len() + self.found.as_ref().map_or(0, |(value, _)| value.len())
    }
}

/// The keys that a batch may have changed, by their hashes.
pub struct Changes {
    database: u64,
    /// `None` if any key may have changed.
    keys: Option<Vec<u64>>,
}

impl Changes {
    pub fn new(database: u64) -> Self {
        Self { database, keys: Some(Vec::new()) }
    }

    pub fn add(&mut self, key: &[u8]) {
        self.keys.take_if(|keys| keys.len() >= MAX_CHANGES);
        if let Some(keys) = self.keys.as_mut().filter(|_| key.len() <= MAX_KEY_BYTES) {
            keys.push(hash(self.database, key));
        }
    }

    pub fn add_all(&mut self) {
        self.keys = None;
    }
}

struct Valid {
    version: u64,
    generation: u64,
}

pub struct Cache {
    entries: LruCache<u64, Entry>,
    bytes: usize,
    max_bytes: usize,
    /// By database id.
    valid: BTreeMap<u64, Valid>,
    generations: u64,
}

impl Cache {
    fn new(max_bytes: usize) -> Self {
        Self {
            entries: LruCache::new_unbounded(),
            bytes: 0,
            max_bytes,
            valid: BTreeMap::new(),
            generations: 0,
        }
    }

    /// The value of a key in the `readable` state, if that is known. The inner `None` is a missing key.
    pub fn get(&mut self, database: u64, key: &[u8], readable: Stamp, now_ms: i64) -> Option<Option<Bytes>> {
        let valid = self.valid.get(&database);
        let valid = valid.filter(|valid| valid.version == readable.version && key.len() <= MAX_KEY_BYTES)?;
        let entry = self.entries.get(&hash(database, key))?;
        if entry.generation != valid.generation || *entry.key != *key || entry.position > readable.position {
            return None;
        }
        let found = entry.found.as_ref();
        let alive = found.filter(|(_, expires_ms)| expires_ms.is_none_or(|at| at > now_ms));
        Some(alive.map(|(value, _)| value.clone()))
    }

    /// Records the result of a read of the state `read`.
    pub fn insert(&mut self, database: u64, key: &[u8], read: Stamp, found: Found) {
        if key.len() > MAX_KEY_BYTES || found.as_ref().is_some_and(|(value, _)| value.len() > MAX_VALUE_BYTES)
        {
            return;
        }
        let valid = self.valid.get(&database);
        let generation = match valid.map(|valid| (valid.version.wrapping_sub(read.version), valid.generation))
        {
            Some((0, generation)) => generation,
            Some((..MAX_LAG, _)) => return,
            _ => {
                self.generations += 1;
                let (version, generation) = (read.version, self.generations);
                self.valid.insert(database, Valid { version, generation });
                generation
            }
        };
        let entry = Entry { generation, position: read.position, key: key.into(), found };
        self.bytes += entry.size();
        let replaced = self.entries.insert(hash(database, key), entry);
        self.bytes -= replaced.map_or(0, |entry| entry.size());
        while self.bytes > self.max_bytes
            && let Some((_, entry)) = self.entries.remove_lru()
        {
            self.bytes -= entry.size();
        }
    }

    /// Applies the commit that creates `version`.
    pub fn commit(&mut self, changes: Changes, version: u64) {
        let valid = self.valid.get_mut(&changes.database);
        let Some((valid, keys)) = valid.filter(|valid| valid.version + 1 == version).zip(changes.keys) else {
            return;
        };
        valid.version = version;
        for key in keys {
            self.bytes -= self.entries.remove(&key).map_or(0, |entry| entry.size());
        }
    }

    /// Forgets the other databases. Their entries are evicted in time, or at once if no database is left.
    pub fn retain(&mut self, is_used: impl Fn(u64) -> bool) {
        self.valid.retain(|database, _| is_used(*database));
        if self.valid.is_empty() {
            (self.entries, self.bytes) = (LruCache::new_unbounded(), 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: Option<Option<Bytes>> = Some(Some(Bytes::from_static(b"one")));

    fn filled() -> Cache {
        let mut cache = Cache::new(10 * ENTRY_BYTES);
        for key in [b"a", b"b"] {
            cache.insert(1, key, Stamp::new(10, 5), Some(("one".into(), Some(100))));
        }
        cache
    }

    #[test]
    fn a_hit_needs_the_version_a_durable_read_and_the_database() {
        let mut cache = filled();
        assert_eq!(cache.get(1, b"a", Stamp::new(10, 5), 99), ONE);
        assert_eq!(cache.get(1, b"a", Stamp::new(10, 5), 100), Some(None));
        assert_eq!(cache.get(1, b"a", Stamp::new(10, 4), 0), None);
        assert_eq!(cache.get(1, b"a", Stamp::new(11, 6), 0), None);
        assert_eq!(cache.get(2, b"a", Stamp::new(10, 5), 0), None);
    }

    #[test]
    fn a_commit_keeps_other_keys_and_a_slow_read_cannot_restore_its_own() {
        let (mut cache, mut changes) = (filled(), Changes::new(1));
        changes.add(b"a");
        cache.commit(changes, 11);
        cache.insert(1, b"a", Stamp::new(10, 5), Some(("one".into(), None)));
        assert_eq!(cache.get(1, b"a", Stamp::new(11, 6), 0), None);
        assert_eq!(cache.get(1, b"b", Stamp::new(11, 5), 0), ONE);
    }

    #[test]
    fn an_unknown_commit_invalidates_every_key() {
        let mut cache = filled();
        cache.commit(Changes::new(1), 12);
        assert_eq!(cache.get(1, b"a", Stamp::new(12, 7), 0), None);
        cache.insert(1, b"b", Stamp::new(12, 7), None);
        assert_eq!(cache.get(1, b"a", Stamp::new(12, 7), 0), None);
        assert_eq!(cache.get(1, b"b", Stamp::new(12, 7), 0), Some(None));
    }

    #[test]
    fn the_size_is_bounded() {
        let mut cache = filled();
        for number in 0..100_u8 {
            cache.insert(1, &[number], Stamp::new(10, 5), None);
        }
        assert_eq!((cache.entries.len(), cache.bytes), (9, 9 * (ENTRY_BYTES + 1)));
        cache.retain(|_| false);
        assert!(cache.entries.is_empty());
    }
}
