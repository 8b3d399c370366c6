//! Scheduled snapshots.

use crate::service::{Volumes, invalid};
use crate::snapshots::MAX_SNAPSHOTS;
use crate::state::{Schedule, SnapshotDeleted, Volume};
use std::sync::Arc;
use stead_cron::Calendar;
use stead_event::Timestamp;
use stead_module::jobs::{Job, Jobs};
use stead_module::{Failure, codes};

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

fn job_of(name: &str, volume: &Volume, now: Timestamp) -> Option<Job> {
    let schedule = volume.schedule.as_ref()?;
    let calendar = schedule.calendar();
    let mut job =
        Job::new("volume-snapshot", name, (schedule.every_secs, &calendar), volume.last_scheduled, now);
    job.keeps = Some(calendar.describe_retention(schedule.keep as usize));
    Some(job)
}

#[stead_module::async_trait]
impl Jobs for Volumes {
    fn jobs(&self) -> Result<Vec<Job>, Failure> {
        let now = self.host.context().now();
        Ok(self.list()?.iter().filter_map(|(name, volume)| job_of(name, volume, now)).collect())
    }

    /// Takes a snapshot and deletes the expired ones, atomically.
    async fn run_job(self: Arc<Self>, job: &Job) -> Result<(), Failure> {
        let name = &job.name;
        self.sync(name).await?;
        let change = self.change(&self.system, name, |current, transaction| {
            let now = self.host.context().now();
            let is_due = job_of(name, &current.volume, now).is_some_and(|job| job.is_due(now));
            let schedule = current.volume.schedule.as_ref().filter(|_| is_due);
            let schedule = schedule.ok_or_else(|| Failure::new(codes::PRECONDITION, "no snapshot is due"))?;
            let mut retention = schedule.calendar().retention(schedule.keep as usize);
            let mut expired = current.snapshots()?;
            retention.keep(now);
            expired.reverse();
            expired.retain(|(_, snapshot)| snapshot.scheduled && !retention.keep(snapshot.created));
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
