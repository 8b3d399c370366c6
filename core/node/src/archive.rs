//! Makes state checkpoints, and archives the segments behind them.
//!
//! One node writes the checkpoint, replicates its blocks and appends its event. Each node then [installs](install) it,
//! and only then deletes segments. A crash before the event leaves garbage; after it, the next round continues.

mod schedule;
mod select;
mod verify;

pub(crate) use schedule::{check, maintain};
pub(crate) use verify::{Extra, signed_line, verify};

use crate::state::NodeState;
use crate::{collect, root, seal};
use select::{Limits, Selection};
use std::collections::BTreeMap;
use std::io;
use stead_client::wire::{ArchivedLog, ArchivedRange, LogArchive, LogArchived, StateCheckpoint};
use stead_event::{Position, Tenant};
use stead_log::LogError;
use stead_log::archive::{self, CHECKPOINTED, Destination, Moved, Record};
use stead_module::api::{ApiError, Progress, StatusCode, wire};
use stead_module::codes;
use stead_module::log_archive::{
    Archive, Line, LogReaders, ObjectOrigin, RoutineKinds, StoreClass, UnattendedKinds,
};
use stead_objects::ObjectError;
use stead_runtime::blocking;
use stead_view::ViewError;
use stead_view::{
    LineRules, LogParts, create_checkpoint, install_checkpoint, last_checkpoint, log_parts, segment_number,
};
use tokio::task::block_in_place;

/// The checkpoint's file in `state`, until it is stored as blocks.
const TEMPORARY_FILE: &str = "checkpoint.tmp";

/// The segments to archive, and their destination.
#[derive(Clone)]
pub(crate) struct Policy {
    to: Destination,
    limits: Limits,
}

impl Policy {
    pub fn new(to: String, age_secs: Option<u64>, keep_bytes: Option<u64>) -> Result<Self, ApiError> {
        if age_secs.is_none() && keep_bytes.is_none() {
            return Err(ApiError::invalid("archiving needs a limit of age or size"));
        }
        Ok(Self { to: to.try_into().map_err(ApiError::invalid)?, limits: Limits { age_secs, keep_bytes } })
    }
}

/// The work of one [`run`].
#[derive(Clone)]
pub(crate) enum Job {
    Checkpoint,
    /// A checkpoint that does not need the previous one.
    Salvage,
    Archive(Policy),
}

fn refused(reason: impl ToString) -> ApiError {
    let message = format!("cannot make a state checkpoint: {}", reason.to_string());
    ApiError::new(StatusCode::CONFLICT, codes::CLUSTER, message)
        .next("nothing was archived; try again when that has changed")
}

/// The logs that can be archived.
fn tenant_logs(node: &NodeState) -> Result<Vec<LogParts>, ViewError> {
    let mut logs = Vec::new();
    for tenant in node.read.views.tenants() {
        let parts = log_parts(&node.read.views, &tenant)?;
        if tenant != Tenant::system() && !parts.is_closed {
            logs.push(parts);
        }
    }
    Ok(logs)
}

pub(crate) fn status(node: &NodeState) -> Result<LogArchive, ApiError> {
    let checkpoint = last_checkpoint(&node.read.views)?.map(|file| StateCheckpoint {
        position: file.first,
        at: file.signed_at.to_string(),
        node: file.node.to_string(),
        root: file.cid.to_string(),
        bytes: file.size,
    });
    let describe = |parts: &LogParts| {
        let dropped = (parts.dropped > 0).then_some((parts.dropped, &Destination::Drop));
        let moved = parts.chain().filter_map(|(segment, to)| Some((segment.last, to.as_ref()?)));
        let mut archived: Vec<ArchivedRange> = Vec::new();
        for (last, to) in dropped.into_iter().chain(moved) {
            let first = archived.last().map_or(1, |range| range.last + 1);
            match archived.last_mut() {
                Some(range) if range.to == to.to_string() => range.last = last,
                _ => archived.push(ArchivedRange { first, last, to: to.to_string() }),
            }
        }
        ArchivedLog {
            tenant: parts.tenant.to_string(),
            position: parts.end.head.seq,
            local_start: archive::archived(&node.read.tail, &parts.tenant) + 1,
            local_bytes: parts.local_bytes(),
            archived,
        }
    };
    let logs = tenant_logs(node)?.iter().map(describe).collect();
    Ok(LogArchive { checkpoint, logs })
}

