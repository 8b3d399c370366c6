//! Scrub: every block read, its sha2-256 compared with its name.

use super::{Inner, PackStore};
use crate::hash;
use crate::index::Loc;
use crate::key::Key;
use crate::pack::Pack;
use crate::pack::record::{PACK_HEADER_BYTES, PackHeader};
use crate::pack::scan::{Found, Scan};
use crate::{BlockError, Damage, ScrubOptions, ScrubProgress, ScrubReport};
use bytes::Bytes;
use std::sync::Arc;
use stead_event::Cid;
use stead_runtime::Shutdown;

/// The end of the gap that stands for the part of a pack lost by truncation.
const MISSING_TAIL: u64 = u64::MAX;

impl PackStore {
    /// Scrubs in file order. Damaged blocks are marked in the index, so the next write replaces them.
    pub(super) fn scrub_packs(
        &self,
        options: ScrubOptions,
        progress: impl FnMut(ScrubProgress),
    ) -> Result<ScrubReport, BlockError> {
        let from = options.single_pack_from;
        let mut scrubber = Scrubber {
            inner: &self.0,
            total_bytes: self.0.index.totals().bytes,
            began: self.0.options.clock.instant(),
            options,
            progress,
            report: ScrubReport::default(),
            scanned_bytes: 0,
            unverified: Vec::new(),
        };
        let mut packs: Vec<Arc<Pack>> = self.0.packs.read().values().cloned().collect();
        packs.retain(|pack| from.is_none_or(|from| pack.number() >= from));
        packs.sort_unstable_by_key(|pack| pack.number());
        for (read, pack) in packs.iter().enumerate() {
            let is_enough = from.is_some() && read > 0;
            if is_enough || !scrubber.pack(pack)? {
                scrubber.report.next = Some(pack.number());
                return Ok(scrubber.report);
            }
        }
        scrubber.report.complete = true;
        Ok(scrubber.report)
    }
}

struct Scrubber<'a, P> {
    inner: &'a Inner,
    total_bytes: u64,
    began: std::time::Instant,
    options: ScrubOptions,
    progress: P,
    report: ScrubReport,
    /// Bytes read for the rate limit, including dead records.
    scanned_bytes: u64,
    /// Blocks of the current pack that were read, and wait to be hashed together.
    unverified: Vec<(Key, Loc, Bytes)>,
}

