//! Starts jobs when they are due, and turns their results into health checks and metrics.

use crate::TARGET_FAILED;
use crate::service::{Backups, own_caller};
use crate::state::{Job, JobState, Target, TargetSet, subject};
use std::sync::Arc;
use std::time::Duration;
use stead_event::Timestamp;
use stead_metrics::prometheus_client::metrics::family::Family;
use stead_metrics::prometheus_client::metrics::gauge::Gauge;
use stead_module::Failure;
use stead_module::health::{self, Check};
use stead_module::text::moment;

const TICK: Duration = Duration::from_secs(5);
const CHECK_SECONDS: u64 = 6 * 3600;
const RETRY_SECONDS: u64 = 15 * 60;
/// A test restore downloads everything.
const TEST_RETRY_SECONDS: u64 = 24 * 3600;
const JOBS: [(Job, &str); 3] = [
    (Job::Backup, "backup"),
    (Job::Test, "test restore"),
    (Job::Check, "spot check"),
];

/// Whether this many seconds have passed. A time in the future came from a wrong clock, and must not postpone a job.
fn has_passed(since: Option<Timestamp>, seconds: u64, now: Timestamp) -> bool {
    since.is_none_or(|since| since > now.plus_secs(60) || since.plus_secs(seconds as i64) <= now)
}

impl Target {
    fn job(&self, job: Job) -> JobState {
        self.jobs.get(&job).cloned().unwrap_or_default()
    }

    /// The most important job that is due.
    fn due(&self, now: Timestamp) -> Option<Job> {
        let every = self.schedule.every_secs.filter(|_| !self.paused)?;
        let backed_up = self.job(Job::Backup).succeeded;
        let is_due = |job| {
            let JobState {
                started, succeeded, ..
            } = self.job(job);
            let (since, interval, retry) = match job {
                // A finding is repaired without waiting for the next interval.
                Job::Backup if self.has_failed(Job::Check) || self.has_failed(Job::Test) => {
                    (None, every, RETRY_SECONDS)
                }
                Job::Backup => (succeeded, every, RETRY_SECONDS),
                Job::Test => (
                    succeeded,
                    backed_up.and(self.schedule.test_every_secs)?,
                    TEST_RETRY_SECONDS,
                ),
                // Every backup includes a spot check.
                Job::Check => (succeeded.max(Some(backed_up?)), CHECK_SECONDS, RETRY_SECONDS),
            };
            Some(has_passed(since, interval, now) && has_passed(started, retry.min(interval), now))
        };
        // Backups that take longer than their interval must not starve the test.
        [Job::Test, Job::Backup, Job::Check]
            .into_iter()
            .find(|job| is_due(*job) == Some(true))
    }

    fn has_failed(&self, job: Job) -> bool {
        self.job(job).outcome.is_some_and(|outcome| outcome.damaged)
    }

    /// The target's health check.
    pub fn health(&self, name: &str, now: Timestamp) -> Check {
        let (check, backup) = (format!("backup-{name}"), self.job(Job::Backup));
        let create = format!("run `stead backup create --target {name}`");
        let outcomes = || {
            JOBS.into_iter()
                .filter_map(|(job, label)| Some((label, self.job(job).outcome?)))
        };
        let (since, last) = (
            backup.succeeded.unwrap_or(self.changed.1),
            backup.succeeded.map(moment),
        );
        let last = last.map_or("no backup has finished yet".into(), |at| {
            format!("the last backup is from {at} UTC")
        });
        let (message, next) = if self.paused {
            (
                format!("backups to {name} are paused, because this cluster was restored"),
                format!("if the original cluster is gone, run `stead backup target set {name} --resume`"),
            )
        } else if let Some((label, error)) =
            outcomes().find_map(|(label, outcome)| Some((label, outcome.error?)))
        {
            (
                format!("the {label} of target {name} failed: {error}"),
                format!("fix the cause, then {create}"),
            )
        } else if self
            .schedule
            .every_secs
            .is_some_and(|every| since.plus_secs(2 * every as i64 + 3600) < now)
        {
            (format!("backups to {name} are overdue: {last}"), create)
        } else if let Some(warning) = outcomes().find_map(|(_, outcome)| outcome.warning) {
            (
                format!("backup target {name}: {warning}"),
                "check the storage; the next run without a finding clears this".into(),
            )
        } else if !self.kit_printed {
            (
                format!("the recovery kit of backup target {name} is new and was not printed"),
                format!("run `stead backup kit {name}`, and keep the kit away from this cluster"),
            )
        } else {
            let tested = self
                .job(Job::Test)
                .succeeded
                .map_or("never".into(), |at| format!("{} UTC", moment(at)));
            return health::ok(&check, format!("{last}; last test restore: {tested}"));
        };
        health::warn(&check, message, next)
    }
}

