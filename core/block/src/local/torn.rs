//! What a power cut left of writes that had not been synced: some of their pages, and zeros in the place of others.
//!
//! Promises: room is given up only where all of this holds: the index had not come so far, no record says that
//! everything there had been synced, and what is missing reads as pages do that never reached the disk. Whatever else
//! is no record, or has lost its data, goes on counting as damage, and is named.

use super::Inner;
use crate::BlockError;
use crate::index::Loc;
use crate::key::Key;
use crate::pack::Pack;
use crate::pack::record::{RECORD_HEADER_BYTES, filler};
use crate::pack::scan::PAGE;
use stead_event::Cid;

/// Fewer zeros than this may well be what was written.
const ZEROS_MIN: usize = 8;

/// What is not as it was written, in a part of a pack that the index did not cover.
#[derive(Default)]
pub(super) struct Doubtful {
    /// Stretches that are no record.
    pub gaps: Vec<(u64, u64)>,
    /// Records that have lost their data.
    pub records: Vec<(Key, Loc)>,
    /// Everything before this was synced, as later records say.
    pub synced: u64,
}

impl Inner {
    /// Gives up the room of what was never acknowledged; files the other records as damaged. All of it is judged before
    /// anything is written: what is put into a lost page makes it look written.
    pub(super) fn settle(&self, pack: &Pack, doubtful: Doubtful) -> Result<(), BlockError> {
        let header = RECORD_HEADER_BYTES as u64;
        let synced = doubtful.synced;
        let mut lost = Vec::new();
        for (from, to) in doubtful.gaps {
            let head = (from + header).min(to);
            if head > synced && is_lost(pack, from, head)? {
                lost.push((from, to));
            } else {
                tracing::warn!(
                    pack = pack.number(),
                    from,
                    to,
                    "skipping bytes that are not a valid record"
                );
            }
        }
        let mut dead = Vec::new();
        for (key, loc) in doubtful.records {
            let from = u64::from(loc.offset);
            let to = from + header + u64::from(loc.len);
            // Where it was stored anew since, this copy must not come back when that one is deleted.
            let anew = self.index.lookup(&key)?;
            let anew = anew.is_some_and(|other| !other.is_at(&loc) && self.is_there(&other));
            if anew || to > synced && is_lost(pack, from, to)? {
                dead.push((loc.offset, key.cid()));
            } else {
                self.file_record(&key, loc)?;
            }
        }
        self.give_up(pack, &lost, &dead)
    }

    /// Makes stretches and records of a pack stand for nothing.
    fn give_up(&self, pack: &Pack, lost: &[(u64, u64)], dead: &[(u32, Cid)]) -> Result<(), BlockError> {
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
            // Durable before anything is written behind them into a page that was lost: it would not look lost any more.
            pack.sync()?;
        }
        Ok(())
    }
}

/// Whether a page that has a part of `from..until` reads as one that was never written: from there to its end. Zeros with
/// something behind them in their page were written.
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

/// Puts records that stand for nothing into a stretch, so that whoever reads the pack steps over it.
fn fill(pack: &Pack, from: u64, to: u64) -> Result<(), BlockError> {
    let mut at = from;
    while at < to {
        let Some((header, bytes)) = filler(&pack.header, at, to - at) else {
            // Too short for a record: it stays what it is.
            return Ok(());
        };
        pack.overwrite(at, &header)?;
        at += bytes;
    }
    Ok(())
}
