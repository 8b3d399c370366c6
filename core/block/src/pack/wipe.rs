//! Zeroes the data of dead records in place, and records the progress in the pack's dead list.
//!
//! A wiped record keeps its header, so scans step over it. Its checksum no longer matches, so it is never served, even if
//! the dead list is lost. The pack format is unchanged: all releases ignore the data of dead records.

use super::Pack;
use super::record::{DEAD_BYTES, RECORD_HEADER_BYTES};
use crate::BlockError;

/// Starts a progress entry. It has no valid checksum, so readers of the dead list skip it.
const MAGIC: &[u8; 8] = b"wipe-end";

/// How far a pack is wiped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct WipeProgress {
    /// The length of the part of the dead list whose records are wiped.
    pub list_bytes: u32,
    /// The bytes of the pack that hold neither live records nor content.
    pub pack_bytes: u32,
}

impl WipeProgress {
    pub(super) fn encode(self) -> Vec<u8> {
        [&MAGIC[..], &self.list_bytes.to_le_bytes()[..], &self.pack_bytes.to_le_bytes()[..]].concat()
    }

    fn parse(entry: &[u8]) -> Option<Self> {
        let (list_bytes, pack_bytes) = entry.strip_prefix(MAGIC)?.split_first_chunk::<4>()?;
        Some(Self {
            list_bytes: u32::from_le_bytes(*list_bytes),
            pack_bytes: u32::from_le_bytes(*pack_bytes.first_chunk::<4>()?),
        })
    }
}

impl Pack {
    /// The last progress entry in the dead list.
    pub fn wipe_progress(&self) -> Result<WipeProgress, BlockError> {
        let list = self.read_dead_list()?;
        Ok(list.chunks_exact(DEAD_BYTES).rev().find_map(WipeProgress::parse).unwrap_or_default())
    }

    /// Zeroes the `len` bytes of data of the record at `offset`. The next sync makes that durable.
    pub fn wipe_data(&self, offset: u64, len: u32) -> Result<(), BlockError> {
        let start = offset + RECORD_HEADER_BYTES as u64;
        if len == 0 || self.punch_hole(start, len.into())? {
            return Ok(());
        }

        // A write beyond the end would extend a pack that has lost its tail.
        let len = u64::from(len).min(self.len()?.saturating_sub(start));
        self.overwrite(start, &vec![0; len as usize])
    }
}
