//! Schedules one project. A single task runs all its operations, so they never overlap.

use crate::attempt::{Attempt, settings_hash};
use crate::directory::has_entries;
use crate::error::{Error, LOCAL, Result};
use crate::status::Status;
use crate::store::{Store, adopted};
use crate::supervisor::Shared;
use crate::update::Outcome;
use futures::FutureExt;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::LazyLock;
use std::time::Duration;
use stead_mirror_fleet::Verdict;
use stead_mirror_fleet::turns::{Ticket, Turn};
use stead_mirror_fleet::{AssignedProject, Assignment};
use stead_runtime::TaskKind;
use stead_runtime::{Backoff, Rng};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

/// How long replaced trees and superseded packages remain.
const GRACE_PERIOD: Duration = Duration::from_hours(6);
/// Frequent publications shorten the grace period, which bounds the space for superseded files.
const MAX_RETAINED_GENERATIONS: usize = 24;
/// How long an unassigned project remains, unless its space is needed.
const UNASSIGNED_RETENTION: Duration = Duration::from_hours(24);
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(30), Duration::from_hours(1));
/// A broken repository is retried early this often. It may stay broken, and each retry costs the upstream a scan.
const PARTIAL_RETRIES: u32 = 3;
/// Turns depend on the reports of other edges, and a faulty one must not make this copy stale.
const MAX_TURN_WAIT: Duration = Duration::from_hours(4);
/// The first sync of another edge may take much longer.
const MAX_FIRST_TURN_WAIT: Duration = Duration::from_hours(48);
const MAX_SUSPECTS: usize = 8;
const ADOPTION_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A deadline is computed repeatedly, so its jitter varies only between nodes.
static JITTER_SEED: LazyLock<u64> = LazyLock::new(|| u64::from_le_bytes(Rng::system().bytes()));

pub struct Worker {
    shared: Arc<Shared>,
    name: String,
    /// Shared only with the thread that this worker is waiting for.
    store: Arc<Mutex<Store>>,
    /// The job of the last finished attempt, and when it ended.
    last: Option<(AssignedProject, Instant)>,
    failures: u32,
    /// Whether the last sync failed only for some repositories.
    is_partial: bool,
    /// If the last sync copied from a sibling, the age of that sibling's content.
    inherited_age: Option<Duration>,
    /// Set while the project waits for its turn.
    ticket: Option<Ticket>,
    waiting_since: Instant,
    /// Whether the sibling of the last turn was of no use.
    needs_upstream: bool,
    /// The number of attempts at a repair, while one is needed.
    repairs: Option<u32>,
    /// When each generation's grace period ends, oldest first. A restart renews it.
    expiries: VecDeque<(u64, Instant)>,
}

