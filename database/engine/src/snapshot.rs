//! An immutable state of a database file, and the journal records that lead from one to the next.
//!
//! A record is one or [several](crate::shared_record) transactions: the format byte, the time in microseconds, the new file size, and changed ranges. A
//! range is an offset, a 16-bit length and the bytes, and lies within one page. Integers are little-endian. Pages beyond
//! the previous size start as zeros.
//!
//! The [memtable](crate::memtable) adds three formats with the same header. See [`Content`].

use crate::Error;
use crate::memtable;
use crate::state::Image;
use bytes::{Buf, BufMut, Bytes};
use rpds::HashTrieMapSync;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;
use stead_block::ReadGuard;
use stead_event::Timestamp;
use stead_sparse_image::overlay::{Extent, Overlay};
use stead_sparse_image::tree::{MAX_SIZE, PAGE_BYTES, Tree};

pub const PAGE: u64 = PAGE_BYTES as u64;
/// SQLite increments this field of the file header when the schema changes.
pub const SCHEMA_COOKIE: u64 = 40;
pub const HEADER_BYTES: usize = 17;
/// Pages are compared in units of this many bytes.
const UNIT: usize = 32;
/// A merge continues in another record above this size.
const PART_BYTES: usize = stead_journal::MAX_RECORD_BYTES / 2;

/// Whole pages by index.
pub type Pages = BTreeMap<u64, Vec<u8>>;

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct Snapshot {
    /// The checkpoint below `pages`.
    pub base: Image,
    /// Keeps the blocks of `base`.
    pub guard: ReadGuard,
    pub size: u64,
    /// The number of the next journal record.
    pub end: u64,
    /// The pages that changed since the checkpoint, each with the number of its last record.
    pages: HashTrieMapSync<u64, (u64, Bytes)>,
}

/// The format byte of a record.
#[derive(Clone, Copy, PartialEq)]
pub enum Content {
    /// The ranges of transactions. All earlier strings are merged.
    Pages = 1,
    /// [Entries](memtable::Entry) instead of ranges.
    Strings = 2,
    /// Ranges that take effect only with the record of [`Self::Merge`] that follows them.
    MergedPages = 3,
    /// Ends a merge. Instead of ranges, it has the 64-bit number of records of strings that it includes, oldest first.
    Merge = 4,
}

pub struct Record {
    pub content: Content,
    pub size: u64,
    pub ranges: Vec<(u64, Bytes)>,
    pub strings: Vec<memtable::Entry>,
    pub merged_records: u64,
}

impl Record {
    pub fn header(content: Content, time: Timestamp, size: u64) -> Vec<u8> {
        let mut header = vec![content as u8];
        header.put_i64_le(time.as_micros());
        header.put_u64_le(size);
        header
    }

    fn decode_header(input: &mut Bytes) -> Option<(Content, Timestamp, u64)> {
        let format = input.try_get_u8().ok()?;
        let known = [Content::Pages, Content::Strings, Content::MergedPages, Content::Merge];
        let content = known.into_iter().find(|content| *content as u8 == format)?;
        let time = Timestamp::from_micros(input.try_get_i64_le().ok()?);
        let size = input.try_get_u64_le().ok().filter(|size| *size < MAX_SIZE)?;
        Some((content, time, size))
    }

    pub fn time(record: &Bytes) -> Result<Timestamp, Error> {
        let (_, time, _) = Self::decode_header(&mut record.clone()).ok_or_else(unknown_format)?;
        Ok(time)
    }

    pub fn decode(record: &Bytes) -> Result<Self, Error> {
        let decode = |mut input: Bytes| {
            let (content, _, size) = Self::decode_header(&mut input)?;
            let (mut ranges, mut strings) = (Vec::new(), Vec::new());
            let merged_records = match content {
                Content::Merge => input.try_get_u64_le().ok()?,
                _ => 0,
            };
            while content == Content::Strings && !input.is_empty() {
                strings.push(memtable::Entry::decode(&mut input)?);
            }
            while !input.is_empty() {
                let (offset, length) =
                    (input.try_get_u64_le().ok()?, usize::from(input.try_get_u16_le().ok()?));
                let valid =
                    offset / PAGE < size.div_ceil(PAGE) && (offset % PAGE) as usize + length <= PAGE_BYTES;
                ranges.push((offset, (valid && length <= input.len()).then(|| input.split_to(length))?));
            }
            Some(Self { content, size, ranges, strings, merged_records })
        };
        decode(record.clone()).ok_or_else(unknown_format)
    }
}

fn unknown_format() -> Error {
    Error::new("XX001", "the database has a journal record of an unknown format")
}

