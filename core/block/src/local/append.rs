//! Appends blocks to packs, and deletes them.

use super::Inner;
use crate::BlockError;
use crate::index::Loc;
use crate::key::Key;
use crate::pack::Pack;
use crate::pack::record::{RECORD_HEADER_BYTES, Record};
use parking_lot::{Mutex, MutexGuard};
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use stead_event::Cid;

/// The class of a write, which selects its lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Size {
    /// Blocks that travel through the log.
    Small,
    /// Blocks of large objects, and those that GC moves.
    Large,
}

const KEY_LOCKS: usize = 64;
/// The limits of one write call.
const WRITE_BLOCKS: usize = 256;
const WRITE_BYTES: usize = 1024 * 1024;

/// The active pack of a lane, and its end.
#[derive(Default)]
pub(crate) struct Lane {
    pub active: Option<(Arc<Pack>, u64)>,
    /// The offset up to which writeback of the active pack was started.
    begun: u64,
}

/// Sharded locks that serialize changes to a key's location.
pub(crate) struct KeyLocks([Mutex<()>; KEY_LOCKS]);

impl Default for KeyLocks {
    fn default() -> Self {
        Self([const { Mutex::new(()) }; KEY_LOCKS])
    }
}

impl KeyLocks {
    pub fn lock(&self, key: &Key) -> MutexGuard<'_, ()> {
        self.0[key.bucket(KEY_LOCKS)].lock()
    }

    /// Locks the key, unless that would block.
    pub fn try_lock(&self, key: &Key) -> Option<MutexGuard<'_, ()>> {
        self.0[key.bucket(KEY_LOCKS)].try_lock()
    }

    /// Waits for an ordinary write, but not for a stalled disk.
    pub fn lock_briefly(&self, key: &Key) -> Option<MutexGuard<'_, ()>> {
        self.0[key.bucket(KEY_LOCKS)].try_lock_for(std::time::Duration::from_secs(1))
    }

    /// Returns once every lock that is held now has been released.
    pub fn wait_for_holders(&self) {
        self.0.iter().for_each(|shard| drop(shard.lock()));
    }

    /// Locks all `keys` in a fixed order, to avoid deadlocks.
    fn lock_all<'a>(&self, keys: impl Iterator<Item = &'a Key>) -> Vec<MutexGuard<'_, ()>> {
        let mut wanted = [false; KEY_LOCKS];
        keys.for_each(|key| wanted[key.bucket(KEY_LOCKS)] = true);
        wanted.iter().zip(&self.0).filter(|(wanted, _)| **wanted).map(|(_, shard)| shard.lock()).collect()
    }
}

/// A block to append.
pub(super) struct Incoming<'a> {
    pub key: Key,
    pub bytes: &'a [u8],
    pub data_crc: u32,
    pub seconds: u32,
    /// Its current location, if it is stored.
    pub old: Option<Loc>,
}

impl Inner {
    /// Appends the blocks that are not stored yet, and renews the timestamps of the others.
    pub(super) fn append(
        &self,
        size: Size,
        blocks: &[(Key, impl AsRef<[u8]>)],
        stored_at: u64,
    ) -> Result<(), BlockError> {
        if self.options.read_only {
            let why = std::io::ErrorKind::ReadOnlyFilesystem.into();
            return Err(BlockError::io("storing blocks in a read-only directory", why));
        }
        self.syncer.check()?;
        let seconds = u32::try_from(stored_at).unwrap_or(u32::MAX);
        let mut seen = HashSet::new();
        let mut incoming = Vec::new();
        for (key, bytes) in blocks {
            let (key, bytes) = (*key, bytes.as_ref());
            if seen.insert(key) {
                let data_crc = crc_fast::crc32_iscsi(bytes);
                incoming.push(Incoming { key, bytes, data_crc, seconds, old: None });
            }
        }
        // Verify the stored copy, so that undetected corruption cannot replace a good write. Small blocks are exempt,
        // because the log's thread would wait for the disk.
        if size == Size::Large {
            seen.iter().for_each(|key| drop(self.read(key)));
        }
        let _claims = self.key_locks.lock_all(seen.iter());
        let mut inspected = Vec::new();
        incoming.retain_mut(|block| match self.index.lookup(&block.key) {
            Ok(Some(loc)) if self.is_there(&loc) && !self.is_lost_at_restart(&loc, &mut inspected) => {
                // The block is about to be referenced, so it needs a new grace period.
                if loc.seconds < seconds {
                    let renewed = Loc { seconds, ..loc };
                    self.index.set(block.key, Some(loc), Some(renewed));
                }
                false
            }
            Ok(old) => {
                block.old = old;
                true
            }
            // The index cannot tell: a second copy does no harm.
            Err(_) => true,
        });
        self.append_claimed(size, &incoming)
    }

