//! The public interface, and the state that all workers share.

use crate::directory::Directory;
use crate::error::{Result, bail};
use crate::worker::{Status, Worker};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};
use stead_mirror_fleet::{Assignment, ProjectReport, Size, SyncState};
use stead_runtime::{Clock, TaskKind, Tasks};
use tokio::sync::{Notify, Semaphore, watch};

const MAX_CONCURRENT_SYNCS: usize = 4;

/// Keeps the projects of one node in sync. Clones share their state.
#[derive(Clone)]
pub struct Supervisor(Arc<Shared>);

impl Supervisor {
    /// Opens a directory, which the caller must own exclusively. Workers start with the first assignment, and stop
    /// when `tasks` shuts down.
    pub fn open(root: &Path, tasks: &Tasks, clock: Clock) -> io::Result<Self> {
        Ok(Self(Arc::new(Shared {
            directory: Directory::open(root)?,
            root: root.canonicalize()?,
            tasks: tasks.clone(),
            clock,
            assignment: watch::Sender::default(),
            statuses: Mutex::default(),
            changes: watch::Sender::default(),
            slots: Semaphore::new(MAX_CONCURRENT_SYNCS),
            reclaim: Notify::new(),
        })))
    }

    /// The directory with one published tree per project. A sync replaces a tree, so open it for each request.
    pub fn trees(&self) -> PathBuf {
        self.0.root.join("trees")
    }

    /// Sets the projects, sync requests and confirmations. An empty assignment stops all syncs and keeps all files.
    pub fn apply(&self, assignment: &Assignment) {
        self.0.assignment.send_replace(Arc::new(assignment.clone()));
        // A project that is only on disk needs a worker to delete it.
        let entries = fs::read_dir(self.0.root.join("work"))
            .into_iter()
            .flatten()
            .flatten();
        let on_disk = entries.filter_map(|entry| entry.file_name().into_string().ok());
        let mut statuses = self.0.statuses.lock();
        for name in assignment.projects.keys().cloned().chain(on_disk) {
            if Path::new(&name).file_name() == Some(name.as_ref()) {
                statuses.entry(name).or_insert_with_key(|name| {
                    let (worker, status) = Worker::new(self.0.clone(), name);
                    self.0.tasks.spawn(
                        TaskKind::Background,
                        &format!("mirror project {name}"),
                        worker.run(),
                    );
                    status
                });
            }
        }
    }

    /// The status of each assigned project. Blocks while it checks that the trees exist.
    pub fn reports(&self) -> BTreeMap<String, ProjectReport> {
        let assignment = self.0.assignment();
        let report = |name: &String| {
            let mut report = self.0.statuses.lock().get(name)?.report();
            if let Some(error) = self.0.directory.problem(name, &report) {
                report.revision = None;
                if report.state != SyncState::Syncing {
                    (report.state, report.error) = (SyncState::Failed, Some(error));
                }
            }
            Some((name.clone(), report))
        };
        assignment.projects.keys().filter_map(report).collect()
    }

    /// Signals whenever a sync starts or ends.
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.0.changes.subscribe()
    }
}

pub struct Shared {
    pub root: PathBuf,
    pub directory: Directory,
    pub tasks: Tasks,
    clock: Clock,
    pub assignment: watch::Sender<Arc<Assignment>>,
    statuses: Mutex<BTreeMap<String, Status>>,
    pub changes: watch::Sender<()>,
    pub slots: Semaphore,
    /// Asks the workers of unassigned projects to delete them now.
    pub reclaim: Notify,
}

impl Shared {
    /// The wall clock in Unix seconds.
    pub fn now(&self) -> i64 {
        self.clock.now_micros() / 1_000_000
    }

    pub fn assignment(&self) -> Arc<Assignment> {
        self.assignment.borrow().clone()
    }

    pub fn with_status<T>(&self, name: &str, update: impl FnOnce(&mut Status) -> T) -> T {
        update(self.statuses.lock().entry(name.into()).or_default())
    }

    pub fn reset_progress(&self, name: &str) {
        self.with_status(name, |status| status.transferred = 0);
    }

    /// Returns the new total.
    pub fn add_progress(&self, name: &str, bytes: u64) -> u64 {
        self.with_status(name, |status| {
            status.transferred = status.transferred.saturating_add(bytes);
            status.transferred
        })
    }

    /// Raises a project's share of the disk budget to `bytes`. A project that does not grow always fits.
    pub fn reserve(&self, name: &str, bytes: u64) -> Result {
        let assignment = self.assignment();
        let mut statuses = self.statuses.lock();
        let others = assignment.projects.keys().filter(|other| *other != name);
        let used = others
            .filter_map(|other| statuses.get(other))
            .fold(0, |sum, status| status.reserved.saturating_add(sum));
        if let Some(status) = statuses.get_mut(name).filter(|status| bytes > status.reserved) {
            if let Some(budget) = assignment
                .node
                .disk
                .filter(|budget| used.saturating_add(bytes) > budget.0)
            {
                let [needed, used, budget] = [Size(bytes), Size(used), budget].map(Size::rounded);
                bail!(
                    NO_SPACE,
                    "{name} needs at least {needed}, other projects use {used}, and the disk budget is {budget}"
                );
            }
            status.reserved = bytes;
        }
        Ok(())
    }
}
