//! The index of a [`super::PackedBackend`]: its encoding, and how it is loaded.
//!
//! A pack starts with the offset and length of its *listing*, a final record that names its blocks. An index object
//! holds the listings of many packs, which saves reading each one. All numbers are big-endian.

use super::Remote;
use crate::{PackId, StorageError};
use bytes::{Buf, BufMut};
use futures::{StreamExt, TryStreamExt, stream};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use stead_block::backend::Key;

pub(super) const HEADER_BYTES: usize = 8;
pub(super) const LISTING_LABEL: &[u8] = b"listing";
const ENTRY_BYTES: usize = 46;
const CONCURRENT_READS: usize = 8;

/// A copy of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// An index into [`Index::packs`].
    pub pack: u32,
    pub offset: u32,
    pub length: u32,
    pub stored_at: u32,
    /// The copy is missing or failed its check. This is not saved, because the fault may be temporary.
    pub damaged: bool,
}

/// A pack and the blocks in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Listing {
    pub id: PackId,
    /// The size of its records.
    pub size: u32,
    pub entries: Vec<(Key, Entry)>,
}

impl Listing {
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_slice(&self.id.0);
        bytes.put_u32(self.size);
        bytes.put_u32(self.entries.len() as u32);
        for (key, entry) in &self.entries {
            bytes.put_slice(&key.0);
            [entry.offset, entry.length, entry.stored_at]
                .into_iter()
                .for_each(|number| bytes.put_u32(number));
        }
    }

    pub fn decode_all(mut bytes: &[u8]) -> Option<Vec<Self>> {
        let mut listings = Vec::new();
        while !bytes.is_empty() {
            let id = PackId(bytes.split_off(..16)?.try_into().ok()?);
            let (size, count) = (bytes.try_get_u32().ok()?, bytes.try_get_u32().ok()?);
            let entries = bytes.split_off(..(count as usize).checked_mul(ENTRY_BYTES)?)?;
            let entries = entries.chunks(ENTRY_BYTES).map(|entry| {
                let (key, mut rest) = entry.split_first_chunk()?;
                let (offset, length, stored_at) = (rest.get_u32(), rest.get_u32(), rest.get_u32());
                let entry = Entry { pack: 0, offset, length, stored_at, damaged: false };
                let fits =
                    length as usize <= stead_block::MAX_BLOCK_BYTES && offset.checked_add(length)? <= size;
                fits.then_some((Key(*key), entry))
            });
            listings.push(Self { id, size, entries: entries.collect::<Option<_>>()? });
        }
        Some(listings)
    }
}

/// The fuzz target of the index decoder.
#[doc(hidden)]
pub fn fuzz_index(bytes: &[u8]) {
    if let Some(listings) = Listing::decode_all(bytes) {
        let mut encoded = Vec::new();
        listings.iter().for_each(|listing| listing.encode(&mut encoded));
        assert_eq!(encoded, bytes);
    }
}

pub(super) struct Pack {
    pub id: PackId,
    pub size: u32,
}

#[derive(Default)]
pub(super) struct Index {
    pub blocks: BTreeMap<Key, Entry>,
    /// Further copies, which are tried if the first one is damaged.
    pub duplicates: HashMap<Key, Vec<Entry>>,
    /// The total length of `blocks`.
    pub bytes: u64,
    /// In the order of writing, as far as it is known.
    pub packs: Vec<Pack>,
    /// The packs that each index object covers.
    pub objects: BTreeMap<String, Vec<u32>>,
    /// Packs whose listing must be saved.
    pub dirty: BTreeSet<u32>,
    /// Objects that cannot be decoded, such as interrupted writes.
    pub junk: Vec<String>,
    /// Indexed packs that the storage does not list.
    pub missing_packs: usize,
}

impl Index {
    /// Reads all index objects, and the listings of the packs that they do not cover.
    pub async fn load(remote: &Remote) -> Result<Self, StorageError> {
        let names = remote.storage.list("index").await?;
        let mut present = HashSet::new();
        let (mut index, mut numbers) = (Self::default(), HashMap::new());
        for name in remote.storage.list("packs").await? {
            match PackId::parse(&name) {
                Some(id) => _ = present.insert(id),
                None => index.junk.push(format!("packs/{name}")),
            }
        }
        let mut objects = stream::iter(names)
            .map(|name| read_object(remote, format!("index/{name}")))
            .buffered(CONCURRENT_READS);
        while let Some((name, listings)) = objects.try_next().await? {
            let Some(listings) = listings else {
                index.junk.push(name);
                continue;
            };
            let mut packs = Vec::new();
            for listing in listings {
                let number = *numbers.entry(listing.id).or_insert(index.packs.len() as u32);
                index.add(number, present.contains(&listing.id), listing);
                packs.push(number);
            }
            index.objects.insert(name, packs);
        }
        present.retain(|id| !numbers.contains_key(id));
        let mut unindexed =
            stream::iter(present).map(|id| read_listing(remote, id)).buffered(CONCURRENT_READS);
        while let Some((id, listing)) = unindexed.try_next().await? {
            match listing {
                Some(listing) => {
                    index.dirty.insert(index.packs.len() as u32);
                    index.add(index.packs.len() as u32, true, listing);
                }
                None => index.junk.push(id.name()),
            }
        }
        Ok(index)
    }

