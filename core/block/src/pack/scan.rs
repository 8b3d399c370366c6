//! Scans a pack sequentially, skipping damage.

use super::Pack;
use super::record::{RECORD_HEADER_BYTES, RECORD_MAGIC, Record};
use crate::{BlockError, MAX_BLOCK_BYTES};
use std::collections::BTreeSet;

/// The read-ahead for small records.
const WINDOW: usize = 256 * 1024;
/// The unit in which a disk writes, or fails to read.
pub(crate) const PAGE: u64 = 4096;
/// A scan fails beyond this many unreadable pages, because each can take seconds.
const MAX_UNREADABLE_PAGES: usize = 1024;
/// Replaces unreadable bytes. Zeros would look like an incomplete write.
const UNREADABLE: u8 = 0xFF;

/// An item of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    /// A record.
    Record {
        /// The offset of its header.
        offset: u64,
        /// Its header.
        record: Record,
        /// Whether its data matches its checksum.
        whole: bool,
    },
    /// A range without a valid record.
    Gap {
        /// First byte.
        from: u64,
        /// One past the last.
        to: u64,
        /// Whether it is only a torn write at the end of the file.
        torn: bool,
    },
}

/// Iterates over a pack, and verifies each record.
///
/// A header alone cannot be trusted. Earlier releases could append behind an incomplete record, whose length then
/// covers later records.
pub(crate) struct Scan<'a> {
    pack: &'a Pack,
    at: u64,
    end: u64,
    skips_unreadable: bool,
    unreadable_pages: BTreeSet<u64>,
    window: Vec<u8>,
    window_at: u64,
}

impl<'a> Scan<'a> {
    /// Scans from `from` to `end`. An unreadable page is always part of a gap, because it may hide a header.
    pub fn new(pack: &'a Pack, from: u64, end: u64) -> Self {
        Self {
            pack,
            at: from,
            end,
            skips_unreadable: true,
            unreadable_pages: BTreeSet::new(),
            window: Vec::new(),
            window_at: from,
        }
    }

    /// Fails on any read error, for a caller that would take an unreadable record for an incomplete write.
    pub fn strict(mut self) -> Self {
        self.skips_unreadable = false;
        self
    }

    /// Whether the scan could read every byte of a range that it has passed.
    pub fn was_readable(&self, from: u64, to: u64) -> bool {
        let mut pages = self.unreadable_pages.range(from / PAGE..to.div_ceil(PAGE));
        pages.next().is_none()
    }

    /// The verified data of the last item, which must be a whole record.
    pub fn data(&self, record: &Record) -> &[u8] {
        let end = (self.at - self.window_at) as usize;
        &self.window[end - record.len as usize..end]
    }

    /// At least `len` bytes from `at`, or fewer at the end.
    fn bytes(&mut self, at: u64, len: usize) -> Result<&[u8], BlockError> {
        let len = len.min((self.end - at) as usize);
        let have = at >= self.window_at && at + len as u64 <= self.window_at + self.window.len() as u64;
        if !have {
            self.window.clear();
            self.window_at = at;
            let want = (self.end - at).min(len.max(WINDOW) as u64) as usize;
            match self.pack.read_into(&mut self.window, at, want) {
                Err(_) if self.skips_unreadable => self.read_pages(at + want as u64)?,
                result => result?,
            }
        }
        let from = (at - self.window_at) as usize;
        Ok(&self.window[from..(from + len).min(self.window.len())])
    }

    /// Fills the window up to `to` one page at a time, so that a bad sector hides only its own page.
    fn read_pages(&mut self, to: u64) -> Result<(), BlockError> {
        self.window.clear();
        let mut at = self.window_at;
        while at < to {
            let page = at / PAGE;
            let next = to.min((page + 1) * PAGE);
            let filled = (next - self.window_at) as usize;
            if !self.unreadable_pages.contains(&page) {
                match self.pack.read_into(&mut self.window, at, (next - at) as usize) {
                    // The file ends here.
                    Ok(()) if self.window.len() < filled => break,
                    Ok(()) => {}
                    Err(error) if self.unreadable_pages.len() == MAX_UNREADABLE_PAGES => return Err(error),
                    Err(error) => {
                        tracing::error!(pack = self.pack.number(), at, %error, "cannot read a page of a pack");
                        self.unreadable_pages.insert(page);
                    }
                }
            }
            self.window.resize(filled, UNREADABLE);
            at = next;
        }
        Ok(())
    }

    /// The window's bytes from `at` on. They include a whole header, except at the end.
    fn ahead(&mut self, at: u64) -> Result<&[u8], BlockError> {
        self.bytes(at, RECORD_HEADER_BYTES)?;
        Ok(&self.window[(at - self.window_at) as usize..])
    }

    fn step(&mut self) -> Result<Option<Found>, BlockError> {
        if self.at >= self.end {
            return Ok(None);
        }
        let (at, header) = (self.at, self.pack.header);
        if let Ok(record) = Record::parse(&header, at, self.bytes(at, RECORD_HEADER_BYTES)?) {
            let next = at + record.bytes();
            let whole = self.is_whole(&record)?;
            if !whole {
                let (found, _) = self.resync()?;
                if found < next.min(self.end) {
                    return Ok(Some(self.gap(found, false)));
                }
                if next > self.end {
                    return Ok(Some(self.gap(self.end, true)));
                }
                if !self.was_readable(at, next) {
                    return Ok(Some(self.gap(next, false)));
                }
            }
            self.at = next;
            return Ok(Some(Found::Record { offset: at, record, whole }));
        }
        let (to, zeros) = self.resync()?;
        let torn = to == self.end && (zeros || to - at < RECORD_HEADER_BYTES as u64);
        Ok(Some(self.gap(to, torn)))
    }

    /// Whether the current record ends within the scan, and its data is readable and matches its checksum.
    fn is_whole(&mut self, record: &Record) -> Result<bool, BlockError> {
        if self.at + record.bytes() > self.end {
            return Ok(false);
        }
        let (at, header) = (self.at, self.pack.header);
        let bytes = self.bytes(at, record.bytes() as usize)?;
        let matches = Record::parse_whole(&header, at, bytes).is_ok();
        Ok(matches && self.was_readable(at, at + record.bytes()))
    }

    fn gap(&mut self, to: u64, torn: bool) -> Found {
        let from = std::mem::replace(&mut self.at, to);
        let torn = torn && self.was_readable(from, to);
        Found::Gap { from, to, torn }
    }

    /// The offset of the next valid header or of the end, and whether only zeros precede it.
    fn resync(&mut self) -> Result<(u64, bool), BlockError> {
        let (header, end) = (self.pack.header, self.end);
        let mut zeros = self.bytes(self.at, 1)?.first() == Some(&0);
        let mut at = self.at + 1;
        while at < end {
            let chunk = self.ahead(at)?;
            let Some(first) = chunk.first() else { break };
            zeros &= *first == 0;
            if chunk.starts_with(RECORD_MAGIC) && Record::parse(&header, at, chunk).is_ok() {
                return Ok((at, zeros));
            }
            // The next place where a magic number may begin.
            let skip = chunk[1..].iter().position(|b| *b == RECORD_MAGIC[0]).map_or(chunk.len(), |n| n + 1);
            zeros &= chunk[..skip].iter().all(|b| *b == 0);
            at += skip as u64;
        }
        Ok((end, zeros))
    }
}

impl Iterator for Scan<'_> {
    type Item = Result<Found, BlockError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.step().transpose()
    }
}

// A window must be able to hold any record whole.
const _: () = assert!(MAX_BLOCK_BYTES + RECORD_HEADER_BYTES < u32::MAX as usize);