/// Splits `length` bytes at `offset` at page boundaries, into offsets and buffer ranges.
pub fn parts(offset: u64, length: usize) -> impl Iterator<Item = (u64, Range<usize>)> {
    let end = offset + length as u64;
    let pages = (offset / PAGE..end.div_ceil(PAGE))
        .map(move |index| ((index * PAGE).max(offset), ((index + 1) * PAGE).min(end)));
    pages.map(move |(start, end)| (start, (start - offset) as usize..(end - offset) as usize))
}

impl Snapshot {
    pub fn new(base: Image, end: u64) -> Self {
        Self { base, guard: ReadGuard::default(), size: base.size, end, pages: Default::default() }
    }

    pub fn changed_pages(&self) -> usize {
        self.pages.size()
    }

    /// Fills `buffer`, which must lie within one page. May block.
    pub fn read(&self, tree: &Tree, offset: u64, buffer: &mut [u8]) -> Result<(), Error> {
        let (index, start) = (offset / PAGE, (offset % PAGE) as usize);
        match self.pages.get(&index) {
            _ if index * PAGE >= self.size => buffer.fill(0),
            Some((_, page)) => buffer.copy_from_slice(&page[start..start + buffer.len()]),
            None => {
                buffer.fill(0);
                tree.read(self.base.root, offset, buffer)?;
            }
        }
        Ok(())
    }

    /// Like [`Self::read`], but returns `None` instead of blocking.
    pub fn read_cached(&self, tree: &Tree, offset: u64, buffer: &mut [u8]) -> Option<()> {
        let index = offset / PAGE;
        if index * PAGE >= self.size || self.pages.contains_key(&index) {
            return self.read(tree, offset, buffer).ok();
        }
        buffer.fill(0);
        tree.read_cached(self.base.root, offset, buffer)
    }

    /// Fills `buffer` from `pages`, or from the snapshot where they have none. May block.
    pub fn read_through(
        &self,
        tree: &Tree,
        pages: &Pages,
        offset: u64,
        buffer: &mut [u8],
    ) -> Result<(), Error> {
        for (offset, range) in parts(offset, buffer.len()) {
            let part = &mut buffer[range];
            match pages.get(&(offset / PAGE)) {
                Some(page) => part.copy_from_slice(&page[(offset % PAGE) as usize..][..part.len()]),
                None => self.read(tree, offset, part)?,
            }
        }
        Ok(())
    }

    /// Copies `data` into `pages`. May block.
    pub fn write(&self, tree: &Tree, pages: &mut Pages, offset: u64, data: &[u8]) -> Result<(), Error> {
        for (offset, range) in parts(offset, data.len()) {
            let part = &data[range];
            match pages.entry(offset / PAGE) {
                Entry::Vacant(entry) if part.len() == PAGE_BYTES => _ = entry.insert(part.to_vec()),
                Entry::Vacant(entry) => {
                    let mut page = vec![0; PAGE_BYTES];
                    self.read(tree, entry.key() * PAGE, &mut page)?;
                    entry.insert(page)[(offset % PAGE) as usize..][..part.len()].copy_from_slice(part);
                }
                Entry::Occupied(page) => {
                    page.into_mut()[(offset % PAGE) as usize..][..part.len()].copy_from_slice(part)
                }
            }
        }
        Ok(())
    }

    /// The record of a transaction that wrote `pages`. May block.
    pub fn encode(&self, tree: &Tree, time: Timestamp, size: u64, pages: &Pages) -> Result<Vec<u8>, Error> {
        let mut record = Record::header(Content::Pages, time, size);
        for (index, page) in pages.range(..size.div_ceil(PAGE)) {
            self.encode_page(tree, *index, page, &mut record)?;
        }
        Ok(record)
    }

    /// The ranges of any number of pages, in parts that each fit in a record. May block.
    pub fn encode_in_parts(&self, tree: &Tree, size: u64, pages: &Pages) -> Result<Vec<Vec<u8>>, Error> {
        let (mut parts, mut part) = (Vec::new(), Vec::new());
        for (index, page) in pages.range(..size.div_ceil(PAGE)) {
            if part.len() > PART_BYTES {
                parts.push(std::mem::take(&mut part));
            }
            self.encode_page(tree, *index, page, &mut part)?;
        }
        parts.push(part);
        Ok(parts)
    }