impl<P: FnMut(ScrubProgress)> Scrubber<'_, P> {
    /// Returns `false` if it was stopped.
    fn pack(&mut self, pack: &Pack) -> Result<bool, BlockError> {
        self.inner.inspect(pack, true);
        let end = self.inner.covered()?.get(&pack.number()).map_or(0, |covered| covered.pack);
        let mut head = Vec::new();
        // A sector that the disk does not give back must not keep the packs behind this one from being read.
        let read = pack.read_into(&mut head, 0, PACK_HEADER_BYTES as usize);
        if read.is_err() || !matches!(PackHeader::parse(&head), Ok((_, 0))) {
            self.damage(None, pack, 0, "a copy of the pack's header is damaged");
        }
        let mut gaps = Vec::new();
        let mut at = PACK_HEADER_BYTES;
        let mut scan = Scan::new(pack, PACK_HEADER_BYTES, end);
        while let Some(found) = scan.next() {
            let found = match found {
                Ok(found) => found,
                Err(error) => {
                    tracing::error!(pack = pack.number(), at, %error, "a pack cannot be read");
                    gaps.push((at, end));
                    break;
                }
            };
            match found {
                Found::Gap { from, to, .. } => {
                    self.throttle(to - from);
                    gaps.push((from, to));
                }
                Found::Record { offset, record, whole } => {
                    at = offset + record.bytes();
                    self.throttle(record.bytes());
                    let Ok(key) = Key::of(&record.cid) else { continue };
                    let lives = |loc: &Loc| (loc.pack, u64::from(loc.offset)) == (pack.number(), offset);
                    if let Some(loc) = self.inner.index.lookup(&key)?.filter(lives) {
                        let data = (whole && loc.len == record.len).then(|| scan.data(&record));
                        self.block(pack, &key, loc, data)?;
                    }
                }
            }
            if self.is_stopped() {
                return Ok(false);
            }
        }
        self.verify_batch(pack)?;
        if self.is_stopped() {
            return Ok(false);
        }
        if pack.condition().truncated {
            gaps.push((end, MISSING_TAIL));
        }
        self.gaps(pack, &scan, gaps)?;
        self.verify_batch(pack)?;
        Ok(!self.is_stopped())
    }

    fn is_stopped(&self) -> bool {
        self.options.shutdown.as_ref().is_some_and(Shutdown::is_set)
    }

    fn throttle(&mut self, bytes: u64) {
        self.scanned_bytes += bytes;
        let elapsed = self.inner.options.clock.instant().duration_since(self.began);
        self.options.throttle(self.scanned_bytes, elapsed);
    }

    fn damage(&mut self, cid: Option<Cid>, pack: &Pack, offset: u64, why: &'static str) {
        tracing::error!(?cid, pack = pack.number(), offset, why, "damage found");
        self.report.damaged.push(Damage { cid, pack: pack.number(), offset, why });
    }

    /// Checks a live block, even one that is marked as damaged. Without `data`, a second read finds the cause.
    fn block(&mut self, pack: &Pack, key: &Key, loc: Loc, data: Option<&[u8]>) -> Result<(), BlockError> {
        let read = match data {
            Some(_) if key.is_shard() => return self.record(pack, key, loc, None),
            Some(data) => Ok(Bytes::copy_from_slice(data)),
            None => self.inner.read_at(key, Loc { bad: false, ..loc }),
        };
        let why = match read {
            // A shard has no hash of its own. The read has verified its checksum.
            Ok(_) if key.is_shard() => None,
            Ok(bytes) => {
                self.unverified.push((*key, loc, bytes));
                let size = self.unverified.iter().map(|(_, loc, _)| u64::from(loc.len)).sum();
                return match hash::is_full_batch(self.unverified.len(), size) {
                    true => self.verify_batch(pack),
                    false => Ok(()),
                };
            }
            // The block was moved or removed. The scrub covers its new location separately.
            Err(BlockError::Damaged { .. }) if self.inner.index.lookup(key)? != Some(loc) => return Ok(()),
            Err(BlockError::Damaged { why, .. }) => Some(why),
            Err(BlockError::Io { .. }) => Some("disk read error"),
            Err(e) => return Err(e),
        };
        self.record(pack, key, loc, why)
    }

    fn verify_batch(&mut self, pack: &Pack) -> Result<(), BlockError> {
        let batch = std::mem::take(&mut self.unverified);
        let cids = Vec::from_iter(batch.iter().map(|(key, ..)| key.cid()));
        let matches = hash::verify_each(cids.iter().zip(batch.iter().map(|(.., bytes)| &bytes[..])));
        for ((key, loc, _), matches) in batch.into_iter().zip(matches) {
            if self.is_stopped() {
                break;
            }
            let why = (!matches).then_some("the data does not match the block's CID");
            self.record(pack, &key, loc, why)?;
        }
        Ok(())
    }

    /// Counts a checked block. `why` describes its damage.
    fn record(
        &mut self,
        pack: &Pack,
        key: &Key,
        loc: Loc,
        why: Option<&'static str>,
    ) -> Result<(), BlockError> {
        if let Some(why) = why {
            self.inner.mark_bad(key, loc);
            self.damage(Some(key.cid()), pack, loc.offset.into(), why);
        } else if loc.bad {
            // The fault was transient, or the pack was restored: serve the block again.
            let _claim = self.inner.key_locks.lock(key);
            if self.inner.index.lookup(key)? == Some(loc) {
                self.inner.index.set(*key, Some(loc), Some(Loc { bad: false, ..loc }));
            }
        }
        self.report.blocks += 1;
        self.report.bytes += u64::from(loc.len);
        let ScrubReport { blocks, bytes, .. } = self.report;
        (self.progress)(ScrubProgress { blocks, bytes, total_bytes: self.total_bytes });
        Ok(())
    }

    /// Names the blocks whose records are so damaged that only the index knows of them.
    fn gaps(&mut self, pack: &Pack, scan: &Scan<'_>, mut gaps: Vec<(u64, u64)>) -> Result<(), BlockError> {
        let torn = self.inner.torn.lock().clone();
        gaps.retain(|(from, _)| !torn.contains(&(pack.number(), *from)));
        // Compaction may have truncated the pack during the scan.
        gaps.retain(|(from, _)| *from < pack.shrunk_to());
        if gaps.is_empty() {
            return Ok(());
        }
        self.inner.flush()?;
        let within =
            |offset: u32| gaps.iter().find(|(from, to)| (*from..*to).contains(&u64::from(offset))).copied();
        let mut lost = Vec::new();
        self.inner.index.walk(None, &mut |key, loc| {
            if loc.pack == pack.number() {
                lost.extend(within(loc.offset).map(|gap| (gap, key, loc)));
            }
            true
        })?;
        for gap in &gaps {
            let is_readable = scan.was_readable(gap.0, gap.1);
            let mut known = lost.iter().filter(|(of, _, _)| of == gap).peekable();
            // A missing tail without blocks is no damage: a crash during compaction leaves one.
            if known.peek().is_none() && gap.1 != MISSING_TAIL {
                let why = match is_readable {
                    true => "invalid record; no known block is affected",
                    false => "disk read error; no known block is affected",
                };
                self.damage(None, pack, gap.0, why);
            }
            for (_, key, loc) in known {
                if self.is_stopped() {
                    return Ok(());
                }
                if !is_readable {
                    // The gap can include intact records, and the error may have been transient.
                    self.block(pack, key, *loc, None)?;
                    continue;
                }
                self.inner.mark_bad(key, *loc);
                self.damage(
                    Some(key.cid()),
                    pack,
                    loc.offset.into(),
                    if loc.end() > pack.len()? {
                        "the pack was truncated"
                    } else {
                        "the record's header is damaged"
                    },
                );
            }
        }
        Ok(())
    }
}
