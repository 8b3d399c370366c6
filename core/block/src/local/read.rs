//! Reading one block: one look into the index, one read, one checksum.

use super::Inner;
use crate::BlockError;
use crate::backend::BlockInfo;
use crate::index::Loc;
use crate::key::Key;
use crate::pack::file::data_of;
use crate::pack::record::{RECORD_HEADER_BYTES, RecordError};
use bytes::Bytes;

/// Data from this size on is read into buffers that are used again.
const POOLED_FROM: u32 = 64 * 1024;

impl Inner {
    /// Whether a block can be expected to be readable: not known to be damaged, its pack open and long enough.
    /// The data itself is not looked at.
    pub(super) fn is_there(&self, loc: &Loc) -> bool {
        self.info(loc).is_some()
    }

    pub(super) fn info(&self, loc: &Loc) -> Option<BlockInfo> {
        let pack = self.pack(loc.pack).filter(|_| !loc.bad)?;
        let condition = pack.condition();
        let readable = !condition.overwritten && pack.len().is_ok_and(|len| loc.end() <= len);
        readable.then_some(BlockInfo { size: loc.len.into(), at_risk: condition.unlinked })
    }

    pub(super) fn read(&self, key: &Key) -> Result<Bytes, BlockError> {
        let not_found = || BlockError::NotFound(key.cid());
        let loc = self.index.locate(key)?.ok_or_else(not_found)?;
        match self.read_at(key, loc) {
            Err(BlockError::Damaged { .. } | BlockError::Io { .. }) => {}
            done => return done,
        }
        // The location may be stale, because the block was moved or stored again.
        let now = self.index.lookup(key)?.ok_or_else(not_found)?;
        let again = self.read_at(key, now);
        // A sector that cannot be read is as good as damaged: the next put, or a copy from elsewhere, takes its place.
        let lost = matches!(again, Err(BlockError::Damaged { .. } | BlockError::Io { .. }));
        if lost && !now.bad && self.pack(now.pack).is_some() {
            tracing::error!(cid = %key.cid(), pack = now.pack, offset = now.offset, "a stored block is damaged or cannot be read");
            self.mark_bad(key, now);
        }
        again
    }

    pub(super) fn read_at(&self, key: &Key, loc: Loc) -> Result<Bytes, BlockError> {
        let damaged = |why| BlockError::Damaged {
            cid: Box::new(key.cid()),
            pack: loc.pack,
            offset: loc.offset.into(),
            why,
        };
        if loc.bad {
            return Err(damaged("checksum mismatch"));
        }
        let pack = self.pack(loc.pack).ok_or_else(|| damaged("the pack is missing or not readable"))?;
        let pooled = loc.len >= POOLED_FROM;
        let (mut large, mut small) = (pooled.then(|| self.buffers.take()), Vec::new());
        let buffer = large.as_deref_mut().unwrap_or(&mut small);
        match pack.read_record(buffer, loc.offset.into(), loc.len)? {
            Ok(record) if Key::of(&record.cid).is_ok_and(|found| found == *key) => Ok(match large {
                Some(buffer) => buffer.share().slice(RECORD_HEADER_BYTES..),
                None => data_of(small),
            }),
            Ok(_) => Err(damaged("the record belongs to a different block")),
            Err(RecordError::Data) => Err(damaged("data checksum mismatch")),
            Err(RecordError::Short) => Err(damaged("unexpected end of pack")),
            Err(RecordError::Header) => Err(damaged("the record's header is damaged")),
            Err(RecordError::TooNew) => Err(damaged("the record has a newer format")),
        }
    }
}
