//! Items that other Stead crates share. They are not part of the stable API.

use crate::database;
use crate::error::ViewError;
use crate::names::{self, Reference};
use crate::tables::Snapshot;
use crate::{Views, purge};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use stead_event::{Cid, Position, Tenant};
use stead_log::archive;
use stead_log::purge::Purge;

pub use crate::archive::{LogParts, last_checkpoint, log_parts};
pub use crate::engine::checkpoint::{
    ArchiveReader, LineRules, PendingReader, check_replay, create_checkpoint, install_checkpoint,
    is_sufficient,
};
pub use crate::engine::compact::{Compacted, compact};
pub use crate::engine::purge::{purged_events, remove_purged_logs};

/// The number of events in the purged logs. The engine's thread updates it while it applies entries.
pub type PurgedEvents = Arc<AtomicU64>;

/// The events to append for the deleted tenants that still have a log or rows on this node.
pub fn pending_purges(views: &Views) -> Result<Vec<Purge>, ViewError> {
    let snapshot = Snapshot::latest(&views.shared, None)?;
    let mut pending = Vec::new();
    for (tenant, point) in database::points(&snapshot)? {
        if names::is_closed(&snapshot.of(&tenant))? {
            let position = point.head.seq;
            pending.push(Purge { tenant, position });
        }
    }
    for (tenant, position) in purge::list(&snapshot)? {
        if purge::has_rows(&snapshot, &tenant)? {
            pending.push(Purge { tenant, position });
        }
    }
    Ok(pending)
}

/// Whether a tenant's log was removed.
pub fn is_purged(views: &Views, tenant: &Tenant) -> Result<bool, ViewError> {
    purge::is_purged(&Snapshot::latest(&views.shared, None)?, tenant)
}

/// The space that a tenant's log takes on each node, including the lines that stand in for its archived segments.
pub fn log_bytes(views: &Views, tenant: &Tenant) -> Result<u64, ViewError> {
    let kept = archive::checkpoint(&views.shared.tail).map_or(0, |file| file.kept_bytes(tenant));
    Ok(log_parts(views, tenant)?.local_bytes() + 2 * kept)
}

/// The number by which an external store knows an archived segment. No log reaches it, so no object has it.
pub fn segment_number(root: &Cid) -> Position {
    let digest = root.hash().digest().first_chunk().copied().unwrap_or_default();
    (1 << 62) | (u64::from_be_bytes(digest) >> 2)
}

/// The number by which an external store knows the data of a reference, if that can be in one.
pub fn number_in_store(reference: &Reference) -> Option<Position> {
    reference
        .position
        .or(reference.is_in_store.then(|| segment_number(&reference.root)))
}

/// The label and root of each segment that only a backup target holds. The list of references omits these.
pub fn segments_in_backups(views: &Views) -> Result<Vec<(String, Cid)>, ViewError> {
    let mut roots = Vec::new();
    for tenant in views.tenants() {
        for (segment, destination) in log_parts(views, &tenant)?.sealed {
            if let Some(archive::Destination::Backup(_)) = destination {
                roots.push((
                    format!("/{tenant}/{}-{} (segment)", segment.first, segment.last),
                    segment.cid,
                ));
            }
        }
    }
    Ok(roots)
}

/// The number of rows in all tables.
pub fn row_count(views: &Views) -> Result<u64, ViewError> {
    Snapshot::latest(&views.shared, None)?.row_count()
}

/// The version of a module's tables.
pub fn schema_version(schema: &crate::modules::Schema) -> u32 {
    schema.version
}
