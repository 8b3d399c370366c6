//! Schedules one project. A single task runs all its operations, so they never overlap.

use crate::attempt::{Attempt, settings_hash};
use crate::error::{Error, LOCAL, NO_SPACE, Result};
use crate::store::{State, Store};
use crate::supervisor::Shared;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::LazyLock;
use std::time::Duration;
use stead_mirror_fleet::{AssignedProject, Assignment, ProjectReport, SyncState};
use stead_runtime::TaskKind;
use stead_runtime::{Backoff, Rng};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

/// How long replaced trees and superseded packages remain.
const GRACE_PERIOD: Duration = Duration::from_hours(6);
/// Frequent syncs shorten the grace period, because each retired tree costs a copy of all directories.
const MAX_RETIRED_TREES: usize = 24;
/// How long an unassigned project remains, unless its space is needed.
const UNASSIGNED_RETENTION: Duration = Duration::from_hours(24);
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(30), Duration::from_hours(1));
/// A deadline is computed repeatedly, so its jitter varies only between nodes.
static JITTER_SEED: LazyLock<u64> = LazyLock::new(|| u64::from_le_bytes(Rng::system().bytes()));

/// A project's report, with monotonic times.
#[derive(Default)]
pub struct Status {
    stored: ProjectReport,
    syncing: bool,
    succeeded: Option<Instant>,
    started: Option<Instant>,
    ended: Option<Instant>,
    due: Option<Instant>,
    pub transferred: u64,
    /// The project's share of the disk budget.
    pub reserved: u64,
}

impl Status {
    pub fn report(&self) -> ProjectReport {
        let age = |time: Option<Instant>| time.map(|time| time.elapsed().as_secs());
        ProjectReport {
            state: match &self.stored {
                _ if self.syncing => SyncState::Syncing,
                stored if stored.error.is_some() => SyncState::Failed,
                stored if stored.revision.is_some() => SyncState::Synced,
                _ => SyncState::Pending,
            },
            success_age_secs: age(self.succeeded),
            started_age_secs: age(self.started),
            ended_age_secs: age(self.ended),
            next_sync_secs: self.due.map(|due| (due - Instant::now()).as_secs()),
            transferred_bytes: self.transferred,
            ..self.stored.clone()
        }
    }

    /// Shows the state of a project that is not syncing.
    fn load(&mut self, state: &State) {
        let tree = state.tree.clone().unwrap_or_default();
        self.syncing = false;
        self.reserved = tree.bytes;
        self.stored = ProjectReport {
            error: state.error.clone(),
            revision: state.tree.is_some().then_some(tree.revision),
            selection: tree.selection,
            bytes: tree.bytes,
            files: tree.files,
            subtree_bytes: tree.subtree_bytes,
            samples: tree.samples,
            completed_request: state.completed_request,
            pending_deletion: state.pending_deletion.clone(),
            ..ProjectReport::default()
        };
    }
}

pub struct Worker {
    shared: Arc<Shared>,
    name: String,
    /// Shared only with the thread that this worker is waiting for.
    store: Arc<Mutex<Store>>,
    /// The job of the last finished attempt, and when it ended.
    last: Option<(AssignedProject, Instant)>,
    failures: u32,
    /// When each generation's grace period ends, oldest first. A restart renews it.
    expiries: VecDeque<(u64, Instant)>,
}

impl Worker {
    pub fn new(shared: Arc<Shared>, name: &str) -> (Self, Status) {
        let mut store = Store::open(&shared.root, name);
        if let Err(error) = shared.directory.check().and_then(|()| store.recover()) {
            store.state.error = Some(Error::from(error).into());
        }
        // A time in the future means that the clock is wrong, so the age is unknown.
        let age = store
            .state
            .succeeded_at
            .and_then(|time| u64::try_from(shared.now() - time).ok());
        let mut status = Status {
            succeeded: age.and_then(|age| Instant::now().checked_sub(Duration::from_secs(age))),
            ..Status::default()
        };
        status.load(&store.state);
        let worker = Self {
            shared,
            name: name.into(),
            expiries: [(store.generation(), Instant::now() + GRACE_PERIOD)].into(),
            store: Arc::new(Mutex::new(store)),
            last: None,
            failures: 0,
        };
        (worker, status)
    }

