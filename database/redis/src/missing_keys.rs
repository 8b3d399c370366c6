//! The watched keys that do not exist, in the primary's memory.
//!
//! The version in a key's row shows every change, but a missing key has no row: after a `SET` and a `DEL`, it looks
//! as before. So WATCH gives it a version here, which lasts until a command creates the key. Losing an entry only
//! makes EXEC abort.

use crate::reply::{Reply, Result};
use crate::store::{Store, Watch};
use bytes::Bytes;
use hashlink::LruCache;
use std::hash::{BuildHasher, RandomState};

/// UNWATCH and disconnects are not reported to the primary, so old entries are evicted instead.
const MAX_KEYS: usize = 100_000;
/// Each primary counts its commits from a random number. A count further away than this is another primary's.
const MAX_COMMITS: u64 = 1 << 32;

/// The version of a missing key that a concurrent write may have created. EXEC aborts for it.
pub const UNKNOWN: i64 = 0;

struct Entry {
    version: i64,
    /// The database's version when the key was first watched.
    since: u64,
}

pub struct MissingKeys {
    /// By the hash of the name. A collision only makes EXEC abort.
    entries: LruCache<u64, Entry>,
    hasher: RandomState,
    /// Longer words, such as most values, need no hashing.
    longest_name: usize,
    issued: u64,
    /// The database version that the latest write creates. It may not be committed yet.
    pub last_write: u64,
}

impl Default for MissingKeys {
    fn default() -> Self {
        Self {
            entries: LruCache::new(MAX_KEYS),
            hasher: RandomState::new(),
            longest_name: 0,
            issued: 0,
            last_write: 0,
        }
    }
}

impl MissingKeys {
    fn hash(&self, name: &[u8]) -> Option<u64> {
        (!self.entries.is_empty() && name.len() <= self.longest_name).then(|| self.hasher.hash_one(name))
    }

    fn contains(&self, name: &[u8]) -> bool {
        self.hash(name).is_some_and(|hash| self.entries.contains_key(&hash))
    }

    /// The key's version, unless another node has been the primary since. `now` is the database's version.
    fn get(&mut self, name: &[u8], now: u64) -> Option<i64> {
        let hash = self.hash(name)?;
        let entry = self.entries.get(&hash)?;
        (now.abs_diff(entry.since) < MAX_COMMITS).then_some(entry.version)
    }

    /// Whether a write is later than the state `now`. It has not looked for entries that are inserted from here on.
    fn has_unseen_write(&self, now: u64) -> bool {
        (1..MAX_COMMITS).contains(&self.last_write.wrapping_sub(now))
    }

    fn get_or_insert(&mut self, name: &[u8], now: u64) -> i64 {
        if let Some(version) = self.get(name, now) {
            return version;
        }

        // Both terms only grow, so a version is never used twice.
        self.issued += 1;
        let version = now.wrapping_add(self.issued) as i64;
        self.longest_name = self.longest_name.max(name.len());
        let hash = self.hasher.hash_one(name);
        self.entries.insert(hash, Entry { version, since: now });
        version
    }

    /// Call it before the commit that creates the key.
    pub fn remove(&mut self, name: &[u8]) {
        if let Some(hash) = self.hash(name) {
            self.entries.remove(&hash);
        }
    }
}

fn database_version(store: &Store) -> u64 {
    store.db.stamp().map_or(0, |stamp| stamp.version)
}

/// The version for a WATCH. It is never [`UNKNOWN`] in a batch that holds the write lock.
pub fn watch(store: &Store, name: &[u8], has_lock: bool) -> Result {
    if let Some(version) = store.find(name)?.version {
        return Ok(Reply::Integer(version));
    }

    let now = database_version(store);
    let mut missing = store.primary.missing_keys.lock();
    Ok(Reply::Integer(match has_lock || !missing.has_unseen_write(now) {
        true => missing.get_or_insert(name, now),
        false => missing.get(name, now).unwrap_or(UNKNOWN),
    }))
}

pub fn has_changed(store: &Store, Watch(name, watched): &Watch) -> Result<bool> {
    let now = database_version(store);
    let stored = store.find(name)?.version;
    Ok(stored.or_else(|| store.primary.missing_keys.lock().get(name, now)) != *watched)
}

/// Follows each change. A command names every key that it creates, but any of its arguments may be one.
pub fn remove_created(store: &Store, arguments: &[Bytes]) -> Result<()> {
    let version = database_version(store) + 1;
    let mut missing = store.primary.missing_keys.lock();
    missing.last_write = version;
    let watched: Vec<_> = arguments.iter().filter(|word| missing.contains(word)).collect();
    drop(missing);

    for name in watched {
        if store.find(name)?.exists() {
            store.primary.missing_keys.lock().remove(name);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_lasts_until_its_own_key_is_created() {
        let mut missing = MissingKeys::default();
        let first = missing.get_or_insert(b"lock", 7);
        missing.remove(b"else");
        assert_eq!(missing.get_or_insert(b"lock", 9), first);

        missing.remove(b"lock");
        assert_eq!(missing.get(b"lock", 9), None);
        assert_ne!(missing.get_or_insert(b"lock", 9), first);
    }

    #[test]
    fn only_a_later_write_on_this_primary_is_unseen() {
        let missing = MissingKeys { last_write: 1 << 40, ..MissingKeys::default() };
        assert!(missing.has_unseen_write((1 << 40) - 1));
        for now in [7, 1 << 40, (1 << 40) + 1] {
            assert!(!missing.has_unseen_write(now), "{now}");
        }
    }

    #[test]
    fn a_version_ends_with_its_primary_or_its_eviction() {
        let mut missing = MissingKeys::default();
        missing.get_or_insert(b"lock", 7);
        assert_eq!(missing.get(b"lock", 1 << 50), None);

        for number in 0..MAX_KEYS {
            missing.get_or_insert(&number.to_le_bytes(), 7);
        }
        assert_eq!(missing.get(b"lock", 7), None);
        assert_eq!(missing.entries.len(), MAX_KEYS);
    }
}
