//! Redis strings that are in the journal, but not yet in the SQLite file.
//!
//! A `SET` needs no earlier state, so the primary journals only its key and value, and keeps them in the memtable. A
//! *merge* writes the memtable into the table `stead_redis_keys`, and journals the changed pages. It precedes every
//! request except `GET`, every write lock and every checkpoint. So a transaction starts from all earlier strings, and a
//! checkpoint is a plain SQLite file. A full memtable is merged in the background, while new strings arrive.

mod merge;
mod primary;
#[cfg(test)]
mod tests;

pub use merge::{KEYS_SCHEMA, PUT_STRING, TABLE_DEFINITION, replay};
pub use primary::Admission;

use bytes::{Buf, BufMut, Bytes};
use rpds::HashTrieMapSync;

/// A merge starts at either size. It keeps up to two pages in memory for each key.
const MAX_KEYS: usize = 4096;
const MAX_BYTES: usize = 1 << 20;
/// Longer keys and values take the usual path. The journal holds a string twice, which pays only for a small one.
const MAX_KEY_BYTES: usize = 256;
const MAX_VALUE_BYTES: usize = 1 << 10;
/// The encoded size of an entry without its key and value.
const ENTRY_BYTES: usize = 12;

/// A string that replaces a key of any type.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    /// The key's name.
    pub key: Bytes,
    /// The string.
    pub value: Bytes,
    /// A positive Unix time.
    pub expires_ms: Option<i64>,
}

impl Entry {
    fn size(&self) -> usize {
        ENTRY_BYTES + self.key.len() + self.value.len()
    }

    fn fits(&self) -> bool {
        self.key.len() <= MAX_KEY_BYTES
            && self.value.len() <= MAX_VALUE_BYTES
            && self.expires_ms.is_none_or(|at| at > 0)
    }

    /// Writes the 16-bit lengths of the key and the value, the expiry time or zero, the key and the value.
    fn encode(&self, output: &mut Vec<u8>) {
        output.put_u16_le(self.key.len() as u16);
        output.put_u16_le(self.value.len() as u16);
        output.put_i64_le(self.expires_ms.unwrap_or(0));
        output.extend_from_slice(&self.key);
        output.extend_from_slice(&self.value);
    }

    pub(crate) fn decode(input: &mut Bytes) -> Option<Self> {
        let key_bytes = usize::from(input.try_get_u16_le().ok()?);
        let value_bytes = usize::from(input.try_get_u16_le().ok()?);
        let expires_ms = input.try_get_i64_le().ok()?;
        (key_bytes + value_bytes <= input.len()).then(|| Self {
            key: input.split_to(key_bytes),
            value: input.split_to(value_bytes),
            expires_ms: (expires_ms != 0).then_some(expires_ms),
        })
    }
}

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct Memtable {
    entries: HashTrieMapSync<Bytes, Entry>,
    /// The number of records that it holds. Each is one commit.
    pub records: u64,
    /// The journal position after the last of them.
    pub end: u64,
    /// The size of all their entries, including those that later ones have replaced.
    bytes: usize,
}

impl Memtable {
    pub fn get(&self, key: &[u8]) -> Option<&Entry> {
        self.entries.get(key)
    }

    pub fn keys(&self) -> usize {
        self.entries.size()
    }

    /// Adds the entries of one record.
    fn insert(&mut self, entries: &[Entry]) {
        self.records += 1;
        for entry in entries {
            self.bytes += entry.size();
            self.entries.insert_mut(entry.key.clone(), entry.clone());
        }
    }

    /// Upper bounds of the number of keys and of the size, after adding `entries`.
    fn size_with(&self, entries: &[Entry]) -> (usize, usize) {
        let bytes: usize = entries.iter().map(Entry::size).sum();
        (self.entries.size() + entries.len(), self.bytes + bytes)
    }

    fn has_room(&self, entries: &[Entry]) -> bool {
        let (keys, bytes) = self.size_with(entries);
        keys <= MAX_KEYS && bytes <= MAX_BYTES
    }

    /// An estimate of the pages that a merge changes: for each key, a leaf of the table and one of its index.
    pub fn pages_with(&self, entries: &[Entry]) -> usize {
        let (keys, bytes) = self.size_with(entries);
        2 * keys + bytes.div_ceil(stead_sparse_image::tree::PAGE_BYTES)
    }
}