    pub async fn run(mut self) {
        let mut shutdown = self.shared.tasks.shutdown_signal();
        tokio::select! {
            () = shutdown.wait() => {}
            () = self.schedule() => {}
        }
    }

    async fn schedule(&mut self) {
        let shared = self.shared.clone();
        let mut assignments = shared.assignment.subscribe();
        let mut delete_at = None;
        loop {
            let assignment = assignments.borrow_and_update().clone();
            let job = assignment.projects.get(&self.name);
            let is_unassigned = job.is_none() && !assignment.projects.is_empty();
            if is_unassigned && delete_at.is_none() && self.store.lock().state.tree.is_some() {
                tracing::warn!(
                    project = self.name,
                    "the project is not assigned; deleting it in 24 hours"
                );
            }
            delete_at = is_unassigned.then(|| delete_at.unwrap_or(Instant::now() + UNASSIGNED_RETENTION));
            let due = job.and_then(|job| self.due(job));
            shared.with_status(&self.name, |status| status.due = due);
            let slot = async {
                until(due).await;
                shared.slots.acquire().await
            };
            tokio::select! {
                biased;
                _ = assignments.changed() => {}
                () = shared.reclaim.notified(), if is_unassigned => delete_at = Some(Instant::now()),
                () = until(delete_at) => {
                    (delete_at, self.last) = (None, None);
                    self.expiries.clear();
                    self.clean_up(Store::delete).await;
                }
                () = until(self.expiries.front().map(|(_, time)| *time)) => self.expire_oldest().await,
                _slot = slot => if let Some(job) = job {
                    self.sync(job).await;
                },
            }
        }
    }

    /// When the next attempt should start.
    fn due(&self, job: &AssignedProject) -> Option<Instant> {
        let interval = job.project.schedule.interval();
        let now = Some(Instant::now());
        let state = &self.store.lock().state;
        let is_confirmed = state
            .pending_deletion
            .as_ref()
            .is_some_and(|deletion| job.confirmed_deletion.as_ref() == Some(&deletion.id));
        // A restored cluster may count from a lower number.
        if job.sync_request != state.completed_request || is_confirmed {
            return now;
        }
        // Each attempt downloads the discarded stage again, so retry early only once, after space is reclaimed.
        let lacks_space = state
            .error
            .as_ref()
            .is_some_and(|error| error.code == NO_SPACE.code.0);
        let failures = if lacks_space && self.failures > 1 {
            0
        } else {
            self.failures
        };
        match &self.last {
            Some((last, ended)) if same_settings(last, job) => ended.checked_add(delay(interval?, failures)),
            _ => interval.and(now),
        }
    }

    async fn sync(&mut self, job: &AssignedProject) {
        let cancel = CancellationToken::new();
        let _cancel_on_shutdown = cancel.clone().drop_guard();
        let generation = self.store.lock().generation();
        self.announce(|status| (status.syncing, status.started) = (true, Some(Instant::now())));
        let result = self.attempt(job, &cancel).await;
        let (now, published) = (Instant::now(), self.store.lock().generation());
        if !cancel.is_cancelled() {
            self.last = Some((job.clone(), now));
            self.record(job.sync_request, result.clone()).await;
        }
        let due = self.due(job);
        self.announce(|status| {
            status.load(&self.store.lock().state);
            status.succeeded = result.is_ok().then_some(now).or(status.succeeded);
            (status.ended, status.due) = (Some(now), due);
        });
        if published != generation {
            tracing::info!(
                project = self.name,
                generation = published,
                "published a new tree"
            );
            self.expiries.push_back((published, now + GRACE_PERIOD));
        }
        if self.expiries.len() > MAX_RETIRED_TREES {
            self.expire_oldest().await;
        }
    }

