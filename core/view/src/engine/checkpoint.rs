//! State checkpoints: rebuilds start from one, and the next one is the result of such a rebuild.

mod create;
mod lines;
mod routine;

pub use create::{ArchiveReader, check_replay, create_checkpoint};
pub use lines::{LineRules, PendingReader};

use super::{rebuild, transfer};
use crate::database::{self, Points};
use crate::error::ViewError;
use crate::modules::{self, Modules, ModulesFold};
use crate::projection::Projection;
use crate::tables::{AnyTable, Tables};
use crate::{Views, purge};
use redb::{Database, Durability};
use std::path::Path;
use std::sync::Arc;
use stead_block::BlockStore;
use stead_event::{Body, Tenant};
use stead_log::archive::{self, Record, StateFile};
use stead_log::{LogPoint, SegmentError, Tail};
use stead_runtime::Mirror;

/// The rows or lines that are handled at a time.
const BATCH: usize = 4096;

fn unreadable(error: SegmentError) -> ViewError {
    ViewError::log(&Tenant::system())(error)
}

fn unusable(reason: impl std::fmt::Display) -> ViewError {
    ViewError::Diverged(format!(
        "the first segments of the log are gone, and the state checkpoint cannot replace them: {reason}. Run \
         `stead scrub`, or copy log/checkpoint-*.zst from another member. Otherwise, run `stead log checkpoint --state \
         --from-views` if the node runs, or restore a backup"
    ))
}

/// Whether this program can restore all views from a checkpoint, without the lines before it.
pub fn is_sufficient(file: &StateFile, modules: &Modules) -> bool {
    let manifest = file.manifest();
    let is_current =
        |(module, version): (&String, &u32)| modules.version(module).is_none_or(|own| own == *version);
    manifest.format == database::FORMAT && manifest.partial.iter().all(is_current)
}

/// Fills an empty database with the state at `to`, and returns the number of events that it folded.
pub(crate) fn fold_all(
    database: &Database,
    modules: &Modules,
    log: &Path,
    to: &Points,
    progress: rebuild::OnProgress<'_>,
) -> Result<u64, ViewError> {
    let from = load(database, modules, log, to)?;
    rebuild::fold(database, modules, log, &from, to, progress)
}

/// Loads the checkpoint if it is usable, and returns its heads.
fn load(database: &Database, modules: &Modules, log: &Path, to: &Points) -> Result<Points, ViewError> {
    let tail = Tail::open(log).map_err(unreadable)?;
    let starts_at_one = |tenant| archive::first_point(log, tenant).is_ok_and(|point| point.head.seq == 0);
    let is_whole = to.keys().all(starts_at_one);
    let Some(file) = tail.checkpoint() else {
        if is_whole || !matches!(archive::last_record(&tail), Ok(Some(_))) {
            return Ok(Points::new());
        }
        return Err(unusable("it is missing, damaged or of another cluster"));
    };
    let logs = &file.manifest().logs;
    let mut usable = file.verify();
    if file.manifest().format != database::FORMAT {
        usable = Err(file.invalid("the checkpoint's views have the format of another release"));
    }
    if to.iter().any(|(tenant, point)| point.head.seq < file.span(tenant).head.seq) {
        usable = Err(file.invalid("the checkpoint is ahead of the log"));
    }
    match (usable, is_whole) {
        (Err(error), false) => return Err(unusable(error)),
        (Err(error), true) => {
            tracing::warn!(%error, "cannot use the state checkpoint; folding the whole log");
            return Ok(Points::new());
        }
        (Ok(()), true) if !is_sufficient(&file, modules) => return Ok(Points::new()),
        (Ok(()), _) => {}
    }
    for page in file.pages() {
        transfer::store_page(database, &page.map_err(unreadable)?)?;
    }

    let mut transaction = database.begin_write()?;
    transaction.set_durability(Durability::None)?;
    let mut tables = Tables::new(&transaction);
    // The logs of purged tenants are gone, so a fold of all others would not have their rows either.
    for tenant in logs.keys().filter(|tenant| !to.contains_key(*tenant)) {
        for (table, prefix) in purge::prefixes(&tables, tenant)? {
            remove_rows(&mut tables, table, &prefix)?;
        }
    }
    for status in modules.status(&tables)? {
        let has_all_lines = !file.manifest().partial.contains_key(&status.module);
        if status.problem.is_some() && has_all_lines && modules.version(&status.module).is_some() {
            refold_module(&mut tables, modules, &file, &status.module, &status.tenant)?;
        }
    }
    drop(tables);
    transaction.commit()?;

    let point = |head| LogPoint { head, ..LogPoint::default() };
    Ok(logs.iter().map(|(tenant, span)| (tenant.clone(), point(span.head))).collect())
}