    /// Appends blocks whose key locks the caller holds.
    pub(super) fn append_claimed(&self, size: Size, blocks: &[Incoming<'_>]) -> Result<(), BlockError> {
        let mut rest = blocks;
        while !rest.is_empty() {
            let mut bytes = 0;
            let mut count = 0;
            for block in rest.iter().take(WRITE_BLOCKS) {
                if count > 0 && bytes + block.bytes.len() > WRITE_BYTES {
                    break;
                }
                bytes += RECORD_HEADER_BYTES + block.bytes.len();
                count += 1;
            }
            let (now, later) = rest.split_at(count);
            self.write_batch(size, now, bytes as u64)?;
            rest = later;
        }
        Ok(())
    }

    fn write_batch(&self, size: Size, blocks: &[Incoming<'_>], bytes: u64) -> Result<(), BlockError> {
        let lane = &mut *self.lanes[size as usize].lock();
        if lane.active.as_ref().is_none_or(|(pack, end)| !self.can_append(pack, end + bytes)) {
            lane.active = None;
            lane.active = Some(self.next_pack(bytes)?);
            lane.begun = lane.active.as_ref().map_or(0, |(_, end)| *end);
        }
        let (pack, end) = lane.active.as_mut().expect("it was set just now");
        let mut headers = Vec::with_capacity(blocks.len());
        let mut locs = Vec::with_capacity(blocks.len());
        let (mut offset, synced) = (*end, pack.synced());
        for block in blocks {
            let cid = block.key.cid();
            let len = block.bytes.len() as u32;
            let record = Record { cid, len, seconds: block.seconds, data_crc: block.data_crc, synced };
            headers.push(record.encode(&pack.header, offset).ok_or(BlockError::Unsupported(cid))?);
            let place = u32::try_from(offset).expect("a pack is at most 2 GiB");
            locs.push(Loc { pack: pack.number(), offset: place, len, seconds: block.seconds, bad: false });
            offset += record.bytes();
        }
        let parts: Vec<&[u8]> =
            headers.iter().zip(blocks).flat_map(|(h, b)| [h.as_slice(), b.bytes]).collect();
        pack.write(*end, &parts)?;
        *end = offset;
        for (block, loc) in blocks.iter().zip(locs) {
            self.index.set(block.key, block.old, Some(loc));
        }
        self.unindexed.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }

    /// Starts writeback of the lane for large blocks.
    pub(super) fn begin_writeback(&self) {
        let mut lane = self.lanes[Size::Large as usize].lock();
        let Some((pack, end)) = lane.active.clone() else { return };
        let from = std::mem::replace(&mut lane.begun, end);
        drop(lane);

        pack.begin_writeback(from, end.saturating_sub(from));
    }

    /// Durably deletes a block. Returns whether it existed.
    pub(super) fn delete(&self, key: &Key) -> Result<bool, BlockError> {
        let _claim = self.key_locks.lock(key);
        let Some(loc) = self.index.lookup(key)? else {
            return Ok(false);
        };
        // A dead entry may only name a record that is durable itself.
        self.sync()?;
        self.index.set(*key, Some(loc), None);
        if let Some(pack) = self.pack(loc.pack).filter(|_| !self.options.read_only) {
            pack.mark_dead(&[(loc.offset, key.cid())])?;
        }
        self.sync()?;
        Ok(true)
    }

    /// Marks records as dead on disk. Does nothing if the pack is gone.
    pub(super) fn mark_dead(&self, pack: u32, records: &[(u32, Cid)]) -> Result<(), BlockError> {
        if self.options.read_only {
            return Ok(());
        }
        match self.pack(pack).map_or(Ok(()), |pack| pack.mark_dead(records)) {
            // GC and startup must work on a full disk. At worst, a crash or an index rebuild brings garbage back.
            Err(BlockError::Full) => {
                tracing::warn!(pack, "no space to extend the pack's dead list");
                Ok(())
            }
            marked => marked,
        }
    }

    /// Marks a block as unreadable, so that the next put replaces it.
    pub(super) fn mark_bad(&self, key: &Key, seen: Loc) {
        let _claim = self.key_locks.lock(key);
        if let Ok(Some(loc)) = self.index.lookup(key)
            && loc == seen
        {
            self.index.set(*key, Some(loc), Some(Loc { bad: true, ..loc }));
        }
    }
}
