//! Opens the engine from its views, or from the log and `log/applied` if the views are unusable.

use super::{Core, EngineOptions, checkpoint, rebuild};
use crate::DATA_TENANT;
use crate::applied;
use crate::archive::CHECKPOINT_ROW;
use crate::database::{self, Points, Progress};
use crate::error::ViewError;
use crate::modules::Modules;
use crate::shared::Shared;
use crate::tables::{Read, Snapshot, TableId};
use redb::Database;
use std::collections::BTreeMap;
use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stead_block::{BlockStore, CheckedFile};
use stead_event::Tenant;
use stead_log::archive;
use stead_log::{LogPoint, SegmentError, SegmentOptions, SegmentWriter, Tail};

/// Files of a data directory that are the engine's.
#[derive(Clone, Debug)]
pub(crate) struct Paths {
    pub(crate) log: PathBuf,
    pub(crate) applied: PathBuf,
    pub(crate) state: PathBuf,
    pub(crate) database: PathBuf,
    /// The path of a database that is being rebuilt.
    pub(crate) fresh: PathBuf,
    /// A temporary database, in which the log is replayed for a checkpoint or a check.
    pub(crate) replay: PathBuf,
    /// The driver's directory. Only whether it is empty matters here.
    raft: PathBuf,
}

impl Paths {
    pub(crate) fn of(data: &Path) -> Self {
        let [log, state] = ["log", "state"].map(|name| data.join(name));
        Self {
            applied: log.join("applied"),
            database: state.join("views.redb"),
            fresh: state.join("views.fresh.redb"),
            replay: state.join("views.replay.redb"),
            raft: data.join("raft"),
            log,
            state,
        }
    }
}

/// Opens the views or rebuilds them, and truncates the log to their progress.
pub(super) fn open(options: EngineOptions, store: BlockStore, modules: Modules) -> Result<Core, ViewError> {
    let paths = Paths::of(&options.data);
    for directory in [&paths.log, &paths.state] {
        fs::create_dir_all(directory).map_err(ViewError::io("create", directory))?;
    }
    let tail = Tail::open(&paths.log).map_err(ViewError::log(&DATA_TENANT))?;
    for leftover in [&paths.fresh, &paths.replay] {
        CheckedFile::remove(leftover).map_err(ViewError::io("remove", leftover))?;
    }
    let applied = applied::read(&paths.applied)?;
    let behind =
        |progress: &Progress| applied.as_ref().is_some_and(|a| a.marker.index > progress.marker.index);

    let share = |database| Shared::new(tail.clone(), database, modules.clone(), Some(options.tasks.clone()));
    if let Some((database, progress, outdated)) = open_views(&paths, &modules, options.cache_bytes)? {
        if behind(&progress) {
            tracing::warn!("the views are older than the last checkpoint; rebuilding them");
        } else {
            match open_writers(&paths, &tail, &progress, &options) {
                Ok(writers) => {
                    // After a crash during a checkpoint, the views are ahead. The WAL is then purged up to their position,
                    // so a start without them needs that position too.
                    let is_ahead =
                        applied.as_ref().is_none_or(|applied| applied.marker.index < progress.marker.index);
                    if is_ahead && let Err(error) = applied::write(&options.mirror, &paths.applied, &progress)
                    {
                        tracing::warn!(%error, "cannot record the applied position");
                    }
                    let shared = share(if outdated {
                        tracing::info!("module state is out of date; rebuilding the views from the log");
                        drop(database);
                        checkpoint::restore_file(&paths.log, &store, &options.mirror);
                        rebuild::rebuild_in_place(
                            &paths,
                            &modules,
                            &progress,
                            options.cache_bytes,
                            &mut |_, _| {},
                        )?
                    } else {
                        database
                    });
                    return core(options, paths, store, shared, progress, writers);
                }
                Err(ViewError::Log { tenant, source }) if is_short(&source) => {
                    tracing::warn!(%tenant, error = %source, "the views are ahead of the log");
                }
                Err(error) => return Err(error),
            }
        }
    }
    let progress = match applied {
        Some(applied) => applied,
        None => progress_of_log(&paths, &tail)?,
    };
    let writers = open_writers(&paths, &tail, &progress, &options)?;
    checkpoint::restore_file(&paths.log, &store, &options.mirror);
    let database =
        rebuild::rebuild_in_place(&paths, &modules, &progress, options.cache_bytes, &mut |_, _| {})?;
    applied::write(&options.mirror, &paths.applied, &progress)?;
    let shared = share(database);
    core(options, paths, store, shared, progress, writers)
}

fn is_short(error: &SegmentError) -> bool {
    matches!(error, SegmentError::NoSuchPoint { .. })
}

