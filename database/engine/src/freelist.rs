//! Reads SQLite's list of unused pages, as section 1.5 of its file format describes it.

use crate::Error;
use crate::snapshot::PAGE;
use bytes::Buf;
use std::ops::Range;

/// Offsets in the file header.
const PAGE_SIZE: usize = 16;
const FIRST_TRUNK: u64 = 32;
const FREE_PAGES: usize = 36;

/// The start of the file.
pub type Header = [u8; 40];

/// Reads from within one page of the file.
pub type Read<'a> = &'a mut dyn FnMut(u64, &mut [u8]) -> Result<(), Error>;

fn number(read: Read<'_>, offset: u64) -> Result<u64, Error> {
    let mut bytes = [0; 4];
    read(offset, &mut bytes)?;
    Ok(u32::from_be_bytes(bytes).into())
}

fn page_size(header: &Header) -> u64 {
    match u16::from_be_bytes([header[PAGE_SIZE], header[PAGE_SIZE + 1]]) {
        1 => 1 << 16,
        size => size.into(),
    }
}

pub fn free_bytes(header: &Header) -> u64 {
    page_size(header) * u64::from((&header[FREE_PAGES..]).get_u32())
}

/// The list's leaves and the ends of its trunk pages, whose content SQLite never uses. `end` is the file's size.
pub fn unused(read: Read<'_>, end: u64, header: &Header) -> Result<Vec<Range<u64>>, Error> {
    let size = page_size(header).max(1);
    let damaged = || Error::new("XX001", "the database's list of free pages is damaged");
    let range = |page: u64| {
        (page > 1 && page * size <= end).then(|| (page - 1) * size..page * size).ok_or_else(damaged)
    };
    let (mut trunk, mut leaves) = (number(read, FIRST_TRUNK)?, Vec::new());
    let mut remaining = free_bytes(header).min(end) / size;
    while trunk != 0 {
        let start = range(trunk)?.start;
        let count = number(read, start + 4)?;
        remaining = remaining.checked_sub(count + 1).filter(|_| 8 + 4 * count <= size).ok_or_else(damaged)?;
        leaves.push(start + 8 + 4 * count..start + size);
        for index in 0..count {
            leaves.push(range(number(read, start + 8 + 4 * index)?)?);
        }
        trunk = number(read, start)?;
    }
    leaves.sort_unstable_by_key(|leaf| leaf.start);
    let runs = leaves.chunk_by(|leaf, next| leaf.end == next.start);
    Ok(runs.map(|run| run[0].start..run[run.len() - 1].end).filter(|range| !range.is_empty()).collect())
}

/// The whole image pages within a range. Dropping them writes no data.
pub fn whole_pages(range: Range<u64>) -> Option<Range<u64>> {
    Some(range.start.next_multiple_of(PAGE)..range.end / PAGE * PAGE).filter(|range| !range.is_empty())
}
