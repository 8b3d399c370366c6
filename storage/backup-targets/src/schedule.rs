//! Starts jobs when they are due, and turns their results into health checks and metrics.

use crate::TARGET_FAILED;
use crate::service::{Backups, own_caller};
use crate::state::{Job, JobState, Target, TargetSet, subject};
use std::sync::Arc;
use std::time::Duration;
use stead_cron::Calendar;
use stead_event::Timestamp;
use stead_metrics::prometheus_client::metrics::family::Family;
use stead_metrics::prometheus_client::metrics::gauge::Gauge;
use stead_module::health::{self, Check};
use stead_module::jobs::{self, Jobs};
use stead_module::roles::Role;
use stead_module::text::moment;
use stead_module::{Failure, Host};

const TICK: Duration = Duration::from_secs(5);
const CHECK_SECONDS: u64 = 6 * 3600;
const RETRY_SECONDS: u64 = 15 * 60;
/// An interrupted backup restarts at once, but only this often, in case the backup itself crashes the nodes.
const IMMEDIATE_RESTARTS: u32 = 2;
/// The interval between checks for a job that another request or node has started.
const BUSY_POLL: Duration = Duration::from_secs(1);
/// A test restore downloads everything.
const TEST_RETRY_SECONDS: u64 = 24 * 3600;
const JOBS: [(Job, &str); 3] =
    [(Job::Backup, "backup"), (Job::Test, "test restore"), (Job::Check, "spot check")];

/// By priority. Backups that take longer than their interval must not starve the test.
const KINDS: [(Job, &str); 3] =
    [(Job::Test, "backup-test"), (Job::Backup, "backup"), (Job::Check, "backup-check")];

impl Target {
    fn job(&self, job: Job) -> JobState {
        self.jobs.get(&job).cloned().unwrap_or_default()
    }

    /// The schedule of one of its jobs, unless that is off.
    fn scheduled(&self, name: &str, (job, kind): (Job, &str), now: Timestamp) -> Option<jobs::Job> {
        let (every, state, plain) = (self.schedule.every_secs?, self.job(job), Calendar::default());
        let (backed_up, calendar) = (self.job(Job::Backup).succeeded, self.schedule.calendar());
        let (since, timing, retry) = match job {
            Job::Backup if self.awaits_first_backup() => (None, (every, &calendar), RETRY_SECONDS),
            _ if self.awaits_first_backup() => return None,
            // A finding is repaired without waiting for the next interval.
            Job::Backup if self.has_failed(Job::Check) || self.has_failed(Job::Test) => {
                (None, (every, &calendar), RETRY_SECONDS)
            }
            Job::Backup => (state.succeeded, (every, &calendar), RETRY_SECONDS),
            Job::Test => {
                (state.succeeded, (backed_up.and(self.schedule.test_every_secs)?, &plain), TEST_RETRY_SECONDS)
            }
            // Every backup includes a spot check.
            Job::Check => (state.succeeded.max(Some(backed_up?)), (CHECK_SECONDS, &plain), RETRY_SECONDS),
        };

        // A running backup is due too. `run_job` waits for it, and starts again only if it ends without an outcome.
        let is_unfinished = job == Job::Backup && (1..=IMMEDIATE_RESTARTS).contains(&self.unfinished_backups);
        let retry = if is_unfinished { 0 } else { retry };

        let mut listed = jobs::Job::new(kind, name, timing, state.started, now);
        let earliest = listed.next_run?.min(plain.next_run(retry, state.started, now));
        listed.next_run = (!self.paused).then(|| timing.1.next_run(timing.0, since, now).max(earliest));
        listed.error = state.outcome.and_then(|outcome| outcome.error);
        Some(listed)
    }

    /// The most important job that is due.
    pub fn due(&self, now: Timestamp) -> Option<Job> {
        let is_due = |kind: &(Job, &str)| self.scheduled("", *kind, now).is_some_and(|job| job.is_due(now));
        KINDS.into_iter().find(is_due).map(|(job, _)| job)
    }

    fn has_failed(&self, job: Job) -> bool {
        self.job(job).outcome.is_some_and(|outcome| outcome.damaged)
    }

