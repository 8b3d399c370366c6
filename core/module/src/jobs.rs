//! Runs and lists scheduled jobs.
//!
//! A module derives each job's last and next run from its replicated state, so any member can list and continue them.
//! Only the retries and the latest error are local.

use crate::roles::Role;
use crate::{Failure, Host, Registry, codes, text};
use futures::future::OptionFuture;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use stead_cron::Calendar;
use stead_event::Timestamp;
use stead_runtime::Backoff;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep};

/// The delay after a change to the log, and between checks of a due job that cannot start.
const POLL: Duration = Duration::from_secs(1);
/// The clock may be set, or the machine suspended, during a wait.
const MAX_WAIT: Duration = Duration::from_secs(10);
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(60));

/// One scheduled job.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ScheduledJob")]
#[non_exhaustive]
pub struct Job {
    /// The job type, such as `backup`.
    pub kind: String,
    /// The resource that it acts on. Each runs one job at a time.
    pub name: String,
    /// Its interval or cron expression, for people.
    pub schedule: String,
    /// Its retention rules, for people.
    pub keeps: Option<String>,
    /// Its last recorded run.
    #[schemars(with = "Option<String>")]
    pub last_run: Option<Timestamp>,
    /// Null while it is paused.
    #[schemars(with = "Option<String>")]
    pub next_run: Option<Timestamp>,
    /// Whether it is running now.
    pub running: bool,
    /// Why its last attempt failed.
    pub error: Option<String>,
}

impl Job {
    /// A job that follows an interval, or the calendar's cron expression.
    pub fn new(
        kind: &str,
        name: &str,
        (every_secs, calendar): (u64, &Calendar),
        last_run: Option<Timestamp>,
        now: Timestamp,
    ) -> Self {
        Self {
            kind: kind.into(),
            name: name.into(),
            schedule: describe(every_secs, calendar),
            last_run,
            next_run: Some(calendar.next_run(every_secs, last_run, now)),
            ..Self::default()
        }
    }

    /// Whether its next run has come.
    pub fn is_due(&self, now: Timestamp) -> bool {
        self.next_run.is_some_and(|next| next <= now)
    }
}

/// A schedule in words: `every 6 h`, or `at 0 3 * * * (Europe/Berlin)`.
pub fn describe(every_secs: u64, calendar: &Calendar) -> String {
    match &calendar.cron {
        Some(cron) => format!("at {cron} ({})", calendar.time_zone.as_deref().unwrap_or("UTC")),
        None => format!("every {}", text::duration(every_secs)),
    }
}

crate::events! {
    /// A marker without effect. Only earlier releases write it, and their logs must still open.
    "calendar-set" CalendarSet {}
}

/// The scheduled jobs of a module.
#[crate::async_trait]
pub trait Jobs: Send + Sync {
    /// Reads the local state. If several jobs of one resource are due, the first runs.
    fn jobs(&self) -> Result<Vec<Job>, Failure>;

    /// Runs a job, and records the run. Two nodes can overlap during an election, so it must check that the job is
    /// still due. A failed precondition is not reported.
    async fn run_job(self: Arc<Self>, job: &Job) -> Result<(), Failure>;

    /// The number of jobs that may run at once.
    fn concurrency(&self) -> usize {
        1
    }

    /// The role whose holder starts a job. Several jobs can share one.
    fn role(&self, host: &Host, _job: &Job) -> Role {
        Role::new(format!("{} jobs", host.name())).follow_leader()
    }
}

type List = dyn Fn() -> Result<Vec<Job>, Failure> + Send + Sync;

struct JobList(Box<List>);

impl Registry {
    /// Lists jobs that their owner starts itself.
    pub fn add_jobs(
        &self,
        owner: &'static str,
        list: impl Fn() -> Result<Vec<Job>, Failure> + Send + Sync + 'static,
    ) {
        self.provide(owner, Arc::new(JobList(Box::new(list))));
    }

    /// The jobs of all modules, as this node sees them.
    pub fn jobs(&self) -> Result<Vec<Job>, Failure> {
        let lists: Result<Vec<_>, _> = self.services::<JobList>().iter().map(|list| list.0()).collect();
        Ok(lists?.concat())
    }
}

/// This node's latest attempt for a resource.
struct Attempt {
    job: Job,
    /// `None` while it runs.
    ended: Option<(Timestamp, Instant)>,
    /// Consecutive attempts at the same run, and the delay before another.
    count: u32,
    delay: Duration,
}

/// Starts one module's jobs.
pub struct Runner {
    host: Host,
    source: Arc<dyn Jobs>,
    attempts: Mutex<HashMap<String, Attempt>>,
    slots: Semaphore,
    finished: Notify,
}

