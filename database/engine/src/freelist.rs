//! Reads SQLite's list of unused pages, as section 1.5 of its file format describes it.

use crate::Error;
use crate::vfs::File;
use std::ops::Range;

/// Offsets in the file header.
const PAGE_SIZE: u64 = 16;
const FIRST_TRUNK: u64 = 32;
pub const FREE_PAGES: u64 = 36;

pub fn number(file: &mut dyn File, offset: u64) -> Result<u64, Error> {
    let mut bytes = [0; 4];
    file.read(offset, &mut bytes)?;
    Ok(u32::from_be_bytes(bytes).into())
}

/// The byte ranges of the list's leaf pages. SQLite never uses their content.
pub fn leaves(file: &mut dyn File) -> Result<Vec<Range<u64>>, Error> {
    let size = match number(file, PAGE_SIZE)? >> 16 {
        1 => 1 << 16,
        size => size,
    };
    let (damaged, end) = (
        || Error::new("XX001", "the database's list of free pages is damaged"),
        file.size(),
    );
    let range = |page: u64| {
        (page > 1 && page * size <= end)
            .then(|| (page - 1) * size..page * size)
            .ok_or_else(damaged)
    };
    let (mut trunk, mut leaves) = (number(file, FIRST_TRUNK)?, Vec::new());
    let mut remaining = number(file, FREE_PAGES)?.min(end / size.max(1));
    while trunk != 0 {
        let start = range(trunk)?.start;
        let count = number(file, start + 4)?;
        remaining = remaining
            .checked_sub(count + 1)
            .filter(|_| 8 + 4 * count <= size)
            .ok_or_else(damaged)?;
        for index in 0..count {
            leaves.push(range(number(file, start + 8 + 4 * index)?)?);
        }
        trunk = number(file, start)?;
    }
    Ok(leaves)
}