    /// The target's health check. `waiting` is the reason why no node can run its jobs.
    pub fn health(&self, name: &str, waiting: Option<Failure>, now: Timestamp) -> Check {
        let (check, backup) = (format!("backup-{name}"), self.job(Job::Backup));
        let create = format!("run `stead backup create --target {name}`");
        let outcomes = || JOBS.into_iter().filter_map(|(job, label)| Some((label, self.job(job).outcome?)));
        let (since, last) = (backup.succeeded.unwrap_or(self.changed.1), backup.succeeded.map(moment));
        let last =
            last.map_or("no backup has finished yet".into(), |at| format!("the last backup is from {at}"));
        let (message, next) = if self.paused {
            (
                format!("backups to {name} are paused, because this cluster was restored"),
                format!("if the original cluster is gone, run `stead backup target set {name} --resume`"),
            )
        } else if let Some(waiting) = waiting {
            (format!("{}; {last}", waiting.message), waiting.next)
        } else if let Some((label, error)) =
            outcomes().find_map(|(label, outcome)| Some((label, outcome.error?)))
        {
            (format!("the {label} of target {name} failed: {error}"), format!("fix the cause, then {create}"))
        } else if self
            .schedule
            .every_secs
            .is_some_and(|every| self.schedule.calendar().is_overdue(every, since, 3600, now))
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
        } else if self.awaits_first_backup() {
            (format!("backup target {name} has no snapshot for its new kit yet, so keep the old kit"), create)
        } else {
            let tested = self.job(Job::Test).succeeded.map_or("never".into(), moment);
            let mut check = health::ok(&check, format!("{last}; last test restore: {tested}"));
            if let Some(old) = self.old_kits.last() {
                check.message +=
                    &format!("; a replaced kit still reads the snapshots up to {}", old.last_snapshot);
                check.next = format!("to delete them, run `stead backup revoke-kit {name} --kit FILE`");
            }
            return check;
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
        let targets = checked
            .targets()
            .inspect_err(|error| tracing::warn!(%error, "cannot check the backup targets"))
            .unwrap_or_default();
        let now = checked.host.context().now();
        succeeded.clear();
        for ((name, target), (job, _)) in targets.iter().flat_map(|target| JOBS.map(|job| (target, job))) {
            let labels = [("target", name.clone()), ("kind", format!("{job:?}").to_lowercase())];
            succeeded
                .get_or_create(&labels)
                .set(target.job(job).succeeded.map_or(0, |at| at.as_micros() / 1_000_000));
        }
        let mut disk_warnings = checked.disk_warnings.lock().clone();
        let checks = targets
            .iter()
            .map(|(name, target)| target.health(name, checked.waiting(name), now))
            .chain(checked.hosting.health())
            .map(|check| (TARGET_FAILED.code, check));
        let advice = targets.iter().filter_map(|(name, _)| disk_warnings.remove(name));
        checks.chain(advice.map(|check| (stead_module::ADVICE.code, check))).collect()
    });
    host.run_jobs(backups.clone());
    let backups = backups.clone();
    host.spawn_on_leader("backup-pause", move || {
        let backups = backups.clone();
        async move {
            while let Err(failure) = backups.pause_restored_targets().await {
                tracing::warn!(failure.message, "cannot pause the restored backup targets");
                tokio::time::sleep(TICK).await;
            }
        }
    });
}

impl Backups {
    async fn pause_restored_targets(&self) -> Result<(), Failure> {
        for (name, target) in self.targets()? {
            if target.changed.0 <= self.restored_at {
                let event = TargetSet {
                    sealed: target.sealed,
                    schedule: target.schedule,
                    paused: true,
                    new_kit: false,
                    owner: None,
                    node: None,
                };
                self.append(&own_caller(), &subject("target", &name), Some(target.changed.0), &event).await?;
            }
        }
        Ok(())
    }
}

#[stead_module::async_trait]
impl Jobs for Backups {
    fn jobs(&self) -> Result<Vec<jobs::Job>, Failure> {
        let (now, mut jobs) = (self.host.context().now(), Vec::new());
        for (name, mut target) in self.targets()? {
            target.paused = self.is_paused(&target);
            for kind in KINDS {
                let Some(mut job) = target.scheduled(&name, kind, now) else {
                    continue;
                };
                if kind.0 == Job::Backup {
                    job.keeps = Some(target.holds.describe(&target.schedule.rule(), self.host.context()));
                }
                job.error = self.waiting(&name).map(|waiting| waiting.message).or(job.error);
                jobs.push(job);
            }
        }
        Ok(jobs)
    }

    async fn run_job(self: Arc<Self>, listed: &jobs::Job) -> Result<(), Failure> {
        // Returning instead would add the runner's backoff to the failover, if that job's node dies.
        while self.busy_members(&listed.name).await > 0 {
            tokio::time::sleep(BUSY_POLL).await;
        }

        // This node may not have applied that job's outcome yet.
        self.host.state().read(&own_caller()).await?;
        let due = self.target(&listed.name)?.0.due(self.host.context().now());
        match due {
            Some(job) => self.run(&listed.name, job, Arc::new(drop)).await.map(drop),
            None => Ok(()),
        }
    }

    fn concurrency(&self) -> usize {
        crate::service::MAX_ENTRIES
    }

    fn role(&self, _host: &Host, job: &jobs::Job) -> Role {
        self.target_role(&job.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{JobRan, Outcome, Schedule};

    fn hours(hours: i64) -> Timestamp {
        Timestamp::from_micros(1_800_000_000_000_000).plus_secs(hours * 3600)
    }

    fn new_target() -> Target {
        Target {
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
            old_kits: Vec::new(),
            holds: Default::default(),
            node: None,
            unfinished_backups: 0,
        }
    }

    #[test]
    fn an_interrupted_backup_restarts_at_once_but_not_forever() {
        let mut target = new_target();
        let mut is_due_after = |outcome: Option<Outcome>| {
            target.record(JobRan { job: Job::Backup, outcome, node: None }, hours(0));
            target.due(hours(0).plus_secs(1)).is_some()
        };

        assert!(is_due_after(None));
        assert!(!is_due_after(Some(Outcome { error: Some("full".into()), ..Outcome::default() })));
        assert_eq!([None, None, None].map(is_due_after), [true, true, false]);
        assert_eq!(target.due(hours(1)), Some(Job::Backup));
    }

    #[test]
    fn jobs_follow_their_intervals_and_survive_wrong_clocks() {
        let done = |at| JobState {
            started: Some(hours(at)),
            succeeded: Some(hours(at)),
            outcome: Some(Outcome::default()),
        };
        let mut target = new_target();
        assert_eq!(target.due(hours(0)), Some(Job::Backup));
        target.jobs.insert(Job::Backup, done(0));
        assert_eq!(target.due(hours(1)), Some(Job::Test));
        target.jobs.insert(Job::Test, done(1));
        assert_eq!(
            [2, 6, 24, -48].map(|at| target.due(hours(at))),
            [None, Some(Job::Check), Some(Job::Backup), Some(Job::Test)]
        );
        assert!(target.health("a", None, hours(48)).next.is_empty());
        assert!(target.health("a", None, hours(50)).message.contains("overdue"));
        target.paused = true;
        assert_eq!(target.due(hours(24)), None);
    }
}