/// Makes a checkpoint. For [`Job::Archive`], it does so only if a segment exceeds the limits.
pub(crate) async fn run(
    node: &NodeState,
    job: Job,
    dry_run: bool,
    progress: Progress,
) -> Result<LogArchived, ApiError> {
    let running = node.running()?;
    let _exclusive = node.log_upkeep.lock().await;
    running.write.caught_up().await?;
    require_ready_members(node).await?;
    let previous = block_in_place(|| last_record(node))?;
    let is_damaged = || node.read.tail.checkpoint().is_some_and(|file| file.verify().is_err());
    let installed = if block_in_place(is_damaged) { reinstall(node).await } else { install(node).await };
    match installed {
        Ok(true) => {}
        Ok(false) => return Err(refused("the views are being rebuilt")),
        // An older checkpoint or the whole log will do. Otherwise, the replay fails.
        Err(error) => {
            tracing::warn!(error = error.body.detail, "replacing a state checkpoint that is unusable")
        }
    }
    let mut selection = Selection::default();
    if let Job::Archive(policy) = &job {
        if let Destination::Store(name) = &policy.to {
            store_class(node, name)?;
        }
        if !dry_run {
            select::rotate(node, policy.limits).await?;
            let sealed = seal::seal_all(&node.data, &running.write, &running.key).await;
            sealed.map_err(|error| refused(format_args!("cannot seal a segment: {error}")))?;
        }
        selection = select::segments(node, policy, dry_run).await?;
    }
    if !dry_run {
        if selection.segments > 0 || !matches!(job, Job::Archive(_)) {
            make_checkpoint(node, job, previous, &selection, progress).await?;
            install(node).await?;
        }
        move_to_stores(node).await?;
    }
    Ok(LogArchived {
        segments: selection.segments,
        bytes: selection.bytes,
        through: selection.heads.iter().map(|(tenant, head)| (tenant.to_string(), head.seq)).collect(),
        waiting: selection.waiting,
        archive: status(node)?,
    })
}

async fn require_ready_members(node: &NodeState) -> Result<(), ApiError> {
    collect::obstacle(node, CHECKPOINTED).await?.map_or(Ok(()), |reason| Err(refused(reason)))
}

fn line_rules(node: &NodeState) -> Result<LineRules, ApiError> {
    let (registry, views) = (&node.registry, &node.read.views);
    let mut rules = LineRules::default();
    for (module, kinds) in registry.declared::<RoutineKinds>() {
        rules.routine.extend(kinds.0.iter().map(|kind| (module, *kind)));
    }
    for (module, kinds) in registry.declared::<UnattendedKinds>() {
        rules.unattended.extend(kinds.0.iter().map(|kind| (module, *kind)));
    }
    rules.origins.extend(registry.declared::<ObjectOrigin>().map(|(_, origin)| origin.0));
    for LogParts { tenant, .. } in tenant_logs(node)? {
        for (_, readers) in registry.declared::<LogReaders>() {
            let readers = readers.0(registry, &views.of(&tenant), &tenant)?;
            rules.readers.extend(readers.into_iter().map(|reader| (tenant.clone(), reader)));
        }
    }
    Ok(rules)
}

/// `previous` is the last checkpoint's event with its position, as of before the selection.
async fn make_checkpoint(
    node: &NodeState,
    job: Job,
    previous: Option<(Position, Record)>,
    selection: &Selection,
    progress: Progress,
) -> Result<(), ApiError> {
    let running = node.running()?;
    // This node may still have segments that the other members have deleted.
    let mut heads = selection.heads.clone();
    for (tenant, span) in previous.iter().flat_map(|(_, record)| &record.logs) {
        let head = heads.entry(tenant.clone()).or_default();
        if head.seq < span.archived.seq {
            *head = span.archived;
        }
    }
    let archives = match job {
        Job::Salvage => Some(Archives::open(node).await?),
        _ => None,
    };
    let (read, rules) = (node.read.clone(), line_rules(node)?);
    let path = node.data.join("state").join(TEMPORARY_FILE);
    let (logs, stored) = blocking(move || {
        let mut notify = |done, total| progress(wire::Progress { done, total });
        let reader = archives.as_ref().map(Archives::reader);
        let logs = create_checkpoint(&read.views, &heads, &rules, reader.as_deref(), &path, &mut notify)
            .map_err(refused);
        let stored = logs.and_then(|logs| Ok((logs, seal::replicate(&read.store, &path).map_err(refused)?)));
        if let Err(error) = stead_runtime::durable::remove_if_present(&read.mirror, &path) {
            tracing::warn!(%error, "cannot remove the temporary file of a checkpoint");
        }
        stored
    })
    .await?;
    // A member may have begun to copy the log during the replay.
    require_ready_members(node).await?;
    let through: BTreeMap<_, _> =
        selection.heads.iter().map(|(tenant, head)| (tenant.clone(), head.seq)).collect();
    let moved = match job {
        Job::Archive(Policy { to, .. }) => Some(Moved { through, to }),
        _ => None,
    };
    let record = Record::sign(&running.key, logs, moved, stored.root, stored.size);
    let body = record.body(previous.map_or(0, |(position, _)| position)).map_err(refused)?;
    match root::append(&running.write, Tenant::system(), Vec::new(), body).await {
        Err(LogError::Rejected(_)) => return Err(refused("another node has just made one")),
        appended => appended.map_err(ObjectError::from)?,
    }
    tracing::info!(bytes = stored.size, segments = selection.segments, "made a state checkpoint");
    Ok(())
}

