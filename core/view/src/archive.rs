//! The latest state checkpoint, and the places of archived segments. Folded from the system log alone.

use crate::error::ViewError;
use crate::names::Reference;
use crate::projection::Projection;
use crate::segments::{StoredSegment, row_key, tenant_prefix};
use crate::tables::{Read, Snapshot, TableId, Tables};
use crate::{Segments, Views, database, names};
use stead_event::body::LogSealed;
use stead_event::{Cid, Event, Position, Tenant};
use stead_log::LogPoint;
use stead_log::archive::{Destination, Moved, Record};

/// The checkpoint's row among the sealed segments, which makes its blocks a root like theirs. No tenant has this prefix.
pub(crate) const CHECKPOINT_ROW: &[u8] = b"\0checkpoint";
/// Starts the rows of `names.retention` that hold a segment's destination. The key of its own row follows.
const ARCHIVED: &[u8] = b"archived/";
/// Starts the rows of `names.retention` that hold the last dropped position of a log.
const DROPPED: &[u8] = b"dropped/";

/// The key prefixes of a tenant's rows in `names.retention`.
pub(crate) fn prefixes(tenant: &Tenant) -> [Vec<u8>; 2] {
    [ARCHIVED, DROPPED].map(|prefix| [prefix, &tenant_prefix(tenant)].concat())
}

fn damaged() -> ViewError {
    ViewError::Damaged("cannot decode a row of the log's archive".into())
}

/// The last dropped position of a log, or 0. `read` must be of the main tenant.
pub(crate) fn dropped(read: &impl Read, tenant: &Tenant) -> Result<Position, ViewError> {
    let decode = |bytes: &[u8]| Ok(Position::from_be_bytes(bytes.try_into().map_err(|_| damaged())?));
    let row = [DROPPED, &tenant_prefix(tenant)].concat();
    Ok(read.get(TableId::Retention, &row, decode)?.unwrap_or(0))
}

/// The destination of the segment with this row key, if it was archived. `read` must be of the main tenant.
pub(crate) fn destination(read: &impl Read, segment: &[u8]) -> Result<Option<Destination>, ViewError> {
    read.get(TableId::Retention, &[ARCHIVED, segment].concat(), |bytes| {
        Destination::try_from(String::from_utf8_lossy(bytes).into_owned()).map_err(|_| damaged())
    })
}

/// Folds [`Record`] events.
pub(crate) struct ArchiveFold;

impl Projection for ArchiveFold {
    const NAME: &'static str = "archive";
    const TABLES: &'static [TableId] = &[];

    fn fold(&mut self, tables: &mut Tables<'_>, log: &Tenant, event: &Event) -> Result<(), ViewError> {
        if log.as_str() != "system" {
            return Ok(());
        }
        let Some(record) = Record::decode(&event.body) else {
            return Ok(());
        };
        if let Some(Moved { through, to }) = &record.moved {
            for (tenant, last) in through {
                if !crate::purge::is_purged(tables, tenant)? {
                    move_segments(tables, tenant, *last, to)?;
                }
            }
        }
        let row = LogSealed {
            cid: record.root,
            first: event.seq,
            head: record.root,
            last: record.position(),
            node: record.node,
            signature: record.signature,
            signed_at: event.at,
            size: record.size,
            tenant: log.clone(),
        };
        tables.set(TableId::Sealed, CHECKPOINT_ROW, &StoredSegment(row))
    }
}

fn move_segments(
    tables: &mut Tables<'_>,
    tenant: &Tenant,
    last: Position,
    to: &Destination,
) -> Result<(), ViewError> {
    for key in tables.keys(TableId::Sealed, &tenant_prefix(tenant), usize::MAX)? {
        let segment = tables.value::<StoredSegment>(TableId::Sealed, &key)?;
        if segment.is_none_or(|segment| segment.0.last > last) {
            continue;
        }
        let row = [ARCHIVED, &key].concat();
        if *to == Destination::Drop {
            tables.remove(TableId::Sealed, &key)?;
            tables.remove(TableId::Retention, &row)?;
        } else if destination(tables, &key)?.is_none() {
            tables.put(TableId::Retention, &row, to.to_string().as_bytes())?;
        }
    }
    if *to == Destination::Drop && last > dropped(tables, tenant)? {
        let row = [DROPPED, &tenant_prefix(tenant)].concat();
        tables.put(TableId::Retention, &row, &last.to_be_bytes())?;
    }
    Ok(())
}