impl Worker {
    pub fn new(shared: Arc<Shared>, name: &str) -> (Self, Status) {
        let mut store = Store::open(&shared.root, name);
        if let Err(error) = shared.directory.check().and_then(|()| store.recover()) {
            tracing::warn!(project = name, %error, "cannot recover the project");
            store.state.error = Some(Error::from(error).into());
        }
        // A time in the future means that the clock is wrong, so the age is unknown.
        let age = store.state.succeeded_at.and_then(|time| u64::try_from(shared.now() - time).ok());
        let mut status = Status::default();
        status.succeeded = age.and_then(|age| Instant::now().checked_sub(Duration::from_secs(age)));
        status.load(&store.state);
        let worker = Self {
            shared,
            name: name.into(),
            expiries: [(store.generation(), Instant::now() + GRACE_PERIOD)].into(),
            store: Arc::new(Mutex::new(store)),
            last: None,
            failures: 0,
            is_partial: false,
            inherited_age: None,
            ticket: None,
            waiting_since: Instant::now(),
            needs_upstream: false,
            repairs: None,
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
        let mut next_check = Instant::now();
        let (sender, mut suspects) = mpsc::channel(MAX_SUSPECTS);
        shared.with_status(&self.name, |status| status.suspects = Some(sender));
        loop {
            let assignment = assignments.borrow_and_update().clone();
            let job = assignment.projects.get(&self.name);
            let needs_repair = self.verdict().repair.is_some() || self.store.lock().state.is_damaged;
            self.repairs = needs_repair.then_some(self.repairs.unwrap_or(0));
            let is_unassigned = job.is_none() && !assignment.projects.is_empty();
            if is_unassigned && delete_at.is_none() && self.store.lock().state.tree.is_some() {
                tracing::warn!(project = self.name, "the project is not assigned; deleting it in 24 hours");
            }
            delete_at = is_unassigned.then(|| delete_at.unwrap_or(Instant::now() + UNASSIGNED_RETENTION));
            let due = job.and_then(|job| self.due(job));
            shared.with_status(&self.name, |status| status.due = due);
            let is_due = due.is_some_and(|due| due <= Instant::now());
            self.request_turn(job.filter(|_| is_due));
            let (name, ticket) = (self.name.clone(), self.ticket);
            let limit = match self.store.lock().state.tree {
                Some(_) => self.waiting_since + MAX_TURN_WAIT,
                None => self.waiting_since + MAX_FIRST_TURN_WAIT,
            };
            let turn = async {
                match ticket {
                    Some(ticket) => shared.wait_for_turn(&name, ticket.id, limit).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                _ = assignments.changed() => {}
                () = shared.reclaim.notified() => {
                    let _reclaiming = shared.reclaiming.read().await;
                    match is_unassigned {
                        true => self.delete().await,
                        false => self.clean_up(|store| store.expire(store.generation())).await,
                    }
                }
                () = until(delete_at) => {
                    delete_at = None;
                    self.delete().await;
                }
                () = until(self.expiries.front().map(|(_, time)| *time)) => self.expire_oldest().await,
                () = self.adoption(), if job.is_some() => if let Some(job) = job {
                    self.adopt(job).await;
                },
                () = until(due), if !is_due => {}
                turn = turn => if let Some(job) = job {
                    self.sync(job, assignment.serial, turn).await;
                },
                Some(path) = sleep_until(next_check).then(|()| suspects.recv()) => {
                    next_check = self.check(path).await;
                }
            }
        }
    }

    fn verdict(&self) -> Verdict {
        let verdicts = self.shared.verdicts.lock();
        verdicts.get(&self.name).cloned().unwrap_or_default()
    }

    /// Checks a file that anyone may have reported. Returns the end of a pause that limits the disk load.
    async fn check(&self, path: PathBuf) -> Instant {
        let started = Instant::now();
        let shared = self.shared.clone();
        let name = self.name.clone();
        let checked = self.on_thread(move |store| {
            let listing = shared.listing(&name).unwrap_or_default();
            if store.state.is_damaged {
                return Ok(());
            }
            // The state of an earlier release has a tree, but no manifest.
            let mut is_damaged = store.state.tree.is_some() && !has_entries(&store.live)?;
            if !is_damaged && let Some((manifest, listing)) = store.manifest().zip(listing.get()) {
                is_damaged = manifest.is_damaged(store, listing, &path)?;
            }
            if is_damaged {
                tracing::warn!(project = name, ?path, "found a damaged file");
                store.state.is_damaged = true;
                shared.with_status(&name, |status| status.claim.is_damaged = true);
                store.save()?;
            }
            Ok(())
        });
        if let Err(error) = checked.await {
            tracing::warn!(project = self.name, %error, "cannot check a file");
        }
        started + started.elapsed() * 10
    }

    async fn delete(&mut self) {
        tracing::info!(project = self.name, "deleting an unassigned project");
        self.last = None;
        self.expiries.clear();
        self.clean_up(Store::delete).await;
    }

    /// Tells the cluster whether the project is due. A turn for other conditions is void.
    fn request_turn(&mut self, job: Option<&AssignedProject>) {
        let completed = self.store.lock().state.completed_request;
        if self.ticket.is_none() {
            self.waiting_since = Instant::now();
        }
        let ticket = job.map(|job| {
            let mut ticket = self.ticket.unwrap_or_default();
            ticket.request = Some(job.sync_request).filter(|request| *request != completed);
            ticket.needs_upstream =
                self.needs_upstream || self.repairs.is_some() || job.full_sync_request > completed;
            if Some(ticket) != self.ticket {
                ticket.id = u32::from_le_bytes(Rng::system().bytes());
            }
            ticket
        });
        if std::mem::replace(&mut self.ticket, ticket) != ticket {
            self.announce(|status| status.details.waiting = ticket);
        }
    }

    /// Returns once an adopted tree waits for a project that has none.
    async fn adoption(&self) {
        let tree = self.shared.root.join("trees").join(&self.name);
        while !tree.exists() {
            if adopted(&self.shared.root, &self.name).exists() && self.shared.directory.check().is_ok() {
                return;
            }
            tokio::time::sleep(ADOPTION_CHECK_INTERVAL).await;
        }
        std::future::pending().await
    }

    /// The tree counts as synced only after a comparison with the upstream.
    async fn adopt(&mut self, job: &AssignedProject) {
        self.request_turn(None);
        self.announce(|status| status.syncing = true);
        let cancel = CancellationToken::new();
        let _cancel_on_shutdown = cancel.clone().drop_guard();
        let attempt = self.new_attempt(job, &cancel);
        let error = self.on_thread(move |store| attempt.adopt(store)).await.unwrap_or_else(Some);
        if let Some(error) = &error {
            tracing::warn!(project = self.name, %error, "adoption failed");
        }
        (self.last, self.store.lock().state.error) = (None, error.map(Into::into));
        self.clean_up(|store| store.save()).await;
        // A failure may leave the adopted tree in place.
        tokio::time::sleep(ADOPTION_CHECK_INTERVAL).await;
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
        // Each attempt downloads the discarded files again, so retry early only once, after space is reclaimed.
        let lacks_space = state.lacks_space();
        let failures =
            if (lacks_space && self.failures > 1) || (self.is_partial && self.failures > PARTIAL_RETRIES) {
                0
            } else {
                self.failures
            };
        match &self.last {
            _ if self.needs_upstream || self.repairs == Some(0) => now,
            Some((last, ended)) if self.repairs.is_some() && same_settings(last, job) => {
                ended.checked_add(delay(interval.unwrap_or(Duration::MAX), self.repairs?))
            }
            Some((last, ended)) if same_settings(last, job) => ended.checked_add(match self.inherited_age {
                Some(age) => follow_delay(interval?, age),
                None => delay(interval?, failures),
            }),
            _ => interval.and(now),
        }
    }

    async fn sync(&mut self, job: &AssignedProject, serial: u64, turn: Turn) {
        let cancel = CancellationToken::new();
        let _cancel_on_shutdown = cancel.clone().drop_guard();
        let generation = self.store.lock().generation();
        self.ticket = None;
        self.announce(|status| {
            (status.details.waiting, status.details.turn) = (None, Some(turn.clone()));
            status.turn_started = Some(Instant::now());
        });
        let outcome = self.attempt(job, &turn, &cancel).await;
        let (now, published) = (Instant::now(), self.store.lock().generation());
        let age = Duration::from_secs(turn.checked_age_secs);
        self.needs_upstream = false;
        self.repairs = self.repairs.map(|count| count + 1);
        match (&turn.sibling, &outcome) {
            _ if cancel.is_cancelled() => {}
            (Some(sibling), Err(error)) if error.allows_failover() => {
                tracing::warn!(project = self.name, sibling = sibling.name, %error, "cannot fill from the sibling");
                self.needs_upstream = true;
            }
            (sibling, _) => {
                self.inherited_age = (sibling.is_some() && outcome.is_ok()).then_some(age);
                self.last = Some((job.clone(), now));
                self.record(job.sync_request, outcome.clone(), age).await;
            }
        }
        let (due, is_success) = (self.due(job), outcome.is_ok() && !self.needs_upstream);
        self.announce(|status| {
            status.load(&self.store.lock().state);
            (status.details.turn, status.turn_started) = (None, None);
            if is_success {
                status.succeeded = now.checked_sub(age);
                status.details.checked_serial =
                    Some(turn.sibling.as_ref().map_or(serial, |_| turn.checked_serial));
            }
            if turn.sibling.is_none() && !cancel.is_cancelled() {
                status.details.has_failed = !is_success;
            }
            (status.ended, status.due) = (Some(now), due);
        });
        if published != generation {
            tracing::info!(project = self.name, generation = published, "published a new tree");
            self.expiries.push_back((published, now + GRACE_PERIOD));
        }
        if self.expiries.len() > MAX_RETAINED_GENERATIONS {
            self.expire_oldest().await;
        }
    }

    fn new_attempt(&self, job: &AssignedProject, cancel: &CancellationToken) -> Attempt {
        Attempt {
            shared: self.shared.clone(),
            name: self.name.clone(),
            job: job.clone(),
            options: self.shared.options.lock().project(&self.name),
            cancel: cancel.clone(),
            deadline: Instant::now() + job.project.max_duration.duration(),
            runtime: tokio::runtime::Handle::current(),
            checksum: false.into(),
            verdict: self.verdict(),
            repairs: self.repairs.unwrap_or(0),
        }
    }

    /// Runs an attempt, and cancels it if the project is changed, unassigned or adopted.
    async fn attempt(&self, job: &AssignedProject, turn: &Turn, cancel: &CancellationToken) -> Outcome {
        let verdict = self.verdict();
        let mut running = std::pin::pin!(async {
            let Some(_slot) = cancel.run_until_cancelled(self.shared.slots.acquire()).await else {
                return Err(Error::new(&LOCAL, "the sync was cancelled"));
            };
            self.announce(|status| (status.syncing, status.started) = (true, Some(Instant::now())));
            let mut attempt = self.new_attempt(job, cancel);
            attempt.verdict = verdict;
            let sibling = turn.sibling.clone();
            self.on_thread(move |store| attempt.run(store, sibling.as_ref())).await
        });
        let mut assignments = self.shared.assignment.subscribe();
        let is_obsolete =
            |new: &Arc<Assignment>| new.projects.get(&self.name).is_none_or(|new| !same_settings(new, job));
        tokio::select! {
            result = &mut running => return result,
            _ = assignments.wait_for(is_obsolete) => cancel.cancel(),
            () = self.adoption() => cancel.cancel(),
        }
        running.await
    }

    async fn record(&mut self, request: u64, outcome: Outcome, age: Duration) {
        {
            let state = &mut self.store.lock().state;
            self.failures = match &outcome {
                Ok(None) => 0,
                _ => self.failures + 1,
            };
            self.is_partial = matches!(outcome, Ok(Some(_)));
            if outcome.is_ok() {
                state.succeeded_at = Some(self.shared.now().saturating_sub_unsigned(age.as_secs()));
            }
            state.completed_request = request;
            let error = outcome.unwrap_or_else(Some);
            if let Some(error) = &error {
                tracing::warn!(project = self.name, %error, "sync failed");
            }
            state.error = error.map(Into::into);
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
    async fn on_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Store) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (store, (sender, receiver)) = (self.store.clone(), oneshot::channel());
        let shared = self.shared.clone();
        self.shared.tasks.thread(TaskKind::Background, "mirror sync", move || {
            let checked = shared.directory.check().map_err(Error::from);
            let result = checked.and_then(|()| work(&mut store.lock()));
            let _ = sender.send(result);
        })?;
        receiver.await.map_err(|_| Error::new(&LOCAL, "the sync thread panicked"))?
    }
}

/// Whether two jobs run the same sync. Siblings, requests, schedules and descriptions may differ.
fn same_settings(a: &AssignedProject, b: &AssignedProject) -> bool {
    let settings = |job: &AssignedProject| {
        let project = &job.project;
        (settings_hash(job), project.bandwidth_limit, project.timeout, project.max_delete_percent)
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

/// The pause after copying content of this age. It ends shortly after the sibling's next sync begins.
fn follow_delay(interval: Duration, age: Duration) -> Duration {
    interval.saturating_sub(age) + interval / 1000 * (5 + (*JITTER_SEED % 45) as u32)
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