fn remove_rows(tables: &mut Tables<'_>, table: AnyTable, prefix: &[u8]) -> Result<(), ViewError> {
    while let keys = tables.keys(table, prefix, BATCH)?
        && !keys.is_empty()
    {
        keys.iter().try_for_each(|key| tables.remove(table, key).map(drop))?;
    }
    Ok(())
}

/// Replaces the rows of another schema version, from the module's events in the checkpoint.
fn refold_module(
    tables: &mut Tables<'_>,
    modules: &Modules,
    file: &StateFile,
    module: &str,
    tenant: &Tenant,
) -> Result<(), ViewError> {
    for prefix in modules::prefixes(module, tenant) {
        remove_rows(tables, AnyTable::Modules, &prefix)?;
    }
    let mut fold = ModulesFold::new(modules.clone());
    let mut next = 1;
    while let lines = file.lines(tenant, next..=u64::MAX, BATCH).map_err(unreadable)?
        && let Some(last) = lines.last()
    {
        next = last.seq + 1;
        for line in &lines {
            let event = line.event().map_err(|error| unreadable(error.into()))?;
            if matches!(&event.body, Body::Ext(ext) if ext.owner == module) {
                fold.fold(tables, tenant, &event)?;
            }
        }
    }
    fold.finish(tables)
}

/// Writes the file of the system log's last checkpoint from its blocks, unless it is there and intact. The lines must be
/// flushed.
pub(super) fn fetch_file(log: &Path, store: &BlockStore, mirror: &Mirror) -> Result<(), ViewError> {
    let tail = Tail::open(log).map_err(unreadable)?;
    let Some(record) = archive::last_record(&tail).map_err(unreadable)? else {
        return Ok(());
    };
    let is_there = |file: Arc<StateFile>| file.manifest().logs == record.logs && file.verify().is_ok();
    if !tail.checkpoint().is_some_and(is_there) {
        archive::write(log, &record, store.file_blocks(record.root, record.size), mirror)
            .map_err(unreadable)?;
    }
    Ok(())
}

/// Like [`fetch_file`], but an older checkpoint or the whole log may do instead. The fold then decides.
pub(super) fn restore_file(log: &Path, store: &BlockStore, mirror: &Mirror) {
    if let Err(error) = fetch_file(log, store, mirror) {
        tracing::warn!(%error, "cannot restore the latest state checkpoint from its blocks");
    }
}

/// Puts a checkpoint in use on this node, and deletes the segments that it archives. Its event must be durable here.
/// Returns false if a rebuild is running, which may be reading them. Blocking.
pub fn install_checkpoint(views: &Views, store: &BlockStore, record: &Record) -> Result<bool, ViewError> {
    let (Some(_rebuild), Some(core)) = (views.shared.rebuild.try_lock(), views.shared.core()) else {
        return Ok(false);
    };
    let log = core.lock().paths.log.clone();
    let mirror = core.lock().options.mirror.clone();
    let file = archive::write(&log, record, store.file_blocks(record.root, record.size), &mirror)
        .map_err(unreadable)?;
    if !is_sufficient(&file, &views.shared.modules) {
        stead_runtime::durable::remove_if_present(&mirror, file.path())
            .map_err(ViewError::io("remove", file.path()))?;
        return Err(unreadable(file.invalid("another release made it; upgrade all members")));
    }
    // A repair of the views holds this lock while it reads the segments.
    let locked = core.lock();
    let tail = &views.shared.tail;
    archive::reload(tail).map_err(unreadable)?;
    drop(locked);
    if tail.checkpoint().is_none_or(|used| used.path() != file.path()) {
        return Err(unreadable(file.invalid("it does not match this node's log; run `stead log verify`")));
    }
    archive::remove_archived(tail, &mirror).map_err(unreadable)?;
    Ok(true)
}