/// The latest checkpoint's file. `first` is the position of its event, and `last` is [`Record::position`].
pub fn last_checkpoint(views: &Views) -> Result<Option<LogSealed>, ViewError> {
    let row =
        Snapshot::latest(&views.shared, None)?.value::<StoredSegment>(TableId::Sealed, CHECKPOINT_ROW)?;
    Ok(row.map(|row| row.0))
}

/// The segments of one log.
pub struct LogParts {
    /// The log.
    pub tenant: Tenant,
    /// Whether its tenant was deleted.
    pub is_closed: bool,
    /// The last dropped position, or 0.
    pub dropped: Position,
    /// The sealed segments after it, in order, each with its destination if it was archived.
    pub sealed: Vec<(LogSealed, Option<Destination>)>,
    /// The end of the open segment.
    pub end: LogPoint,
}

impl LogParts {
    /// The space that the segments take on each node. A sealed segment is stored twice: as a file, and as blocks.
    pub fn local_bytes(&self) -> u64 {
        let local = self.sealed.iter().filter(|(_, destination)| destination.is_none());
        self.end.offset + local.map(|(segment, _)| 2 * segment.size).sum::<u64>()
    }

    /// The sealed segments that cover the log without a gap. Members with different segment sizes also seal others.
    pub fn chain(&self) -> impl Iterator<Item = &(LogSealed, Option<Destination>)> {
        let mut next = self.dropped + 1;
        self.sealed.iter().filter(move |(segment, _)| {
            let continues = (segment.first..=segment.last).contains(&next);
            if continues {
                next = segment.last + 1;
            }
            continues
        })
    }
}

/// Lists the segments of a log.
pub fn log_parts(views: &Views, tenant: &Tenant) -> Result<LogParts, ViewError> {
    let segments = Segments { snapshot: Snapshot::latest(&views.shared, None)? };
    let snapshot = &segments.snapshot;
    let mut sealed = Vec::new();
    for segment in segments.sealed(tenant)? {
        let destination = destination(snapshot, &row_key(tenant, segment.first))?;
        sealed.push((segment, destination));
    }
    Ok(LogParts {
        tenant: tenant.clone(),
        is_closed: names::is_closed(&snapshot.of(tenant))?,
        dropped: dropped(snapshot, tenant)?,
        sealed,
        end: database::point(snapshot, tenant)?,
    })
}

/// The space that a tenant's log takes on each node, including the lines that stand in for its archived segments.
pub fn log_bytes(views: &Views, tenant: &Tenant) -> Result<u64, ViewError> {
    let kept = views.shared.tail.checkpoint().map_or(0, |file| file.kept_bytes(tenant));
    Ok(log_parts(views, tenant)?.local_bytes() + 2 * kept)
}

/// The number by which an external store knows an archived segment. No log reaches it, so no object has it.
pub fn segment_number(root: &Cid) -> Position {
    let digest = root.hash().digest().first_chunk().copied().unwrap_or_default();
    (1 << 62) | (u64::from_be_bytes(digest) >> 2)
}

/// The number by which an external store knows the data of a reference, if that can be in one.
pub fn number_in_store(reference: &Reference) -> Option<Position> {
    reference.position.or(reference.is_in_store.then(|| segment_number(&reference.root)))
}

/// The label and root of each segment that only a backup target holds. The list of references omits these.
pub fn segments_in_backups(views: &Views) -> Result<Vec<(String, Cid)>, ViewError> {
    let mut roots = Vec::new();
    for tenant in views.tenants() {
        for (segment, destination) in log_parts(views, &tenant)?.sealed {
            if let Some(Destination::Backup(_)) = destination {
                roots.push((format!("/{tenant}/{}-{} (segment)", segment.first, segment.last), segment.cid));
            }
        }
    }
    Ok(roots)
}
