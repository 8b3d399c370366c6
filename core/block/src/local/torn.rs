//! Repairs torn writes. A power cut can leave some pages of an unsynced write, and zeros in place of the others.
//!
//! A range is discarded only if the index did not cover it, no later record marks it as synced, and the missing pages
//! read as unwritten. Any other invalid range is reported as damage.

use super::Inner;
use crate::BlockError;
use crate::index::Loc;
use crate::key::Key;
use crate::pack::Pack;
use crate::pack::record::{RECORD_HEADER_BYTES, filler};
use crate::pack::scan::PAGE;
use stead_event::Cid;

/// A shorter run of zeros may be real data.
const ZEROS_MIN: usize = 8;

/// The invalid ranges in a part of a pack that the index did not cover.
#[derive(Default)]
pub(super) struct SuspectRanges {
    /// Ranges without a valid record.
    pub gaps: Vec<(u64, u64)>,
    /// Records with corrupt data.
    pub records: Vec<(Key, Loc)>,
    /// Later records show that everything before this offset was synced.
    pub synced: u64,
}

impl Inner {
    /// Discards unacknowledged writes, and indexes the other records as damaged. It classifies all ranges first,
    /// because filling a lost page makes it look written.
    pub(super) fn settle(&self, pack: &Pack, suspect: SuspectRanges) -> Result<(), BlockError> {
        let header = RECORD_HEADER_BYTES as u64;
        let synced = suspect.synced;
        let mut lost = Vec::new();
        for (from, to) in suspect.gaps {
            let head = (from + header).min(to);
            if head > synced && is_lost(pack, from, head)? {
                lost.push((from, to));
            } else {
                tracing::warn!(pack = pack.number(), from, to, "skipping bytes that are not a valid record");
            }
        }
        let mut dead = Vec::new();
        for (key, loc) in suspect.records {
            let from = u64::from(loc.offset);
            let to = from + header + u64::from(loc.len);
            // If the block was stored again, this copy must not return when the new one is deleted.
            let current = self.index.lookup(&key)?;
            let is_replaced = current.is_some_and(|other| !other.is_at(&loc) && self.is_there(&other));
            if is_replaced || to > synced && is_lost(pack, from, to)? {
                dead.push((loc.offset, key.cid()));
            } else {
                self.index_record(&key, loc)?;
            }
        }
        self.discard(pack, &lost, &dead)
    }

    /// Discards ranges and records of a pack.
    fn discard(&self, pack: &Pack, lost: &[(u64, u64)], dead: &[(u32, Cid)]) -> Result<(), BlockError> {
        if !lost.is_empty() || !dead.is_empty() {
            tracing::info!(
                pack = pack.number(),
                stretches = lost.len(),
                records = dead.len(),
                "discarding incomplete writes"
            );
        }
        if self.options.read_only {
            let mut torn = self.torn.lock();
            torn.extend(lost.iter().map(|(from, _)| (pack.number(), *from)));
            return Ok(());
        }
        for (from, to) in lost {
            fill(pack, *from, *to)?;
        }
        if !dead.is_empty() {
            // A dead entry may only name a record that is durable itself.
            pack.sync()?;
            pack.mark_dead(dead)?;
            // Sync first: a later write into a lost page would hide that it was lost.
            pack.sync()?;
        }
        Ok(())
    }
}

/// Whether a page that overlaps `from..until` reads as unwritten, with zeros to its end. Zeros that precede data in
/// their page were written.
fn is_lost(pack: &Pack, from: u64, until: u64) -> Result<bool, BlockError> {
    let mut at = from;
    while at < until {
        let end = at / PAGE * PAGE + PAGE;
        let mut part = Vec::new();
        pack.read_into(&mut part, at, (end - at) as usize)?;
        // A record begins with its magic number: of that not one byte is zero.
        let enough = if at == from { 1 } else { ZEROS_MIN };
        if part.len() >= enough && part.iter().all(|byte| *byte == 0) {
            return Ok(true);
        }
        at = end;
    }
    Ok(false)
}

/// Fills a range with filler records, which scans skip.
fn fill(pack: &Pack, from: u64, to: u64) -> Result<(), BlockError> {
    let mut at = from;
    while at < to {
        let Some((header, bytes)) = filler(&pack.header, at, to - at) else {
            // The range is too short for a record.
            return Ok(());
        };
        pack.overwrite(at, &header)?;
        at += bytes;
    }
    Ok(())
}
