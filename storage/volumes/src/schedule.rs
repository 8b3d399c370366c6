//! Scheduled snapshots.

use crate::service::{Current, Volumes, invalid};
use crate::snapshots::MAX_SNAPSHOTS;
use crate::state::{Schedule, SnapshotDeleted, Volume};
use crate::undo::EXPIRY_JOB;
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use stead_cron::Calendar;
use stead_event::Timestamp;
use stead_module::jobs::{Job, Jobs};
use stead_module::state::{StateError, Transaction};
use stead_module::{Failure, Host, codes};

const MAX_KEPT: u32 = MAX_SNAPSHOTS / 2;

impl Schedule {
    /// Validates a request that replaces `current`.
    pub fn resolve(mut self, current: Option<Self>, now: Timestamp) -> Result<Self, Failure> {
        let current = current.map(|old| (old.every_secs, old.calendar));
        (self.every_secs, self.calendar) =
            Calendar::resolve((self.every_secs, self.calendar), current, now).map_err(invalid)?;
        let total = self.keep.saturating_add(self.calendar().extra_snapshots() as u32);
        if self.every_secs == 0 || self.keep == 0 || total > MAX_KEPT {
            return Err(invalid(format!(
                "a schedule needs a cron expression or a positive interval, and keeps 1 to {MAX_KEPT} snapshots in all"
            )));
        }
        Ok(self)
    }
}

fn job_of(host: &Host, name: &str, volume: &Volume, now: Timestamp) -> Option<Job> {
    let rule = volume.schedule.as_ref()?.rule();
    let timing = (rule.every_secs, &rule.calendar);
    let mut job = Job::new("volume-snapshot", name, timing, volume.last_scheduled, now);
    job.keeps = Some(volume.holds.describe(&rule, host.context()));
    Some(job)
}

#[stead_module::async_trait]
impl Jobs for Volumes {
    fn jobs(&self) -> Result<Vec<Job>, Failure> {
        let now = self.host.context().now();
        let mut jobs = Vec::new();
        for (name, volume) in self.list()? {
            if volume.snapshots > 0 {
                jobs.extend(self.expiry_job(&name)?);
            }
            jobs.extend(job_of(&self.host, &name, &volume, now));
        }
        Ok(jobs)
    }

    /// Takes the due snapshots of a volume and of its workload's other volumes, and deletes the expired ones, atomically.
    async fn run_job(self: Arc<Self>, job: &Job) -> Result<(), Failure> {
        if job.kind == EXPIRY_JOB {
            return self.expire_undo_snapshots(&job.name).await;
        }

        let group = self.due_with(&job.name).await?;
        let _frozen = self.freeze_together(&group).await?;
        let results = join_all(Vec::from_iter(group.iter().map(|name| self.sync(name)))).await;
        let mut synced = Vec::new();
        for (name, result) in group.iter().zip(results) {
            match result {
                Ok(()) => synced.push(name),
                Err(failure) if *name == job.name => return Err(failure),
                // Its own job retries it, and reports the failure.
                Err(failure) => tracing::warn!(volume = name, error = failure.message, "skipping a snapshot"),
            }
        }

        // A transaction has a limited number of events. The next run deletes the rest.
        let max_deleted = MAX_KEPT as usize / synced.len();
        loop {
            let now = self.host.context().now();
            let mut transaction = self.host.state().transaction(&self.system);
            for name in &synced {
                let current = self.current(name).await?;
                self.add_scheduled(&current, &mut transaction, now, max_deleted)?;
            }
            match transaction.commit().await {
                Err(StateError::Conflict) => {}
                result => return Ok(result.map(drop)?),
            }
        }
    }
}

fn not_due() -> Failure {
    Failure::new(codes::PRECONDITION, "no snapshot is due")
}

impl Volumes {
    fn is_due(&self, name: &str, volume: &Volume, now: Timestamp) -> bool {
        job_of(&self.host, name, volume, now).is_some_and(|job| job.is_due(now))
    }

    /// A volume, and those of the same workload whose snapshots are also due.
    async fn due_with(&self, name: &str) -> Result<BTreeSet<String>, Failure> {
        self.host.context().caught_up().await?;
        let now = self.host.context().now();
        let user = self.user_of(name)?;

        let mut group = BTreeSet::new();
        for (other, volume) in self.list()? {
            if self.is_due(&other, &volume, now)
                && (other == name || (user.is_some() && self.user_of(&other)? == user))
            {
                group.insert(other);
            }
        }
        if !group.contains(name) {
            return Err(not_due());
        }
        Ok(group)
    }

    fn add_scheduled(
        &self,
        current: &Current,
        transaction: &mut Transaction,
        now: Timestamp,
        max_deleted: usize,
    ) -> Result<(), Failure> {
        let volume = &current.volume;
        let schedule = volume.schedule.as_ref().filter(|_| self.is_due(&current.name, volume, now));
        let schedule = schedule.ok_or_else(not_due)?;

        let mut expired = current.snapshots()?;
        expired.retain(|(_, snapshot)| snapshot.scheduled);
        let created = Vec::from_iter(expired.iter().map(|(_, snapshot)| snapshot.created).chain([now]));
        let mut retention = volume.holds.retention(&schedule.rule(), &created, self.host.context());
        retention.keep(now);
        expired.reverse();
        expired.retain(|(_, snapshot)| !retention.keep(snapshot.created));
        expired.truncate(max_deleted);

        let time = format!("{:.19}", now.to_string()).replace(['-', ':'], "").replace('T', "-");
        transaction.expect(&current.name, current.revision);
        current.add_snapshot(transaction, &format!("auto-{time}"), true, expired.len())?;
        for (snapshot, _) in expired {
            transaction.append(&current.name, &SnapshotDeleted { name: snapshot })?;
        }
        Ok(())
    }
}
