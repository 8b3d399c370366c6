//! Moves the live records of a pack into other packs.

use super::Inner;
use super::append::{Incoming, Size};
use crate::BlockError;
use crate::index::Loc;
use crate::key::Key;
use crate::pack::Pack;
use crate::pack::record::PACK_HEADER_BYTES;
use crate::pack::scan::{Found, Scan};
use std::collections::HashMap;
use stead_event::cids;

/// A pack that was retired after its live records were copied.
pub(super) struct Moved {
    /// Its size in bytes.
    pub size: u64,
    /// Bytes of the copies.
    pub copied: u64,
}

impl Inner {
    /// Copies a pack's live records and retires it. Returns `None` if the pack does not exist, or must stay because a
    /// record is unreadable.
    pub(super) fn move_pack(&self, number: u32) -> Result<Option<Moved>, BlockError> {
        let Some(pack) = self.pack(number) else {
            return Ok(None);
        };
        self.close_pack(number);
        let Some(copied) = self.copy_live(&pack, PACK_HEADER_BYTES)? else {
            return Ok(None);
        };
        let size = pack.len()?;
        pack.retire()?;
        self.packs.write().remove(&number);
        Ok(Some(Moved { size, copied }))
    }

    /// Stores the blocks of a retired pack that no other pack has intact, in case a disk lost copies that it reported
    /// as synced. It skips unreadable records. It may restore deleted blocks, which GC then removes again.
    pub(super) fn rescue(&self, retired: &Pack) -> Result<(), BlockError> {
        let dead: HashMap<u32, u64> = retired.read_dead(0)?.0.into_iter().collect();
        let mut scan = Scan::new(retired, PACK_HEADER_BYTES, retired.len()?);
        while let Some(Ok(found)) = scan.next() {
            let Found::Record { offset, record, whole: true } = found else {
                continue;
            };
            let Ok(key) = Key::of(&record.cid) else { continue };
            let is_dead = dead.get(&(offset as u32)) == Some(&key.prefix());
            if is_dead || self.index.lookup(&key)?.is_some_and(|loc| self.is_there(&loc)) {
                continue;
            }
            tracing::warn!(cid = %record.cid, "the newer copy of a block was lost; restoring it from the older copy");
            let now = self.options.clock.now_micros().max(0) as u64 / 1_000_000;
            self.append(Size::Large, &[(key, scan.data(&record))], now)?;
        }
        Ok(())
    }

    /// Durably copies the live records at or after offset `from` into other packs, keeping their timestamps.
    /// Returns the bytes copied, or `None` if a live record is unreadable and the range must be kept.
    pub(super) fn copy_live(&self, pack: &Pack, from: u64) -> Result<Option<u64>, BlockError> {
        let (mut copied, mut damaged) = (0, false);
        let dead: HashMap<u32, u64> = pack.read_dead(0)?.0.into_iter().collect();
        let mut scan = Scan::new(pack, from, pack.len()?);
        while let Some(found) = scan.next() {
            let Found::Record { offset, record, whole } = found? else {
                damaged = true;
                continue;
            };
            let Ok(key) = Key::of(&record.cid) else { continue };
            // A dead record may have been wiped.
            damaged |= !whole && dead.get(&(offset as u32)) != Some(&key.prefix());
            let _claim = self.key_locks.lock(&key);
            let lives = |loc: &Loc| (loc.pack, u64::from(loc.offset)) == (pack.number(), offset);
            let Some(loc) = self.index.lookup(&key)?.filter(lives) else {
                continue;
            };
            // A copy of wrong bytes with a valid checksum would count as intact again. Shards have no hash of their own.
            let is_wrong = loc.bad && !key.is_shard() && !cids::verify(&record.cid, scan.data(&record));
            if !whole || is_wrong {
                tracing::error!(cid = %record.cid, pack = pack.number(), offset, "keeping a pack that contains a damaged block");
                return Ok(None);
            }
            let (bytes, seconds) = (scan.data(&record), loc.seconds);
            let incoming = Incoming { key, bytes, data_crc: record.data_crc, seconds, old: Some(loc) };
            self.append_claimed(Size::Large, &[incoming])?;
            copied += record.bytes();
        }
        self.sync()?;
        self.inspect(pack, false);
        if damaged || pack.is_corrupt() {
            // The scan misses a record whose header is damaged or unreadable, but the index may know of it.
            self.flush()?;
            let mut left = false;
            self.index.walk(None, &mut |_, loc| {
                left = loc.pack == pack.number() && u64::from(loc.offset) >= from;
                !left
            })?;
            if left {
                tracing::error!(pack = pack.number(), "keeping a pack that contains a damaged block");
                return Ok(None);
            }
        }
        Ok(Some(copied))
    }
}

#[cfg(test)]
mod tests;
