//! Returns the unused pages of the view database to the file system.
//!
//! The rows are copied to a new file while the node keeps serving. Only a disk without space for that copy is compacted
//! in place, because that interrupts reads.

use super::rebuild::{self, Replacement};
use super::{Core, transfer};
use crate::error::ViewError;
use crate::shared::Shared;
use crate::{Views, database};
use redb::CompactionError;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use stead_block::CheckedFile;

/// A file is compacted if it exceeds twice its used pages by this much.
const MIN_UNUSED_BYTES: u64 = 8 << 20;
/// The free space that a copy must leave, so that deletes keep working.
const SPARE_BYTES: u64 = 16 << 20;
/// The longest wait for open snapshots before a compaction in place.
const READER_POLLS: u32 = 100;
const READER_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The disk space of the view database around a compaction.
#[derive(Clone, Copy, Debug)]
pub struct Compacted {
    /// Before it.
    pub before_bytes: u64,
    /// After it.
    pub after_bytes: u64,
}

/// The file is sparse, so its length would overstate this.
fn disk_bytes(path: &Path) -> Result<u64, ViewError> {
    Ok(path.metadata().map_err(ViewError::io("measure", path))?.blocks() * 512)
}

/// Compacts the view database if most of it is unused. With `erase`, it is also copied if little is, because unused pages
/// still hold the names of removed rows. Blocking.
pub fn compact(views: &Views, erase: bool) -> Result<Option<Compacted>, ViewError> {
    // A rebuild writes a new file anyway.
    let Some(_rebuild) = views.shared.rebuild.try_lock() else {
        return Ok(None);
    };
    let (snapshot, replacement) = Replacement::start(&views.shared)?;
    let path = replacement.paths.database.clone();
    let before_bytes = disk_bytes(&path)?;
    if before_bytes < MIN_UNUSED_BYTES && !erase {
        return Ok(None);
    }
    let used_bytes = snapshot.used_bytes()?;
    // Sorted inserts can leave pages half empty.
    let can_copy = replacement.options.space.has(2 * used_bytes + SPARE_BYTES);
    if before_bytes < 2 * used_bytes + MIN_UNUSED_BYTES && !(erase && can_copy) {
        return Ok(None);
    }
    if can_copy {
        copy(&views.shared, snapshot, &replacement)?;
    } else {
        drop(snapshot);
        if !replacement.core.lock().compact_in_place()? {
            return Ok(None);
        }
    }
    Ok(Some(Compacted { before_bytes, after_bytes: disk_bytes(&path)? }))
}

fn copy(
    shared: &Shared,
    snapshot: crate::tables::Snapshot,
    replacement: &Replacement,
) -> Result<(), ViewError> {
    let paths = &replacement.paths;
    let copied = rebuild::begin(paths, replacement.options.cache_bytes).and_then(|database| {
        transfer::copy_rows(snapshot, &database)?;
        replacement.finish(shared, database)
    });
    if copied.is_err()
        && let Err(error) = CheckedFile::remove(&paths.fresh)
    {
        tracing::warn!(%error, "cannot remove an incomplete copy of the views");
    }
    copied
}

impl Core {
    /// Returns false if a snapshot stayed open. Meanwhile, reads fail as they do during a rebuild.
    pub(super) fn compact_in_place(&mut self) -> Result<bool, ViewError> {
        // Compaction makes the views durable, so the lines and blocks must be durable first.
        self.checkpoint()?;
        let mut shared = self.shared.database()?;
        self.shared.close();
        for _ in 0..READER_POLLS {
            if Arc::strong_count(&shared) == 1 {
                break;
            }
            std::thread::sleep(READER_POLL_INTERVAL);
        }
        let result = match Arc::get_mut(&mut shared).map(redb::Database::compact) {
            None | Some(Err(CompactionError::TransactionInProgress)) => Ok(false),
            // This commit stores the allocator's state, without which a start after a crash reads the whole file.
            Some(Ok(_)) => database::commit_durably(&shared, &self.progress()).map(|()| true),
            Some(Err(error)) => Err(ViewError::from(redb::Error::from(error))),
        };
        self.shared.resume(shared);
        if let Err(error) = &result {
            self.shared.remember(error);
        }
        result
    }
}
