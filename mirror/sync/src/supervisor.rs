//! The public interface, and the state that all workers share.

use crate::directory::Directory;
use crate::error::{Result, bail};
use crate::fill::CHECK_PREFIX;
use crate::manifest::{Listing, Record, resolve};
use crate::status::Status;
use crate::store::Tree;
use crate::trees::Trees;
use crate::turn::Turns;
use crate::worker::Worker;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{fs, io};
use stead_mirror_fleet::options::Options;
use stead_mirror_fleet::turns::{Details, Turn};
use stead_mirror_fleet::{Assignment, Claims, ProjectReport, Recorded, Size, SyncState, Verdicts};
use stead_runtime::{Clock, TaskKind, Tasks};
use tokio::sync::{Notify, RwLock, Semaphore, watch};
use tokio::time::{Instant, sleep};

const MAX_CONCURRENT_SYNCS: usize = 4;
/// The time for idle workers to notice a request for space.
const RECLAIM_DELAY: Duration = Duration::from_millis(250);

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
            reclaiming: RwLock::new(()),
            options: Mutex::default(),
            turns: watch::Sender::default(),
            verdicts: Mutex::default(),
        })))
    }

    /// The directory with one published tree per project. A sync replaces a tree, so open it for each request.
    pub fn trees(&self) -> PathBuf {
        self.0.root.join("trees")
    }

    /// Sets the options of later syncs.
    pub fn configure(&self, options: &Options) {
        *self.0.options.lock() = options.clone();
    }

    /// Sets the turns and verdicts of the latest response from the cluster. Until the first call, syncs wait for no turn.
    /// Call it before [`Self::apply`].
    pub fn set_turns(&self, by_project: BTreeMap<String, Turn>, verdicts: Verdicts) {
        // The turns wake the workers, which then read the verdicts.
        *self.0.verdicts.lock() = verdicts;
        let received = Instant::now();
        self.0.turns.send_replace(Some(Turns { by_project, received }));
    }

    /// Notes a response from the cluster that changes no turn. Without responses, syncs stop waiting.
    pub fn confirm_turns(&self) {
        self.0.turns.send_modify(|turns| turns.iter_mut().for_each(|turns| turns.received = Instant::now()));
    }

    /// Sets the projects, sync requests and confirmations. An empty assignment stops all syncs and keeps all files.
    pub fn apply(&self, assignment: &Assignment) {
        self.0.assignment.send_replace(Arc::new(assignment.clone()));
        // A project that is only on disk needs a worker to delete it.
        let entries = fs::read_dir(self.0.root.join("work")).into_iter().flatten().flatten();
        let on_disk = entries.filter_map(|entry| entry.file_name().into_string().ok());
        let mut statuses = self.0.statuses.lock();
        for name in assignment.projects.keys().cloned().chain(on_disk) {
            if Path::new(&name).file_name() == Some(name.as_ref()) {
                statuses.entry(name).or_insert_with_key(|name| {
                    let (worker, status) = Worker::new(self.0.clone(), name);
                    self.0.tasks.spawn(TaskKind::Background, &format!("mirror project {name}"), worker.run());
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
                // The worker repairs a lost tree. If its queue is full, the next report asks again.
                self.request_check(name, Path::new(""));
                if report.state != SyncState::Syncing {
                    (report.state, report.error) = (SyncState::Failed, Some(error));
                }
            }
            Some((name.clone(), report))
        };
        assignment.projects.keys().filter_map(report).collect()
    }

    /// The details of each assigned project.
    pub fn details(&self) -> Details {
        let (assignment, statuses) = (self.0.assignment(), self.0.statuses.lock());
        let details = |name: &String| {
            let mut details = statuses.get(name)?.details();
            // Without the password, a slot would be wasted.
            let credentials = self.0.options.lock().project(name).credentials;
            details.has_failed |=
                credentials.is_some_and(|login| !self.0.root.join(login.password_file).exists());
            Some((name.clone(), details))
        };
        assignment.projects.keys().filter_map(details).collect()
    }

    /// The claim of each assigned project.
    pub fn claims(&self) -> Claims {
        let claim = |name: &String| {
            let statuses = self.0.statuses.lock();
            let status = statuses.get(name)?;
            let mut claim = status.claim.clone();
            claim.is_damaged |= status.tree.as_deref().is_some_and(Tree::has_lost_repository);
            Some((name.clone(), claim))
        };
        self.0.assignment().projects.keys().filter_map(claim).collect()
    }

    /// The response to a request below [`DOCUMENTS_PATH`](crate::DOCUMENTS_PATH). Blocks.
    pub fn document(&self, path: &str) -> Option<Arc<[u8]>> {
        let (project, name) = path.split_once('/')?;
        self.0.assignment().projects.get(project)?;
        let tree = self.0.statuses.lock().get(project)?.tree.clone()?;
        if let Some(path) = name.strip_prefix(CHECK_PREFIX) {
            let path = hex::decode(path).ok()?;
            self.request_check(project, std::ffi::OsStr::from_bytes(&path).as_ref())?;
            return Some(Arc::default());
        }

        let listing = self.0.listing(project)?;
        let listing = listing.get()?;
        let manifest = tree.manifest.as_ref()?;
        if name == manifest.hash {
            return manifest.root.encode().ok().map(Arc::from);
        }
        let (start, _) = manifest.root.0.iter().find(|(_, hash)| *hash == name)?;
        let Ok(Some(page)) = manifest.page(listing, start) else {
            self.request_check(project, start);
            return None;
        };
        Some(page.into())
    }

    /// Queues a file for comparison with the manifest. Returns `None` for an invalid path or a full queue.
    fn request_check(&self, project: &str, path: &Path) -> Option<()> {
        let is_plain = path.components().all(|part| matches!(part, Component::Normal(_)));
        let queue = self.0.statuses.lock().get(project)?.suspects.clone();
        queue.filter(|_| is_plain)?.try_send(path.iter().collect()).ok()
    }

    /// Looks up a file without reading it, and queues it for a check if it differs from the listing. Blocks.
    pub fn recorded(&self, project: &str, path: &Path, opened: &fs::Metadata) -> Option<Recorded> {
        let version = Record::new(opened, PathBuf::new).ok()?.version();
        let statuses = self.0.statuses.lock();
        let status = statuses.get(project)?;
        // Until the repair, the listing may come from a scan.
        let is_damaged = status.claim.is_damaged;
        // A running sync may have published files that the manifest does not have yet.
        let settled_tree = status.tree.clone().filter(|_| !status.syncing);
        drop(statuses);

        let listing = self.0.listing(project)?;
        let listing = listing.get()?;
        let found = resolve(listing, path).ok()?;
        let recorded = match &found.record {
            Some(_) if is_damaged => return None,
            Some(record) if record.version() == version => return record.sha256.map(Recorded::Current),
            Some(record) => record.sha256.map(Recorded::Unverified),
            None => settled_tree
                .filter(|tree| tree.manifest.as_ref().is_some_and(|own| own.lacks(listing, &found)))
                .map(|_| Recorded::Stray),
        };
        self.request_check(project, path);
        recorded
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
    pub verdicts: Mutex<Verdicts>,
    pub statuses: Mutex<BTreeMap<String, Status>>,
    pub changes: watch::Sender<()>,
    pub slots: Semaphore,
    /// Asks idle workers to delete unassigned projects and replaced files now.
    pub reclaim: Notify,
    /// They hold this for reading while they do.
    pub reclaiming: RwLock<()>,
    pub options: Mutex<Options>,
    pub turns: watch::Sender<Option<Turns>>,
}

impl Shared {
    /// The wall clock in Unix seconds.
    pub fn now(&self) -> i64 {
        self.clock.now_micros() / 1_000_000
    }

    pub fn assignment(&self) -> Arc<Assignment> {
        self.assignment.borrow().clone()
    }

    /// The published tree's listing, which is loaded on first use.
    pub fn listing(&self, project: &str) -> Option<Arc<OnceLock<Listing>>> {
        let listing = self.statuses.lock().get(project)?.listing.clone();
        listing.get_or_init(|| Trees::load(&self.root.join("work").join(project)).live);
        Some(listing)
    }

    pub async fn reclaim_space(&self) {
        self.reclaim.notify_waiters();
        sleep(RECLAIM_DELAY).await;
        drop(self.reclaiming.write().await);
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
            if let Some(budget) = assignment.node.disk.filter(|budget| used.saturating_add(bytes) > budget.0)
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
