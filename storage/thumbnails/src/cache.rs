//! A bounded cache with two generations. Hits move to the young one, and a rotation drops the old one.

use crate::render::Size;
use crate::service::Thumbnail;
use std::collections::HashMap;
use stead_module::api::ApiContext;
use stead_view::ObjectRecord;

const GENERATION_BYTES: usize = 16 << 20;
/// An estimate of the key and the table slot. It also bounds the number of cached failures.
const ENTRY_BYTES: usize = 256;

/// Identifies content rather than a name, so a renamed file keeps its thumbnail.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Key {
    /// A cache hit must not reveal that another tenant has the same image.
    pub tenant: String,
    pub content: String,
    /// A plain object with the same ciphertext must not get the decrypted thumbnail.
    pub encrypted: bool,
    pub size: Size,
}

impl Key {
    /// The key of an object's thumbnail.
    pub fn of(api: &ApiContext, record: &ObjectRecord) -> Self {
        Self {
            tenant: api.read().tenant.as_str().to_owned(),
            content: record.cid.map(|cid| cid.to_string()).unwrap_or_default(),
            encrypted: record.encryption.is_some(),
            size: Size::Thumbnail,
        }
    }
}

#[derive(Default)]
struct Generation {
    entries: HashMap<Key, Thumbnail>,
    bytes: usize,
}

#[derive(Default)]
pub struct Cache {
    young: Generation,
    old: Generation,
}

impl Cache {
    pub fn get(&mut self, key: &Key) -> Option<Thumbnail> {
        if let Some(thumbnail) = self.young.entries.get(key) {
            return Some(thumbnail.clone());
        }
        let (key, thumbnail) = self.old.entries.remove_entry(key)?;
        self.old.bytes -= cost(&thumbnail);
        self.insert(key, thumbnail.clone());
        Some(thumbnail)
    }

    pub fn insert(&mut self, key: Key, thumbnail: Thumbnail) {
        if self.young.bytes + cost(&thumbnail) > GENERATION_BYTES {
            self.rotate();
        }
        self.young.bytes += cost(&thumbnail);
        if let Some(replaced) = self.young.entries.insert(key, thumbnail) {
            self.young.bytes -= cost(&replaced);
        }
    }

    /// Drops the entries that were not used since the previous rotation.
    pub fn rotate(&mut self) {
        self.old = std::mem::take(&mut self.young);
    }

    pub fn bytes(&self) -> usize {
        self.young.bytes + self.old.bytes
    }
}

fn cost(thumbnail: &Thumbnail) -> usize {
    match thumbnail {
        Thumbnail::Embedded(jpeg) | Thumbnail::Decoded(jpeg) => ENTRY_BYTES + jpeg.len(),
        Thumbnail::Placeholder(_) | Thumbnail::NeedsPackage(_) => ENTRY_BYTES,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: usize) -> Key {
        Key { tenant: "main".into(), content: number.to_string(), encrypted: false, size: Size::Thumbnail }
    }

    #[test]
    fn the_cache_is_bounded_and_keeps_entries_that_are_in_use() {
        let (mut cache, thumbnail) = (Cache::default(), Thumbnail::Decoded(vec![0; 1 << 20].into()));
        for number in 0..100 {
            cache.insert(key(number), thumbnail.clone());
            assert!(cache.get(&key(0)).is_some());
            assert!(cache.bytes() <= 2 * GENERATION_BYTES);
        }
        assert!(cache.get(&key(1)).is_none());
        cache.rotate();
        cache.rotate();
        assert_eq!(cache.bytes(), 0);
    }
}