    /// Runs an attempt, and cancels it if the project is changed or unassigned.
    async fn attempt(&self, job: &AssignedProject, cancel: &CancellationToken) -> Result {
        let attempt = Attempt {
            shared: self.shared.clone(),
            name: self.name.clone(),
            job: job.clone(),
            cancel: cancel.clone(),
            deadline: Instant::now() + job.project.max_duration.duration(),
            runtime: tokio::runtime::Handle::current(),
            checksum: false.into(),
        };
        let mut running = std::pin::pin!(self.on_thread(move |store| attempt.run(store)));
        let mut assignments = self.shared.assignment.subscribe();
        let is_obsolete = |new: &Arc<Assignment>| {
            new.projects
                .get(&self.name)
                .is_none_or(|new| !same_settings(new, job))
        };
        tokio::select! {
            result = &mut running => return result,
            _ = assignments.wait_for(is_obsolete) => cancel.cancel(),
        }
        running.await
    }

    async fn record(&mut self, request: u64, result: Result) {
        {
            let state = &mut self.store.lock().state;
            if let Err(error) = &result {
                tracing::warn!(project = self.name, %error, "sync failed");
                self.failures += 1;
            } else {
                (state.succeeded_at, state.pending_deletion) = (Some(self.shared.now()), None);
                self.failures = 0;
            }
            state.completed_request = request;
            state.error = result.err().map(Into::into);
        }
        if let Err(error) = self.on_thread(|store| Ok(store.save()?)).await {
            tracing::warn!(project = self.name, %error, "cannot save the sync status");
        }
    }

    async fn expire_oldest(&mut self) {
        if let Some((generation, _)) = self.expiries.pop_front() {
            self.clean_up(move |store| store.expire(generation)).await;
        }
    }

    async fn clean_up(&self, work: impl FnOnce(&mut Store) -> std::io::Result<()> + Send + 'static) {
        if let Err(error) = self.on_thread(|store| Ok(work(store)?)).await {
            tracing::warn!(project = self.name, %error, "cannot delete old files");
        }
        self.announce(|status| status.load(&self.store.lock().state));
    }

    fn announce(&self, update: impl FnOnce(&mut Status)) {
        self.shared.with_status(&self.name, update);
        self.shared.changes.send_replace(());
    }

    /// Runs work that may take hours, and so must not occupy the blocking pool or delay the exit.
    async fn on_thread(&self, work: impl FnOnce(&mut Store) -> Result + Send + 'static) -> Result {
        let (store, (sender, receiver)) = (self.store.clone(), oneshot::channel());
        let shared = self.shared.clone();
        self.shared
            .tasks
            .thread(TaskKind::Background, "mirror sync", move || {
                let checked = shared.directory.check().map_err(Error::from);
                let result = checked.and_then(|()| work(&mut store.lock()));
                let _ = sender.send(result);
            })?;
        receiver
            .await
            .map_err(|_| Error::new(&LOCAL, "the sync thread panicked"))?
    }
}

/// Whether two jobs run the same sync. Siblings, requests, schedules and descriptions may differ.
fn same_settings(a: &AssignedProject, b: &AssignedProject) -> bool {
    let settings = |job: &AssignedProject| {
        let project = &job.project;
        (
            settings_hash(job),
            project.bandwidth_limit,
            project.timeout,
            project.max_delete_percent,
        )
    };
    settings(a) == settings(b)
}

/// The pause after an attempt: the interval, or an exponential backoff that never exceeds it.
fn delay(interval: Duration, failures: u32) -> Duration {
    match failures {
        0 => interval,
        _ => BACKOFF.delay(failures, &Rng::seeded(*JITTER_SEED)).min(interval),
    }
}

async fn until(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_back_off_up_to_an_hour_or_the_interval() {
        for (interval, expected) in [
            (14_400, [14_400..=14_400, 22..=30, 45..=60, 90..=120, 2700..=3600]),
            (90, [90..=90, 22..=30, 45..=60, 90..=90, 90..=90]),
        ] {
            for (failures, range) in [0, 1, 2, 3, 1000].into_iter().zip(expected) {
                assert!(range.contains(&delay(Duration::from_secs(interval), failures).as_secs()));
            }
        }
    }
}
