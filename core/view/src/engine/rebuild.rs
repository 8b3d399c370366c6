//! Rebuilds the views from the log, to repair or to verify them.

use super::{Core, EngineOptions, Paths, checkpoint, fold_all};
use crate::database::{self, Points, Progress};
use crate::error::ViewError;
use crate::modules::Modules;
use crate::shared::{Fault, Shared};
use crate::tables::Snapshot;
use crate::views::RebuildReport;
use parking_lot::Mutex;
use redb::Database;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stead_block::CheckedFile;

/// Receives the number of folded events and the total.
pub(crate) type OnProgress<'a> = &'a mut dyn FnMut(u64, u64);

/// Creates the empty database for a rebuild.
pub(crate) fn begin(paths: &Paths, cache_bytes: usize) -> Result<Database, ViewError> {
    CheckedFile::remove(&paths.fresh).map_err(ViewError::io("remove", &paths.fresh))?;
    let database = database::open_file(&paths.fresh, cache_bytes)?;
    database::prepare(&database)?;
    Ok(database)
}

/// Folds every tenant's log from after `from` through `to`.
pub(crate) fn fold(
    database: &Database,
    modules: &Modules,
    log: &Path,
    from: &Points,
    to: &Points,
    progress: OnProgress<'_>,
) -> Result<u64, ViewError> {
    let after = |tenant| from.get(tenant).map_or(0, |point| point.head.seq);
    let total = to.iter().map(|(tenant, point)| point.head.seq.saturating_sub(after(tenant))).sum();
    let mut done = 0;
    let mut logs = Vec::from_iter(to);
    // Its purges must follow the events of the purged tenants.
    logs.sort_by_key(|(tenant, _)| tenant.as_str() == "system");
    for (tenant, point) in logs {
        database::fold_log(database, modules, log, tenant, after(tenant), point.head, &mut |folded| {
            done += folded;
            progress(done, total);
        })?;
    }
    Ok(done)
}

/// Puts the new database's files in the place of the old one's. A crash between the two leaves checksums
/// that do not fit, and so another refold.
pub(crate) fn swap_in(paths: &Paths) -> Result<(), ViewError> {
    let beside = |path: &Path| {
        let mut name = path.as_os_str().to_owned();
        name.push(".crc");
        PathBuf::from(name)
    };
    for (from, to) in
        [(paths.fresh.clone(), paths.database.clone()), (beside(&paths.fresh), beside(&paths.database))]
    {
        fs::rename(&from, &to).map_err(ViewError::io("rename to", &to))?;
    }
    let directory = fs::File::open(&paths.state).and_then(|directory| directory.sync_all());
    directory.map_err(ViewError::io("sync", &paths.state))
}

/// A durable database in the old one's place, folded from the checkpoint and the log. Lines and blocks must be durable.
pub(crate) fn rebuild_in_place(
    paths: &Paths,
    modules: &Modules,
    progress: &Progress,
    cache_bytes: usize,
    on_progress: OnProgress<'_>,
) -> Result<Database, ViewError> {
    let database = begin(paths, cache_bytes)?;
    fold_all(&database, modules, &paths.log, &progress.points, on_progress)?;
    database::commit_durably(&database, progress)?;
    swap_in(paths)?;
    Ok(database)
}

impl Core {
    fn check_writable(&self) -> Result<(), ViewError> {
        if let Some(why) = &self.broken {
            let what = format!("writes are disabled because a failed write could not be rolled back: {why}");
            return Err(ViewError::Diverged(what));
        }
        Ok(())
    }

    /// Repairs the database if it has a fault.
    pub(crate) fn ready(&mut self) -> Result<(), ViewError> {
        self.check_writable()?;
        let fault = self.shared.fault();
        if fault == Fault::None && self.shared.database().is_ok() {
            return Ok(());
        }
        // Closing redb syncs it, so the lines and blocks must be durable first.
        self.sync_log_and_blocks()?;
        self.shared.close();
        if fault == Fault::Closed {
            match self.reopen() {
                Ok(database) => {
                    self.shared.replace(database);
                    return Ok(());
                }
                Err(error) if error.is_full() || !error.is_of_database() => return Err(error),
                Err(error) => tracing::warn!(%error, "cannot reopen the view database"),
            }
        }
        let progress = self.progress();
        let cache_bytes = self.options.cache_bytes;
        checkpoint::restore_file(&self.paths.log, &self.store, &self.options.mirror);
        let database =
            rebuild_in_place(&self.paths, &self.shared.modules, &progress, cache_bytes, &mut |_, _| {})?;
        self.record_durable(progress)?;
        self.shared.replace(database);
        tracing::info!("rebuilt the views from the log");
        Ok(())
    }

    /// Reopens the database at its last durable commit, and folds the later events.
    fn reopen(&mut self) -> Result<Database, ViewError> {
        let database = Arc::new(database::open_file(&self.paths.database, self.options.cache_bytes)?);
        if let Err(error) = self.catch_up(&database) {
            // Closing it would persist the folded events without their marker.
            std::mem::forget(database);
            let interrupted = "catching up with the log was interrupted";
            self.shared.remember(&ViewError::Damaged(interrupted.into()));
            return Err(error);
        }
        Ok(Arc::into_inner(database).expect("the snapshot that shared it is gone"))
    }

