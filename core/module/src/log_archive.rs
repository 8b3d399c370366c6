//! Module declarations for log archiving, and the reader of archived segments.

use crate::api::ApiError;
use crate::state::StateError;
use crate::{BackupSource, BackupSources, Registry, codes};
use std::collections::BTreeMap;
use std::io;
use stead_block::BlockStore;
use stead_event::body::LogSealed;
use stead_event::{ChainHead, Position, Tenant, TextMap};
use stead_log::archive::{Destination, read_indexed, read_sealed};
use stead_objects::ReadContext;
use stead_view::Views;
use stead_view::{LogParts, log_parts};

pub use stead_log::Line;
pub use stead_log::archive::{archived, line, read_kept};
pub use stead_view::PendingReader;

const BATCH_LINES: usize = 1024;

/// The event kinds whose lines leave the nodes with their segment. All others stay in the state checkpoint.
///
/// The module's tables can then no longer be rebuilt from its events. A new schema version must migrate the rows of
/// checkpoints, or it cannot start on an archived log.
pub struct RoutineKinds(pub &'static [&'static str]);

/// Like [`RoutineKinds`], but only for the events that the module writes by itself, with a default `Via`.
pub struct UnattendedKinds(pub &'static [&'static str]);

/// Lists the module's durable readers of a tenant's log. Their unread lines stay, and [`read_kept`] returns them.
pub struct LogReaders(pub fn(&Registry, &Views, &Tenant) -> Result<Vec<PendingReader>, StateError>);

/// Returns the position of a line that must stay as long as an object with this metadata does.
pub struct ObjectOrigin(pub fn(&TextMap) -> Option<Position>);

/// Returns the storage class of the external store with a name.
pub struct StoreClass(pub fn(&Views, &str) -> Result<Option<String>, StateError>);

/// The event kinds of which a state checkpoint may omit lines, each after its module.
pub fn omitted_kinds(registry: &Registry) -> impl Iterator<Item = (&'static str, &'static str)> {
    let routine = registry.declared::<RoutineKinds>().map(|(module, kinds)| (module, kinds.0));
    let unattended = registry.declared::<UnattendedKinds>().map(|(module, kinds)| (module, kinds.0));
    routine.chain(unattended).flat_map(|(module, kinds)| kinds.iter().map(move |kind| (module, *kind)))
}

/// The backups in a target, newest kit first. This does not contact the target.
pub fn find_target(registry: &Registry, target: &str) -> Result<Vec<BackupSource>, ApiError> {
    let Some(sources) = registry.of_main().service::<BackupSources>() else {
        return Err(ApiError::invalid(format!("only a running node can read backup target {target:.80}")));
    };
    let mut sources = sources.0();
    sources.retain(|source| source.target == target);
    if sources.is_empty() {
        let message = format!("backup target {target:.80} does not exist, or has no snapshot");
        return Err(ApiError::invalid(message).next("run `stead backup target list`"));
    }
    Ok(sources)
}

/// The blocks of a backup target, newest kit first.
pub async fn open_target(registry: &Registry, target: &str) -> Result<Vec<BlockStore>, ApiError> {
    let mut stores = Vec::new();
    for source in find_target(registry, target)? {
        stores.push(source.open.await?);
    }
    Ok(stores)
}

/// Reads a sealed segment from the first store that has it, and checks it. Blocking.
pub fn read_segment(
    stores: &[BlockStore],
    segment: &LogSealed,
    previous: Option<ChainHead>,
    each: impl FnMut(Line) -> io::Result<()>,
) -> io::Result<()> {
    let store = stores.iter().find(|store| store.contains(&segment.cid)).or(stores.first());
    let store = store.ok_or(io::ErrorKind::NotFound)?;
    read_sealed(segment, store.file_blocks(segment.cid, segment.size), previous, each)
}

/// The archived part of one log.
pub struct Archive {
    parts: LogParts,
    /// The last position before the local log.
    end: Position,
    stores: BTreeMap<String, Vec<BlockStore>>,
}