impl Host {
    /// Runs and lists a module's jobs until the module stops.
    pub fn run_jobs(&self, source: Arc<dyn Jobs>) -> Arc<Runner> {
        let runner = Arc::new(Runner {
            host: self.clone(),
            slots: Semaphore::new(source.concurrency()),
            source,
            attempts: Mutex::default(),
            finished: Notify::new(),
        });
        let listed = runner.clone();
        self.registry().add_jobs(self.name(), move || listed.list());

        let offered = runner.clone();
        self.offer_roles(move || {
            // The runner logs this error.
            let mut jobs = offered.source.jobs().unwrap_or_default();
            jobs.retain(|job| job.next_run.is_some());
            offered.by_role(jobs).map(|(role, _)| role).collect()
        });

        self.spawn("jobs", runner.clone().run());
        runner
    }
}

impl Runner {
    /// The jobs, with the state of this node's attempts.
    pub fn list(&self) -> Result<Vec<Job>, Failure> {
        let (mut jobs, mut attempts) = (self.source.jobs()?, self.attempts.lock());
        attempts.retain(|name, attempt| {
            let Some(job) = jobs.iter_mut().find(|job| job.name == *name && job.kind == attempt.job.kind)
            else {
                return attempt.ended.is_none();
            };
            // Another node has run it since.
            if attempt
                .ended
                .is_some_and(|(ended, _)| job.last_run > Some(ended) && job.last_run != attempt.job.last_run)
            {
                return false;
            }
            job.running = attempt.ended.is_none();
            job.error = attempt.job.error.clone().or(job.error.take());
            true
        });
        Ok(jobs)
    }

    async fn run(self: Arc<Self>) {
        self.host.registry().promoted().await;
        let context = self.host.context();
        // A setting can hold a schedule, and settings are not in the event log.
        let effective = self.host.registry().service::<crate::settings::Effective>();
        let mut settings = effective.map(|effective| effective.values.changes());
        loop {
            let head = context.tail.head(&context.tenant).seq;
            let wait = self.start_due_jobs().await.unwrap_or_else(|failure| {
                tracing::debug!(
                    module = self.host.name(),
                    error = failure.message,
                    "cannot list the scheduled jobs"
                );
                Some(MAX_WAIT)
            });
            let changed = async {
                context.tail.wait_past(&context.tenant, head).await;
                sleep(POLL).await;
            };
            tokio::select! {
                () = changed => {}
                Some(()) = OptionFuture::from(settings.as_mut().map(|changes| changes.next())) => {}
                () = self.finished.notified() => {}
                () = sleep(wait.unwrap_or_default()), if wait.is_some() => {}
            }
        }
    }

    /// Returns the time until the next check, unless nothing is scheduled.
    async fn start_due_jobs(self: &Arc<Self>) -> Result<Option<Duration>, Failure> {
        let (jobs, now) = (self.list()?, self.host.context().now());
        let until = |next: Timestamp| {
            u64::try_from(next.as_micros() - now.as_micros() - 1).map_or(POLL, Duration::from_micros)
        };
        let wait = jobs.iter().filter_map(|job| job.next_run.map(until)).min();
        let due = Vec::from_iter(jobs.into_iter().filter(|job| job.is_due(now) && !job.running));

        // Without a leader, no run could be recorded.
        if self.host.cluster().leader_name().is_some() {
            for (role, jobs) in self.by_role(due) {
                if self.host.role_holder(&role).await.as_ref() == Some(&self.host.context().node) {
                    jobs.into_iter().for_each(|job| self.start(job));
                }
            }
        }
        Ok(wait.map(|wait| wait.min(MAX_WAIT)))
    }

    fn by_role(&self, jobs: Vec<Job>) -> impl Iterator<Item = (Role, Vec<Job>)> + use<> {
        let mut groups = BTreeMap::new();
        for job in jobs {
            let role = self.source.role(&self.host, &job);
            groups.entry(role.name().to_owned()).or_insert((role, Vec::new())).1.push(job);
        }
        groups.into_values()
    }

    fn start(self: &Arc<Self>, job: Job) {
        let (mut attempts, mut count) = (self.attempts.lock(), 1);
        if let Some(previous) = attempts.get(&job.name) {
            let is_retry = (&previous.job.kind, previous.job.last_run) == (&job.kind, job.last_run);
            if previous.ended.is_none_or(|(_, ended)| is_retry && ended.elapsed() < previous.delay) {
                return;
            }
            count += if is_retry { previous.count } else { 0 };
        }
        let (this, delay) = (self.clone(), BACKOFF.delay(count, &self.host.context().rng));
        attempts.insert(job.name.clone(), Attempt { job: job.clone(), ended: None, count, delay });
        self.host.spawn("job", async move {
            let _slot = this.slots.acquire().await;
            let failure = this.source.clone().run_job(&job).await.err();
            let error =
                failure.filter(|failure| !failure.is(codes::PRECONDITION)).map(|failure| failure.message);
            if let Some(error) = &error {
                tracing::warn!(job.kind, job.name, error, "a scheduled job failed");
            }
            if let Some(attempt) = this.attempts.lock().get_mut(&job.name) {
                (attempt.job.error, attempt.ended) =
                    (error, Some((this.host.context().now(), Instant::now())));
            }
            this.finished.notify_one();
        });
    }
}