    fn catch_up(&mut self, database: &Arc<Database>) -> Result<(), ViewError> {
        let damaged = || ViewError::Damaged("it has no applied position".into());
        let then = database::progress(database.clone())?.ok_or_else(damaged)?;
        fold(database, &self.shared.modules, &self.paths.log, &then.points, &self.points(), &mut |_, _| {})?;
        let progress = self.progress();
        database::commit_durably(database, &progress)?;
        self.record_durable(progress)
    }
}

/// The state of a running engine at the moment from which a new database replaces its views.
pub(super) struct Replacement {
    pub core: Arc<Mutex<Core>>,
    pub paths: Paths,
    pub options: EngineOptions,
    pub points: Points,
}

impl Replacement {
    /// Also returns the views at that moment. The caller holds [`Shared::rebuild`].
    pub fn start(shared: &Shared) -> Result<(Snapshot, Self), ViewError> {
        let Some(core) = shared.core() else {
            return Err(ViewError::Diverged("the view engine is not running".into()));
        };
        let mut locked = core.lock();
        locked.ready()?;
        let snapshot = Snapshot::begin(shared.database()?)?;
        let this = Self {
            core: core.clone(),
            paths: locked.paths.clone(),
            options: locked.options.clone(),
            points: locked.points(),
        };
        Ok((snapshot, this))
    }

    /// Folds the events since the start into `database`, and puts it in service.
    pub fn finish(&self, shared: &Shared, database: Database) -> Result<(), ViewError> {
        let mut core = self.core.lock();
        core.check_writable()?;
        let progress = core.progress();
        fold(&database, &shared.modules, &self.paths.log, &self.points, &progress.points, &mut |_, _| {})?;
        core.sync_log_and_blocks()?;
        database::commit_durably(&database, &progress)?;
        swap_in(&self.paths)?;
        // The old database has lost its file, so it must go out of service even if the next step fails.
        shared.replace(database);
        core.record_durable(progress)
    }
}

/// Rebuilds the views beside a running engine, compares them, and swaps them in. It blocks the engine only to fold the
/// events that arrived meanwhile.
pub(crate) fn rebuild(shared: &Arc<Shared>, on_progress: OnProgress<'_>) -> Result<RebuildReport, ViewError> {
    let _one = shared.rebuild.lock();
    let (snapshot, replacement) = Replacement::start(shared)?;
    let database = Arc::new(begin(&replacement.paths, replacement.options.cache_bytes)?);
    let events =
        fold_all(&database, &shared.modules, &replacement.paths.log, &replacement.points, on_progress)?;
    let report = compare(&snapshot, &Snapshot::begin(database.clone())?, events)?;
    drop(snapshot);
    let database = Arc::into_inner(database).expect("the snapshots that shared it are gone");
    replacement.finish(shared, database)?;
    Ok(report)
}

/// Compares the old views with the rebuilt ones.
pub(crate) fn compare(old: &Snapshot, new: &Snapshot, events: u64) -> Result<RebuildReport, ViewError> {
    let tables = database::hash_tables(new)?;
    // Old views that cannot be read are not equal; that is no reason not to replace them.
    let stood = database::hash_tables(old).unwrap_or_default();
    let different: Vec<String> = tables
        .iter()
        .filter(|(name, hash)| stood.get(*name) != Some(hash))
        .map(|(name, _)| name.clone())
        .collect();
    Ok(RebuildReport { equal: different.is_empty(), different, events, tables })
}

#[cfg(test)]
mod tests {
    use crate::ViewError;
    use crate::engine::testing::{create, open};
    use stead_event::Tenant;
    use stead_log::Machine;

    #[test]
    fn a_database_that_closed_itself_is_opened_again_and_catches_up() {
        let directory = tempfile::tempdir().unwrap();
        let (mut engine, views, _) = open(directory.path(), "aa");
        engine.apply(vec![create(1)]).unwrap();
        engine.checkpoint().unwrap();
        engine.apply(vec![create(2)]).unwrap();
        let hash = views.dump_hash().unwrap();
        {
            let core = engine.core.lock();
            // Lose the commits that are not durable, as an I/O error would.
            std::mem::forget(core.shared.database().unwrap());
            core.shared.remember(&ViewError::from(redb::Error::Io(std::io::Error::other("injected"))));
        }
        engine.apply(vec![create(3)]).unwrap();
        assert_eq!(views.names().unwrap().buckets().unwrap().len(), 3);
        let later = views.dump_hash().unwrap();
        assert_ne!(later, hash);
        engine.core.lock().shared.remember(&ViewError::Damaged("injected".into()));
        engine.checkpoint().unwrap();
        assert_eq!(views.dump_hash().unwrap(), later);
    }

    #[test]
    fn an_entry_that_was_applied_already_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let (mut engine, views, _) = open(directory.path(), "aa");
        engine.apply(vec![create(1)]).unwrap();
        assert!(engine.apply(vec![create(1)]).is_err());
        assert_eq!(views.position(&Tenant::main()), 1);
    }
}