pub fn start(backups: &Arc<Backups>) {
    let (host, succeeded) = (&backups.host, Family::<[(&str, String); 2], Gauge>::default());
    host.context().metrics.register(host.name(), |registry| {
        registry.register(
            "last_success_timestamp_seconds",
            "Start of a job's last successful run; 0 if there is none",
            succeeded.clone(),
        );
    });
    let checked = backups.clone();
    host.health_check(move || {
        let (targets, now) = (
            checked.targets().unwrap_or_default(),
            checked.host.context().now(),
        );
        succeeded.clear();
        for ((name, target), (job, _)) in targets.iter().flat_map(|target| JOBS.map(|job| (target, job))) {
            let labels = [
                ("target", name.clone()),
                ("kind", format!("{job:?}").to_lowercase()),
            ];
            succeeded.get_or_create(&labels).set(
                target
                    .job(job)
                    .succeeded
                    .map_or(0, |at| at.as_micros() / 1_000_000),
            );
        }
        let checks = targets
            .iter()
            .map(|(name, target)| target.health(name, now))
            .chain(checked.hosting.health());
        checks.map(|check| (TARGET_FAILED.code, check)).collect()
    });
    let backups = backups.clone();
    host.spawn_on_leader("backup-schedule", move || {
        let backups = backups.clone();
        async move {
            loop {
                if let Err(failure) = backups.start_due_jobs().await {
                    tracing::debug!(failure.message, "cannot schedule backups");
                }
                tokio::time::sleep(TICK).await;
            }
        }
    });
}

impl Backups {
    async fn start_due_jobs(self: &Arc<Self>) -> Result<(), Failure> {
        for (name, target) in self.targets()? {
            if target.changed.0 <= self.restored_at {
                let event = TargetSet {
                    sealed: target.sealed,
                    schedule: target.schedule,
                    paused: true,
                    new_kit: false,
                    owner: None,
                };
                self.append(
                    &own_caller(),
                    &subject("target", &name),
                    Some(target.changed.0),
                    &event,
                )
                .await?;
            } else if let Some(job) = target.due(self.host.context().now())
                && !self.running_jobs().await.contains(&name)
            {
                let backups = self.clone();
                self.host.spawn("backup-job", async move {
                    if let Err(failure) = backups.run(&name, job, Arc::new(drop)).await {
                        tracing::warn!(name, failure.message, "cannot run a backup job");
                    }
                });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{Outcome, Schedule};

    #[test]
    fn jobs_follow_their_intervals_and_survive_wrong_clocks() {
        let hours = |hours: i64| Timestamp::from_micros(1_800_000_000_000_000).plus_secs(hours * 3600);
        let done = |at| JobState {
            started: Some(hours(at)),
            succeeded: Some(hours(at)),
            outcome: Some(Outcome::default()),
        };
        let mut target = Target {
            sealed: String::new(),
            schedule: Schedule::default(),
            changed: (1, hours(0)),
            paused: false,
            kit_printed: true,
            jobs: Default::default(),
            owner: String::new(),
            taken_over: false,
            last_snapshot: 0,
            damaged: false,
        };
        assert_eq!(target.due(hours(0)), Some(Job::Backup));
        target.jobs.insert(Job::Backup, done(0));
        assert_eq!(target.due(hours(1)), Some(Job::Test));
        target.jobs.insert(Job::Test, done(1));
        assert_eq!(
            [2, 6, 24, -48].map(|at| target.due(hours(at))),
            [None, Some(Job::Check), Some(Job::Backup), Some(Job::Test)]
        );
        assert!(target.health("a", hours(48)).next.is_empty());
        assert!(target.health("a", hours(50)).message.contains("overdue"));
        target.paused = true;
        assert_eq!(target.due(hours(24)), None);
    }
}