impl Archive {
    /// Connects to the places of the log's archived segments.
    pub async fn open(registry: &Registry, context: &ReadContext, tenant: &Tenant) -> Result<Self, ApiError> {
        let parts = log_parts(&context.views, tenant)?;
        let moved = parts.chain().take_while(|(_, destination)| destination.is_some());
        let end = moved.last().map_or(parts.dropped, |(segment, _)| segment.last);
        let mut stores = BTreeMap::new();
        for destination in parts.chain().filter_map(|(_, destination)| destination.as_ref()) {
            if stores.contains_key(&destination.to_string()) {
                continue;
            }
            let opened = match destination {
                Destination::Backup(target) => open_target(registry, target).await?,
                _ => vec![context.store.clone()],
            };
            stores.insert(destination.to_string(), opened);
        }
        Ok(Self { parts, end, stores })
    }

    /// The positions that it holds. Earlier ones were dropped, and later ones are local.
    pub fn positions(&self) -> std::ops::RangeInclusive<Position> {
        self.parts.dropped + 1..=self.end
    }

    /// Passes on every line in order, checking the hash chain. Returns the last one's position and CID. Blocking.
    pub fn read(&self, mut each: impl FnMut(Line) -> io::Result<()>) -> io::Result<Option<ChainHead>> {
        let mut head: Option<ChainHead> = None;
        for (segment, destination) in self.parts.chain().take_while(|(segment, _)| segment.last <= self.end) {
            let place = destination.as_ref().map(ToString::to_string).unwrap_or_default();
            let stores = self.stores.get(&place).map_or(&[][..], Vec::as_slice);
            let after = head.map_or(self.parts.dropped, |head| head.seq);
            let previous = head.filter(|head| head.seq + 1 == segment.first);
            let read = read_segment(stores, segment, previous, |line| match line.seq > after {
                true => each(line),
                false => Ok(()),
            });
            read.map_err(|error| {
                let LogSealed { tenant, first, last, .. } = segment;
                io::Error::other(format!(
                    "cannot read positions {first} to {last} of {tenant} from {place}: {error}"
                ))
            })?;
            head = Some(ChainHead { seq: segment.last, cid: Some(segment.head) });
        }
        Ok(head)
    }
}

/// The lines that a [`scan`] must see.
#[derive(Clone, Copy)]
pub enum Depth<'a> {
    /// Those that are not routine. This is the fastest.
    Indexed,
    /// All that the node has.
    Local,
    /// Also those in the archive.
    Archived(&'a Archive),
}

/// Passes on a log's lines in order, from a position to the present head. Blocking.
pub fn scan(
    context: &ReadContext,
    tenant: &Tenant,
    from: Position,
    depth: Depth<'_>,
    mut each: impl FnMut(&Line) -> Result<(), ApiError>,
) -> Result<(), ApiError> {
    let head = context.tail.head(tenant).seq;
    let read = if matches!(depth, Depth::Indexed) { read_indexed } else { read_kept };
    let local = |mut next: Position, last: Position, each: &mut dyn FnMut(&Line) -> Result<(), ApiError>| {
        while next <= last {
            let lines = read(&context.tail, tenant, next, BATCH_LINES).map_err(ApiError::log_damaged)?;
            let missing = || ApiError::log_damaged(format!("the log of {tenant} has no position {next}"));
            let end = lines.last().ok_or_else(missing)?.seq;
            lines.iter().take_while(|line| line.seq <= last).try_for_each(&mut *each)?;
            next = end + 1;
        }
        Ok::<_, ApiError>(())
    };
    let Depth::Archived(archive) = depth else {
        return local(from, head, &mut each);
    };
    local(from, archive.parts.dropped, &mut each)?;
    let read = archive.read(|line| match line.seq >= from {
        true => each(&line).map_err(|error| io::Error::other(error.body.detail)),
        false => Ok(()),
    });
    read.map_err(unreadable)?;
    local(from.max(archive.end + 1), head, &mut each)
}

/// The first position of a log's local segments, unless that is 1.
pub fn local_start(context: &ReadContext, tenant: &Tenant) -> Option<Position> {
    Some(archived(&context.tail, tenant) + 1).filter(|start| *start > 1)
}

/// The error of a request that could not read the archive.
pub fn unreadable(error: io::Error) -> ApiError {
    let status = crate::api::StatusCode::INTERNAL_SERVER_ERROR;
    ApiError::new(status, codes::LOG_DAMAGED, error.to_string())
        .next("run `stead log archive` to see where the segments are, and check that store or backup target")
}
