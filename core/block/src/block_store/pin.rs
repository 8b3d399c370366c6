//! Pins: blocks that the collector must leave alone although no root names them yet.

use crate::key::Key;
use parking_lot::{Condvar, Mutex};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The pins of one block store.
#[derive(Default)]
pub struct Pins {
    table: Mutex<Table>,
    deleted: Condvar,
}

#[derive(Default)]
struct Table {
    counts: HashMap<Key, u32>,
    /// For each live [`WriteGuard`], by number: the blocks that were unpinned between its start and that of the
    /// next one. Their roots may be younger than the roots that a collection has read.
    released: BTreeMap<u64, HashSet<Key>>,
    /// Blocks being deleted, at most one per thread.
    deleting: Vec<Key>,
    /// When uploads began whose blocks other nodes are sent, by number.
    uploads: BTreeMap<u64, Instant>,
    /// The last number of an upload or a guard.
    last: u64,
}

/// Keeps blocks from the collector while it lives.
#[derive(Default)]
#[must_use = "the blocks are protected only while the pin lives"]
pub struct Pin {
    keys: Vec<Key>,
    pins: Arc<Pins>,
    upload: Option<u64>,
}

/// Protects every block that is stored or pinned during its lifetime from garbage collection.
#[must_use = "blocks are protected only while the guard lives"]
pub struct WriteGuard {
    pins: Arc<Pins>,
    number: u64,
}

impl Drop for WriteGuard {
    fn drop(&mut self) {
        let mut table = self.pins.table.lock();
        let released = table.released.remove(&self.number).unwrap_or_default();
        // Only older guards still need these blocks. A newer collection reads their roots.
        if let Some((_, older)) = table.released.range_mut(..self.number).next_back() {
            older.extend(released);
        }
    }
}

impl std::fmt::Debug for WriteGuard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("WriteGuard")
    }
}

impl Pins {
    pub(super) fn pin(self: &Arc<Self>, keys: impl Iterator<Item = Key>) -> Pin {
        let mut pin = Pin { keys: Vec::new(), pins: self.clone(), upload: None };
        pin.extend(keys);
        pin
    }

    /// Records released pins until the guard is dropped.
    pub(super) fn watch(self: &Arc<Self>) -> WriteGuard {
        let mut table = self.table.lock();
        table.last += 1;
        let number = table.last;
        table.released.insert(number, HashSet::new());
        WriteGuard { pins: self.clone(), number }
    }

    /// For how long the oldest upload has been going on whose blocks other nodes are sent.
    pub(super) fn uploading(&self) -> Option<Duration> {
        let table = self.table.lock();
        table.uploads.first_key_value().map(|(_, began)| began.elapsed())
    }

    /// Everything that the collection under way must leave alone.
    pub(super) fn protected(&self) -> Vec<Key> {
        let table = self.table.lock();
        let released = table.released.values().flatten();
        table.counts.keys().chain(released).copied().collect()
    }

    /// The digest prefixes of the blocks that are pinned now.
    pub(super) fn prefixes(&self) -> Vec<u64> {
        self.table.lock().counts.keys().map(Key::prefix).collect()
    }

    /// Runs `delete` unless the block is protected or already being deleted. A new pin on this block waits for it
    /// to return. Other pins do not wait, so `delete` may perform I/O.
    pub fn unless_pinned<T>(&self, key: &Key, delete: impl FnOnce() -> T) -> Option<T> {
        let mut table = self.table.lock();
        let released = table.released.values().any(|released| released.contains(key));
        if released || table.counts.contains_key(key) || table.deleting.contains(key) {
            return None;
        }
        table.deleting.push(*key);
        drop(table);
        let _deletion = Deletion(self, key);
        Some(delete())
    }
}

/// Wakes the waiting pins when a deletion returns or panics.
struct Deletion<'a>(&'a Pins, &'a Key);

impl Drop for Deletion<'_> {
    fn drop(&mut self) {
        self.0.table.lock().deleting.retain(|key| key != self.1);
        self.0.deleted.notify_all();
    }
}

impl Pin {
    /// Adds blocks.
    pub(crate) fn extend(&mut self, keys: impl Iterator<Item = Key>) {
        let mut table = self.pins.table.lock();
        for key in keys {
            *table.counts.entry(key).or_insert(0) += 1;
            self.keys.push(key);
            while table.deleting.contains(&key) {
                self.pins.deleted.wait(&mut table);
            }
        }
    }

    /// An upload begins whose blocks other nodes are sent before anything names them; it lasts as long as the pin.
    pub(crate) fn begin_upload(&mut self) {
        let mut table = self.pins.table.lock();
        table.last += 1;
        let number = table.last;
        table.uploads.insert(number, Instant::now());
        self.upload = Some(number);
    }

    /// The number of pinned blocks, including duplicates.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Whether it keeps none.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        let mut table = self.pins.table.lock();
        if let Some(number) = self.upload {
            table.uploads.remove(&number);
        }
        for key in &self.keys {
            if let Some(count) = table.counts.get_mut(key) {
                *count -= 1;
                if *count == 0 {
                    table.counts.remove(key);
                }
            }
        }
        if let Some(released) = table.released.values_mut().next_back() {
            released.extend(self.keys.drain(..));
        }
    }
}

impl std::fmt::Debug for Pin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Pin({} blocks)", self.keys.len())
    }
}
