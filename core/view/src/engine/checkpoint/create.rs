//! Replays the log beside the running views, to check them or to write a checkpoint.
//!
//! A checkpoint copies the running views only as a last resort. A fault in them would otherwise outlive the lines that could repair it.

use super::lines::{LineRules, Source, copy_lines};
use super::{BATCH, fold_all};
use crate::Views;
use crate::database::{self, Points};
use crate::engine::rebuild::{self, OnProgress, Replacement};
use crate::engine::transfer::Export;
use crate::error::ViewError;
use crate::tables::Snapshot;
use redb::Database;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stead_block::CheckedFile;
use stead_event::{ChainHead, Tenant};
use stead_log::archive::{Span, Spans, StateWriter};
use stead_log::{Line, LogPoint};

/// The free space that a replay must leave, so that deletes keep working.
const SPARE_BYTES: u64 = 16 << 20;

/// Passes the archived lines of a log to its second argument, from position 1.
pub type ArchiveReader<'a> = &'a dyn Fn(&Tenant, &mut dyn FnMut(Line) -> io::Result<()>) -> io::Result<()>;

/// Deletes a temporary database when it is dropped.
struct Temporary(PathBuf);

impl Drop for Temporary {
    fn drop(&mut self) {
        if let Err(error) = CheckedFile::remove(&self.0) {
            tracing::warn!(%error, "cannot remove the database of a replay");
        }
    }
}

/// The result of a replay that gave the same tables as the running views.
struct Replayed {
    snapshot: Snapshot,
    points: Points,
    _file: Option<Temporary>,
}

/// The running views, unless they lack the tables of a module.
fn complete_views(views: &Views) -> Result<(Snapshot, Replacement), ViewError> {
    let (running, replacement) = Replacement::start(&views.shared)?;
    let mut modules = views.shared.modules.status(&running)?.into_iter();
    match modules.find_map(|status| status.problem) {
        Some(problem) => Err(ViewError::Diverged(problem)),
        None => Ok((running, replacement)),
    }
}

/// Starts from the checkpoint, or with `archive` from position 1. The caller holds the lock of rebuilds.
fn replay(
    views: &Views,
    archive: Option<ArchiveReader<'_>>,
    progress: OnProgress<'_>,
) -> Result<Replayed, ViewError> {
    let modules = &views.shared.modules;
    let (running, Replacement { paths, options, points, .. }) = complete_views(views)?;
    let needed = 2 * running.used_bytes()? + SPARE_BYTES;
    if !options.space.has(needed) {
        return Err(ViewError::Io {
            what: format!("a replay of the log needs {} MiB of temporary space", needed >> 20),
            source: io::ErrorKind::StorageFull.into(),
        });
    }
    // An open snapshot keeps the running database from reusing its pages, so it must not last for the whole replay.
    let expected = database::hash_tables(&running)?;
    drop(running);

    CheckedFile::remove(&paths.replay).map_err(ViewError::io("remove", &paths.replay))?;
    let file = Temporary(paths.replay.clone());
    let database = database::open_file(&paths.replay, options.cache_bytes)?;
    database::prepare(&database)?;
    match archive {
        Some(archive) => {
            let from = fold_archive(views, &database, &points, archive)?;
            rebuild::fold(&database, modules, &paths.log, &from, &points, progress)?
        }
        None => fold_all(&database, modules, &paths.log, &points, progress)?,
    };
    let snapshot = Snapshot::begin(Arc::new(database))?;
    let found = database::hash_tables(&snapshot)?;
    let mut tables = expected.keys().chain(found.keys());
    if let Some(table) = tables.find(|table| expected.get(*table) != found.get(*table)) {
        return Err(ViewError::Diverged(format!(
            "table {table} differs between the views and a replay of the log; run `stead view rebuild`"
        )));
    }
    Ok(Replayed { snapshot, points, _file: Some(file) })
}

/// Folds the archived part of every log, and returns where it ends.
fn fold_archive(
    views: &Views,
    database: &Database,
    logs: &Points,
    archive: ArchiveReader<'_>,
) -> Result<Points, ViewError> {
    let mut ends = Points::new();
    for tenant in logs.keys() {
        let fold = |events: &[_]| database::fold_batch(database, &views.shared.modules, tenant, events);
        let mut events = Vec::new();
        let mut end = LogPoint::default();
        let read = archive(tenant, &mut |line| {
            end.head.seq = line.seq;
            events.push(line.event().map_err(io::Error::other)?);
            if events.len() == BATCH {
                fold(&std::mem::take(&mut events)).map_err(io::Error::other)?;
            }
            Ok(())
        });
        read.map_err(|error| ViewError::Diverged(error.to_string()))?;
        fold(&events)?;
        ends.insert(tenant.clone(), end);
    }
    Ok(ends)
}

/// Fails unless a replay gives the running views. It starts from the checkpoint, or with `archive` from position 1.
/// Blocking.
pub fn check_replay(
    views: &Views,
    archive: Option<ArchiveReader<'_>>,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<(), ViewError> {
    let _rebuild = views.shared.rebuild.lock();
    replay(views, archive, progress).map(drop)
}

/// Writes a checkpoint of the present state to `path`. `archived` has the last line that each log will not keep in a
/// segment. Nothing else changes until its [`Record`](stead_log::archive::Record) is in the log. Blocking.
///
/// With `salvage`, it needs no earlier checkpoint: it trusts the running views, and takes the lines that it can get.
pub fn create_checkpoint(
    views: &Views,
    archived: &BTreeMap<Tenant, ChainHead>,
    rules: &LineRules,
    salvage: Option<ArchiveReader<'_>>,
    path: &Path,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Spans, ViewError> {
    let _rebuild = views.shared.rebuild.lock();
    let replayed = match salvage {
        None => replay(views, None, progress)?,
        Some(_) => {
            let (snapshot, Replacement { points, .. }) = complete_views(views)?;
            Replayed { snapshot, points, _file: None }
        }
    };
    let previous = views.shared.tail.checkpoint().filter(|file| file.verify().is_ok());
    let source = match (&previous, salvage) {
        (Some(_), _) => Source::Checkpoint,
        (None, Some(archive)) => Source::Archive(archive),
        (None, None) => Source::Segments,
    };
    let mut writer = StateWriter::new(File::create(path).map_err(ViewError::io("create", path))?);
    writer.manifest.format = database::FORMAT;
    if let Some(previous) = &previous {
        for module in previous.manifest().partial.keys() {
            let version = views.shared.modules.version(module);
            writer.manifest.partial.extend(version.map(|version| (module.clone(), version)));
        }
    }

    for (tenant, point) in replayed.points.iter().filter(|(_, point)| point.head.seq > 0) {
        let before = previous.as_ref().map(|file| file.span(tenant)).unwrap_or_default();
        let further = archived.get(tenant).filter(|head| head.seq > before.archived.seq);
        let span = Span { archived: further.copied().unwrap_or(before.archived), head: point.head };
        if span.archived.seq >= span.head.seq {
            return Err(ViewError::Diverged(format!("the open segment of {tenant} cannot be archived")));
        }
        writer.manifest.logs.insert(tenant.clone(), span);
        copy_lines(views, &replayed.snapshot.of(tenant), rules, tenant, source, &mut writer)?;
    }

    let mut export = Export::projected(replayed.snapshot);
    while let page = export.next_page()?
        && !page.is_empty()
    {
        writer.page(&page).map_err(ViewError::io("write", path))?;
    }
    Ok(writer.finish().map_err(ViewError::io("write", path))?.logs)
}
