//! The mark set of a GC run, in bounded memory.
//!
//! Marks are 62-bit digest prefixes, collected in pages by their first byte. Pages beyond a memory budget go to a
//! temporary file. If the disk has no space for them they stay in memory, because GC must work on a full disk.

use crate::BlockError;
use crate::key::Key;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

const PAGE_MARKS: usize = 512;
const PAGE_BYTES: usize = PAGE_MARKS * 8;
/// 8 MiB, or a million marks.
const MEMORY_PAGES: usize = 2048;
/// Free space that the temporary file leaves.
const RESERVE_BYTES: u64 = 256 << 20;
const MARK_BITS: u64 = 0b11;

/// One reference's requirement for the copy that GC is sweeping. If references disagree, the first variant wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// It needs this copy.
    Keep,
    /// It has a copy in another store.
    InOtherStore,
    /// It needs any one copy.
    AnyCopy,
}

enum Page {
    Memory(Box<[u64]>),
    File { offset: u64, marks: usize },
}

struct Pages {
    directory: PathBuf,
    file: Option<File>,
    end: u64,
    memory_left: usize,
    /// Offsets of pages that were read back and can be overwritten.
    free: Vec<u64>,
}

impl Pages {
    fn store(&mut self, marks: &[u64]) -> Page {
        if self.memory_left == 0
            && let Ok(page) = self.write(marks)
        {
            return page;
        }
        self.memory_left = self.memory_left.saturating_sub(1);
        Page::Memory(marks.into())
    }

    fn write(&mut self, marks: &[u64]) -> io::Result<Page> {
        if self.free.is_empty() && stead_runtime::free_bytes(&self.directory)? < RESERVE_BYTES {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(tempfile::tempfile_in(&self.directory)?),
        };
        let offset = self.free.pop().unwrap_or(self.end);
        let bytes: Vec<u8> = marks.iter().flat_map(|mark| mark.to_ne_bytes()).collect();
        file.write_all_at(&bytes, offset)?;
        self.end = self.end.max(offset + PAGE_BYTES as u64);
        Ok(Page::File { offset, marks: marks.len() })
    }

    fn load(&self, page: &Page, into: &mut Vec<u64>) -> Result<(), BlockError> {
        match page {
            Page::Memory(marks) => into.extend(marks),
            Page::File { offset, marks } => {
                let mut bytes = vec![0; marks * 8];
                let file = self.file.as_ref().ok_or(io::ErrorKind::NotFound.into());
                file.and_then(|file| file.read_exact_at(&mut bytes, *offset))
                    .map_err(|error| BlockError::io("reading the GC marks", error))?;
                into.extend(bytes.as_chunks().0.iter().copied().map(u64::from_ne_bytes));
            }
        }
        Ok(())
    }

    fn release(&mut self, page: Page) {
        match page {
            Page::Memory(_) => self.memory_left += 1,
            Page::File { offset, .. } => self.free.push(offset),
        }
    }
}

/// Collects marks in any order.
pub(super) struct MarkWriter {
    pages: Pages,
    /// For each first byte: the full pages, and the one being filled.
    partitions: Vec<(Vec<Page>, Vec<u64>)>,
}

impl MarkWriter {
    pub fn new(directory: PathBuf) -> Self {
        Self {
            pages: Pages { directory, file: None, end: 0, memory_left: MEMORY_PAGES, free: Vec::new() },
            partitions: (0..256).map(|_| Default::default()).collect(),
        }
    }

    pub fn add(&mut self, key: &Key, mark: Mark) {
        self.add_prefix(key.prefix(), mark);
    }

    pub fn add_prefix(&mut self, prefix: u64, mark: Mark) {
        let value = prefix & !MARK_BITS | mark as u64;
        let (full, open) = &mut self.partitions[(value >> 56) as usize];
        open.push(value);
        if open.len() < PAGE_MARKS {
            return;
        }
        // A block with millions of references must not fill its partition.
        open.sort_unstable();
        open.dedup();
        if open.len() > PAGE_MARKS / 2 {
            full.push(self.pages.store(open));
            open.clear();
        }
    }

    /// Sorts one partition at a time, and keeps the blocks that must be retained.
    pub fn finish(mut self) -> Result<Marks, BlockError> {
        let mut sorted = Vec::new();
        for (full, mut values) in self.partitions {
            for page in full {
                self.pages.load(&page, &mut values)?;
                self.pages.release(page);
            }
            values.sort_unstable();
            values.dedup_by_key(|value| *value & !MARK_BITS);
            values.retain(|value| value & MARK_BITS != Mark::InOtherStore as u64);
            values.iter_mut().for_each(|value| *value &= !MARK_BITS);
            for marks in values.chunks(PAGE_MARKS) {
                sorted.push((marks[0], self.pages.store(marks)));
            }
        }
        Ok(Marks { pages: self.pages, sorted, cached: (None, Vec::new()) })
    }
}

/// The blocks that GC must retain. Lookups are fastest in key order.
pub struct Marks {
    pages: Pages,
    /// Each page with its first mark.
    sorted: Vec<(u64, Page)>,
    cached: (Option<usize>, Vec<u64>),
}

impl Marks {
    /// Whether the block must be retained.
    pub fn retains(&mut self, key: &Key) -> Result<bool, BlockError> {
        self.has_prefix(key.prefix())
    }

    pub(super) fn has_prefix(&mut self, prefix: u64) -> Result<bool, BlockError> {
        let value = prefix & !MARK_BITS;
        let following = self.sorted.partition_point(|(first, _)| *first <= value);
        let Some(index) = following.checked_sub(1) else {
            return Ok(false);
        };
        let (cached, marks) = &mut self.cached;
        if *cached != Some(index) {
            *cached = None;
            marks.clear();
            self.pages.load(&self.sorted[index].1, marks)?;
            *cached = Some(index);
        }
        Ok(marks.binary_search(&value).is_ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_runtime::Rng;

    #[test]
    fn marks_agree_in_memory_on_disk_and_without_a_usable_disk() {
        let directory = tempfile::tempdir().unwrap();
        let missing = directory.path().join("missing");
        for (path, memory_pages, spills) in
            [(directory.path(), MEMORY_PAGES, false), (directory.path(), 3, true), (&missing, 3, false)]
        {
            let rng = Rng::seeded(1);
            let mut keys: Vec<_> = (0..20_000).map(|_| Key(rng.bytes())).collect();
            keys.iter_mut().for_each(|key| key.0[2] %= 3);
            let mut writer = MarkWriter::new(path.to_owned());
            writer.pages.memory_left = memory_pages;
            // The bits of a key's index select its marks.
            for (bit, mark) in [(4, Mark::AnyCopy), (1, Mark::Keep), (2, Mark::InOtherStore)] {
                let marked = keys.iter().enumerate().filter(|(index, _)| index & bit != 0);
                marked.for_each(|(_, key)| writer.add(key, mark));
            }
            let mut marks = writer.finish().unwrap();
            assert_eq!(marks.pages.file.is_some(), spills);
            for (index, key) in keys.iter().enumerate() {
                assert_eq!(marks.retains(key).unwrap(), index & 1 != 0 || index & 6 == 4);
            }
        }
    }
}