    fn encode_page(&self, tree: &Tree, index: u64, page: &[u8], record: &mut Vec<u8>) -> Result<(), Error> {
        let mut old = [0; PAGE_BYTES];
        self.read(tree, index * PAGE, &mut old)?;
        let differs = |at: usize| at < PAGE_BYTES && old[at..at + UNIT] != page[at..at + UNIT];
        let mut start = 0;
        while start < PAGE_BYTES {
            let length = (start..).step_by(UNIT).take_while(|at| differs(*at)).count() * UNIT;
            if length > 0 {
                record.put_u64_le(index * PAGE + start as u64);
                record.put_u16_le(length as u16);
                record.extend_from_slice(&page[start..start + length]);
            }
            start += length + UNIT;
        }
        Ok(())
    }

    /// Applies the next transaction.
    pub fn advance(&mut self, size: u64, pages: Pages) {
        self.apply(size, pages);
        self.end += 1;
    }

    /// Changes the file without counting a record.
    pub fn apply(&mut self, size: u64, pages: Pages) {
        // The checkpoint may still have old content beyond the previous size.
        for index in self.size.div_ceil(PAGE)..size.div_ceil(PAGE) {
            self.pages.insert_mut(index, (self.end, Bytes::from_static(&[0; PAGE_BYTES])));
        }
        for (index, page) in pages {
            self.pages.insert_mut(index, (self.end, page.into()));
        }
        self.size = size;
    }

    /// The changes that turn the checkpoint into this state.
    pub fn overlay(&self) -> Overlay {
        let mut overlay = Overlay::default();
        for (index, (_, page)) in &self.pages {
            overlay.insert(Extent::new(index * PAGE..(index + 1) * PAGE, Some(page.clone())));
        }
        overlay.insert(Extent::new(self.size.next_multiple_of(PAGE)..MAX_SIZE, None));
        overlay
    }

    /// Moves to a checkpoint of the records before `end`.
    pub fn rebase(&mut self, tree: &Tree, base: Image, end: u64) {
        let later = self.pages.iter().filter(|(_, (record, _))| *record >= end);
        self.pages = later.map(|(index, page)| (*index, page.clone())).collect();
        (self.base, self.guard) = (base, tree.guard(base.root));
    }
}

/// Panics unless the ranges of an accepted record lie within its pages.
pub fn fuzz_record(input: &[u8]) {
    if let Ok(record) = Record::decode(&Bytes::copy_from_slice(input)) {
        let end = record.size.next_multiple_of(PAGE);
        assert!(record.ranges.iter().all(|(offset, data)| offset + data.len() as u64 <= end));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use stead_block::{BlockStore, MemoryBackend};
    use stead_runtime::{Clock, Rng};

    fn content(tree: &Tree, snapshot: &Snapshot) -> Vec<u8> {
        let mut content = vec![1; snapshot.size.next_multiple_of(PAGE) as usize];
        for (page, offset) in content.chunks_mut(PAGE_BYTES).zip((0..).step_by(PAGE_BYTES)) {
            snapshot.read(tree, offset, page).unwrap();
        }
        content
    }

    #[test]
    fn replay_from_any_checkpoint_matches_the_primary_as_the_file_grows_and_shrinks() {
        let store = BlockStore::new(Arc::new(MemoryBackend::new(1 << 30)), Clock::system());
        let (tree, rng) = (Arc::new(Tree::new(store.clone())), Rng::seeded(22));
        let (mut primary, mut replica, mut checkpointed) = (Snapshot::default(), Snapshot::default(), None);
        let mut records = Vec::new();
        for _ in 0..200 {
            let ([size, page, start, step], mut pages) = (rng.bytes::<4>().map(u64::from), Pages::new());
            let size = (size % 24 + 1) * 1024;
            primary
                .write(&tree, &mut pages, page % size.div_ceil(PAGE) * PAGE + start * 15, &rng.bytes::<70>())
                .unwrap();
            let record = primary.encode(&tree, Timestamp::default(), size, &pages).unwrap();
            (0..record.len()).for_each(|length| fuzz_record(&record[..length]));
            records.push(Bytes::from(record));
            primary.advance(size, pages);
            // A checkpoint commits some transactions after it has started.
            match checkpointed.take_if(|_| step % 3 == 0) {
                None => _ = checkpointed.get_or_insert_with(|| primary.clone()),
                Some(snapshot @ Snapshot { base, size, end, .. }) => {
                    let overlay = snapshot.overlay();
                    let sink = &mut |block: stead_block::Block| {
                        store.append_unsynced(&[(block.cid, block.bytes)]).map(drop)
                    };
                    let image = Image { size, root: tree.update(base.root, &overlay, sink).unwrap() };
                    primary.rebase(&tree, image, end);
                    replica = Snapshot::new(image, end);
                }
            }
            let next = replica.end as usize;
            replica = memtable::replay(&tree, replica, &records[next..]).unwrap();
            assert_eq!(content(&tree, &replica), content(&tree, &primary));
        }
    }
}