/// The [position](Record::position) of the checkpoint that this node uses.
fn installed(node: &NodeState) -> Option<u64> {
    node.read.tail.checkpoint().map(|file| file.span(&Tenant::system()).head.seq)
}

/// The archives of all logs.
struct Archives(BTreeMap<Tenant, Archive>);

type BoxedReader<'a> = Box<dyn Fn(&Tenant, &mut dyn FnMut(Line) -> io::Result<()>) -> io::Result<()> + 'a>;

impl Archives {
    async fn open(node: &NodeState) -> Result<Self, ApiError> {
        let mut archives = BTreeMap::new();
        for tenant in node.read.views.tenants() {
            archives.insert(tenant.clone(), Archive::open(&node.registry, &node.read, &tenant).await?);
        }
        Ok(Self(archives))
    }

    fn reader(&self) -> BoxedReader<'_> {
        Box::new(|tenant, each| self.0.get(tenant).map_or(Ok(()), |archive| archive.read(each).map(drop)))
    }
}

/// The latest checkpoint's event, after its position.
fn last_record(node: &NodeState) -> Result<Option<(Position, Record)>, ApiError> {
    let Some(file) = last_checkpoint(&node.read.views)? else {
        return Ok(None);
    };
    let line =
        archive::line(&node.read.tail, &Tenant::system(), file.first).map_err(ApiError::log_damaged)?;
    let record = line.and_then(|line| Record::of_line(&line.bytes));
    let missing =
        || ApiError::log_damaged(format!("position {} of the system log is no checkpoint", file.first));
    Ok(Some((file.first, record.ok_or_else(missing)?)))
}

/// Puts the latest checkpoint in use on this node. Returns false if that has to wait. The caller holds `log_upkeep`.
async fn install(node: &NodeState) -> Result<bool, ApiError> {
    let is_gone = node.read.tail.checkpoint().is_some_and(|file| !file.path().exists());
    if last_checkpoint(&node.read.views)?.map(|file| file.last) == installed(node) && !is_gone {
        return Ok(true);
    }
    reinstall(node).await
}

/// Like [`install`], and also replaces a file that is in use.
async fn reinstall(node: &NodeState) -> Result<bool, ApiError> {
    let Some((_, record)) = block_in_place(|| last_record(node))? else {
        return Ok(true);
    };
    // A restart must not replay from before the checkpoint.
    node.running()?.write.log().checkpoint().await.map_err(ObjectError::from)?;
    let read = node.read.clone();
    let installed = blocking(move || install_checkpoint(&read.views, &read.store, &record)).await;
    installed
        .map_err(|error| ApiError::log_damaged(format_args!("cannot install the state checkpoint: {error}")))
}

fn store_class(node: &NodeState, name: &str) -> Result<String, ApiError> {
    let lookup = node.registry.declared::<StoreClass>().next();
    let class = lookup.map(|(_, lookup)| lookup.0(&node.read.views, name)).transpose()?;
    let unknown =
        || ApiError::invalid(format!("there is no store {name:.80}")).next("run `stead store list`");
    class.flatten().ok_or_else(unknown)
}

/// Copies the archived segments that their store lacks. GC keeps their blocks on the nodes until then.
async fn move_to_stores(node: &NodeState) -> Result<(), ApiError> {
    let mut by_store: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for (segment, destination) in tenant_logs(node)?.into_iter().flat_map(|parts| parts.sealed) {
        if let Some(Destination::Store(name)) = destination {
            by_store.entry(name).or_default().push((segment_number(&segment.cid), segment.cid));
        }
    }
    for (name, segments) in by_store {
        // The removal of a store has brought its segments back to the nodes.
        if let (Ok(class), Some(stores)) = (store_class(node, &name), node.read.stores()) {
            stores.transition(&class, segments).await?;
        }
    }
    Ok(())
}