fn core(
    options: EngineOptions,
    paths: Paths,
    store: BlockStore,
    shared: Arc<Shared>,
    progress: Progress,
    writers: BTreeMap<Tenant, SegmentWriter>,
) -> Result<Core, ViewError> {
    let snapshot = Snapshot::begin(shared.database()?)?;
    let purged = crate::purge::list(&snapshot)?;
    let has_checkpoint = snapshot.get(TableId::Sealed, CHECKPOINT_ROW, |_| Ok(()))?.is_some();
    drop(snapshot);
    let (marker, durable) = (progress.marker.clone(), progress);
    let mut core = Core {
        options,
        paths,
        store,
        shared,
        writers,
        purged: Default::default(),
        purged_events: Default::default(),
        marker,
        durable,
        broken: None,
        staged: None,
    };
    core.forget(purged);
    // The logs may have been cut to before a checkpoint, or its file restored.
    let tail = &core.shared.tail;
    archive::reload(tail).map_err(ViewError::log(&DATA_TENANT))?;
    if has_checkpoint && tail.checkpoint().is_none() {
        checkpoint::restore_file(&core.paths.log, &core.store, &core.options.mirror);
        archive::reload(tail).map_err(ViewError::log(&DATA_TENANT))?;
    }
    Ok(core)
}

/// Opens the database if it is intact and has this format. The flag says whether module state needs a rebuild.
fn open_views(
    paths: &Paths,
    modules: &Modules,
    cache_bytes: usize,
) -> Result<Option<(Database, Progress, bool)>, ViewError> {
    if !paths.database.exists() {
        return Ok(None);
    }
    let opened = database::open_file(&paths.database, cache_bytes).map(Arc::new).and_then(|database| {
        let progress = database::progress(database.clone())?;
        let outdated = progress.is_some() && modules.need_rebuild(database.clone())?;
        let database = Arc::into_inner(database).expect("the snapshot that shared it is gone");
        Ok(progress.map(|progress| (database, progress, outdated)))
    });
    match opened {
        Ok(Some(found)) => Ok(Some(found)),
        Ok(None) => {
            tracing::warn!("the view database has a different format; rebuilding it from the log");
            Ok(None)
        }
        Err(error) if error.is_of_database() => {
            tracing::warn!(%error, "cannot open the view database; rebuilding it from the log");
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Opens each tenant's writer at its log point. Later lines were never reported as applied, so the driver replays them.
fn open_writers(
    paths: &Paths,
    tail: &Tail,
    progress: &Progress,
    options: &EngineOptions,
) -> Result<BTreeMap<Tenant, SegmentWriter>, ViewError> {
    let mut at: Points = tail.tenants().into_iter().map(|tenant| (tenant, LogPoint::default())).collect();
    at.extend(progress.points.clone());
    at.retain(|tenant, _| !progress.purged.contains_key(tenant));
    let segments = SegmentOptions { rotate_bytes: options.rotate_bytes };
    let mut writers = BTreeMap::new();
    for (tenant, point) in at {
        let writer = SegmentWriter::open(&paths.log, &tenant, point, segments, &options.mirror);
        let writer = writer.map_err(ViewError::log(&tenant))?;
        tail.publish(&tenant, writer.head());
        writers.insert(tenant, writer);
    }
    Ok(writers)
}

/// Derives the progress from the log itself, at the first start or for an imported log.
fn progress_of_log(paths: &Paths, tail: &Tail) -> Result<Progress, ViewError> {
    let mut progress = Progress::default();
    for tenant in tail.tenants() {
        // If segments are missing and no checkpoint replaces them, the fold fails.
        let start = archive::first_point(&paths.log, &tenant).map_err(ViewError::log(&tenant))?;
        let found =
            stead_log::longest_valid(&paths.log, &tenant, start, &mut |_, _| ControlFlow::Continue(()));
        let found = found.map_err(ViewError::log(&tenant))?;
        if let Some(damage) = found.damage {
            return Err(ViewError::log(&tenant)(damage.into()));
        }
        progress.points.insert(tenant, found.point);
    }
    let log_is_empty = progress.points.values().all(|point| point.head.seq == 0);
    let raft_is_empty = match fs::read_dir(&paths.raft) {
        Ok(mut entries) => entries.next().is_none(),
        // An unreadable directory may hold entries, which must not be applied twice.
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(ViewError::io("list", &paths.raft)(error));
        }
        Err(_) => true,
    };
    if log_is_empty || raft_is_empty {
        return Ok(progress);
    }
    Err(ViewError::Diverged(format!(
        "{} and {} are both missing, so the applied position in {} is unknown. Restore one of them. \
         Alternatively, if the log is complete, move {} away and start again to reinitialize consensus from \
         the log",
        paths.applied.display(),
        paths.database.display(),
        paths.raft.display(),
        paths.raft.display(),
    )))
}