    fn add(&mut self, pack: u32, is_present: bool, Listing { id, size, entries }: Listing) {
        if pack as usize == self.packs.len() {
            self.packs.push(Pack { id, size });
            self.missing_packs += usize::from(!is_present);
        }
        for (key, entry) in entries {
            let entry = Entry { pack, damaged: !is_present, ..entry };
            let other = match self.blocks.get(&key) {
                Some(known) if (known.pack, known.offset) == (pack, entry.offset) => continue,
                Some(known) if !known.damaged => Some(entry),
                _ => self.set(key, Some(entry)),
            };
            if let Some(other) = other {
                self.duplicates.entry(key).or_default().push(other);
            }
        }
    }

    /// Replaces or removes the first copy of a block, and returns the previous one.
    pub fn set(&mut self, key: Key, entry: Option<Entry>) -> Option<Entry> {
        let old = match entry {
            Some(entry) => self.blocks.insert(key, entry),
            None => self.blocks.remove(&key),
        };
        let length = |entry: Option<Entry>| entry.map_or(0, |entry| u64::from(entry.length));
        self.bytes = self.bytes + length(entry) - length(old);
        old
    }

    /// The current listings of these packs.
    pub fn listings(&self, packs: &BTreeSet<u32>) -> BTreeMap<u32, Listing> {
        let empty = |number: &u32| {
            let Pack { id, size } = self.packs[*number as usize];
            (*number, Listing { id, size, entries: Vec::new() })
        };
        let mut listings: BTreeMap<_, _> = packs.iter().map(empty).collect();
        let duplicates = self.duplicates.iter();
        let duplicates = duplicates.flat_map(|(key, copies)| copies.iter().map(move |entry| (key, entry)));
        for (key, entry) in self.blocks.iter().chain(duplicates) {
            if let Some(listing) = listings.get_mut(&entry.pack) {
                listing.entries.push((*key, *entry));
            }
        }
        listings
    }
}

async fn read_object(remote: &Remote, name: String) -> Result<(String, Option<Vec<Listing>>), StorageError> {
    let plain = remote.get(&name, None).await?.and_then(|object| remote.codec.unseal(&name, object));
    Ok((name, plain.and_then(|plain| Listing::decode_all(&plain))))
}

async fn read_listing(remote: &Remote, id: PackId) -> Result<(PackId, Option<Listing>), StorageError> {
    let mut header = remote.get(&id.name(), Some((0, HEADER_BYTES as u32))).await?.unwrap_or_default();
    let (Ok(offset), Ok(length)) = (header.try_get_u32(), header.try_get_u32()) else {
        return Ok((id, None));
    };
    let record = remote.get(&id.name(), Some((offset, length))).await?;
    let plain = record.and_then(|record| remote.codec.decode(&id, offset, LISTING_LABEL, record));
    Ok((id, plain.and_then(|plain| Listing::decode_all(&plain)?.pop()).filter(|listing| listing.id == id)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_runtime::Rng;

    #[test]
    fn listings_round_trip_and_survive_mutation() {
        let rng = Rng::seeded(1);
        for count in 0..200 {
            let entry = |offset| {
                (Key(rng.bytes()), Entry { pack: 0, offset, length: 5, stored_at: 9, damaged: false })
            };
            let listing =
                Listing { id: PackId(rng.bytes()), size: 100, entries: (0..count % 5).map(entry).collect() };
            let mut bytes = Vec::new();
            listing.encode(&mut bytes);
            assert_eq!(Listing::decode_all(&bytes), Some(vec![listing]));
            let at = rng.below(bytes.len() as u64) as usize;
            assert_eq!(Listing::decode_all(&bytes[..at]).is_some(), at == 0);
            bytes[at] = rng.bytes::<1>()[0];
            fuzz_index(&bytes);
        }
    }
}
