//! Scheduled snapshots.

use crate::service::{Volumes, invalid};
use crate::snapshots::MAX_SNAPSHOTS;
use crate::state::{Schedule, SnapshotDeleted, Volume};
use crate::undo::EXPIRY_JOB;
use std::sync::Arc;
use stead_cron::Calendar;
use stead_event::Timestamp;
use stead_module::jobs::{Job, Jobs};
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

    /// Takes a snapshot and deletes the expired ones, atomically.
    async fn run_job(self: Arc<Self>, job: &Job) -> Result<(), Failure> {
        let name = &job.name;
        if job.kind == EXPIRY_JOB {
            return self.expire_undo_snapshots(name).await;
        }

        self.sync(name).await?;
        let change = self.change(&self.system, name, |current, transaction| {
            let now = self.host.context().now();
            let is_due = job_of(&self.host, name, &current.volume, now).is_some_and(|job| job.is_due(now));
            let schedule = current.volume.schedule.as_ref().filter(|_| is_due);
            let schedule = schedule.ok_or_else(|| Failure::new(codes::PRECONDITION, "no snapshot is due"))?;

            let mut expired = current.snapshots()?;
            expired.retain(|(_, snapshot)| snapshot.scheduled);
            let created = Vec::from_iter(expired.iter().map(|(_, snapshot)| snapshot.created).chain([now]));
            let mut retention =
                current.volume.holds.retention(&schedule.rule(), &created, self.host.context());
            retention.keep(now);
            expired.reverse();
            expired.retain(|(_, snapshot)| !retention.keep(snapshot.created));
            // A transaction has a limited number of events. The next run deletes the rest.
            expired.truncate(MAX_KEPT as usize);

            let time = format!("{:.19}", now.to_string()).replace(['-', ':'], "").replace('T', "-");
            current.add_snapshot(transaction, &format!("auto-{time}"), true, expired.len())?;
            for (snapshot, _) in expired {
                transaction.append(name, &SnapshotDeleted { name: snapshot })?;
            }
            Ok(())
        });
        change.await
    }
}
