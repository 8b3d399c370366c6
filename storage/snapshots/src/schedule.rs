//! Scheduled snapshots.

use crate::service::{MAX_SNAPSHOTS, Result, Snapshots};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use stead_cron::{Calendar, Rule};
use stead_event::Via;
use stead_module::Failure;
use stead_module::api::ApiError;
use stead_module::auth::Permission;
use stead_module::auth::{Caller, Identity};
use stead_module::codes::{self, Code};
use stead_module::health::{self, Check};
use stead_module::jobs::{Job, Jobs};
use stead_module::loss::Loss;
use stead_module::resources::{ScheduleDefinition, Value};
use stead_module::retention::{Holds, RetentionHeld, shorter_schedule};
use stead_module::state::{EventKind, Table};
use stead_view::names::SnapshotRecord;

/// By bucket name.
pub const SCHEDULES: Table<Scheduled> = Table::new("schedules");
/// The last schedule of each bucket that has none now. The next one inherits its rules.
pub const STOPPED: Table<Scheduled> = Table::new("stopped");
/// The longer rules that are still in force, by bucket id.
pub const HOLDS: Table<Holds<Rule>> = Table::new("holds");
/// Only snapshots with this prefix count as scheduled, and expire.
pub const PREFIX: &str = "auto-";

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SnapshotSchedule {
    #[serde(default)]
    pub every_secs: u64,
    /// The number of scheduled snapshots to keep.
    pub keep: usize,
    /// If a request omits it, the current one stays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calendar: Option<Calendar>,
}

impl SnapshotSchedule {
    /// Validates a request that replaces `current`.
    pub fn resolve(&mut self, current: Option<Self>, now: stead_event::Timestamp) -> Result<()> {
        let current = current.map(|old| (old.every_secs, old.calendar));
        (self.every_secs, self.calendar) =
            Calendar::resolve((self.every_secs, self.calendar.take()), current, now)
                .map_err(ApiError::invalid)?;
        let limit = MAX_SNAPSHOTS.saturating_sub(self.calendar().extra_snapshots());
        if !(1..=366 * 86_400).contains(&self.every_secs) || !(1..limit).contains(&self.keep) {
            return Err(ApiError::invalid(format!(
                "a schedule needs a cron expression or an interval of 1 second to 1 year, and keeps 1 to {} snapshots in all",
                MAX_SNAPSHOTS - 1
            )));
        }
        Ok(())
    }

    pub fn calendar(&self) -> Calendar {
        self.calendar.clone().unwrap_or_default()
    }

    fn rule(&self) -> Rule {
        Rule { every_secs: self.every_secs, keep: self.keep, calendar: self.calendar() }
    }
}

#[derive(Serialize, Deserialize)]
pub struct Scheduled {
    /// A new bucket of the same name has no schedule.
    pub bucket_id: u64,
    pub schedule: Option<SnapshotSchedule>,
}

impl EventKind for Scheduled {
    const KIND: &'static str = "scheduled";
}

pub fn scheduler() -> Caller {
    Caller::new(Identity::local("node"), Via { protocol: "schedule".into(), ..Via::default() })
}

impl Snapshots {
    pub async fn set_schedule(
        &self,
        caller: &Caller,
        bucket: &str,
        mut schedule: Option<SnapshotSchedule>,
    ) -> Result<()> {
        self.host.context().check_caller(&caller.identity)?;
        Permission::ManageSnapshots.require(&caller.identity)?;

        let bucket_id = self.bucket_id(bucket)?;
        let mut transaction = self.host.state().transaction(caller);
        if let Some(new) = &mut schedule {
            new.resolve(self.latest_schedule(bucket)?, self.host.context().now())?;
            let old = self.replaced_rule(bucket)?;
            if let Some(old) = old
                && let Some(holds) = self.holds(bucket)?.after_change(&old, &new.rule(), &self.host)?
            {
                transaction
                    .append(&bucket_id.to_string(), &RetentionHeld { holds })
                    .map_err(Failure::from)?;
            }
        }

        transaction.append(bucket, &Scheduled { bucket_id, schedule }).map_err(Failure::from)?;
        Ok(transaction.commit().await.map(drop).map_err(Failure::from)?)
    }

    pub fn schedules(&self, table: &Table<Scheduled>) -> Result<Vec<(String, SnapshotSchedule)>> {
        let rows = self
            .host
            .state()
            .read_local(&scheduler())
            .and_then(|tables| tables.scan(table, b"", None, usize::MAX));
        let names = self.host.context().views.names()?;
        let mut schedules = Vec::new();
        for (bucket, row) in rows.map_err(Failure::from)? {
            if let Ok(bucket) = String::from_utf8(bucket)
                && let Some(schedule) = row.schedule
                && names.bucket(&bucket)?.is_some_and(|record| record.id == row.bucket_id)
            {
                schedules.push((bucket, schedule));
            }
        }
        Ok(schedules)
    }

    fn schedule(&self, table: &Table<Scheduled>, bucket: &str) -> Result<Option<SnapshotSchedule>> {
        Ok(self
            .schedules(table)?
            .into_iter()
            .find_map(|(name, schedule)| (name == bucket).then_some(schedule)))
    }

    /// The current schedule, or else the one that was stopped.
    fn latest_schedule(&self, bucket: &str) -> Result<Option<SnapshotSchedule>> {
        Ok(self.schedule(&SCHEDULES, bucket)?.or(self.schedule(&STOPPED, bucket)?))
    }

    /// The rule that a new schedule replaces. Without an earlier schedule, all scheduled snapshots were kept.
    fn replaced_rule(&self, bucket: &str) -> Result<Option<Rule>> {
        if let Some(schedule) = self.latest_schedule(bucket)? {
            return Ok(Some(schedule.rule()));
        }

        let keep = self.scheduled_snapshots(bucket)?.len();
        Ok((keep > 0).then(|| Rule { keep, ..Rule::default() }))
    }

    fn holds(&self, bucket: &str) -> Result<Holds<Rule>> {
        let key = self.bucket_id(bucket)?.to_string();
        let holds = self.host.state().read_local(&scheduler()).and_then(|tables| tables.get(&HOLDS, &key));
        Ok(holds.map_err(Failure::from)?.unwrap_or_default())
    }

    /// Oldest first.
    fn scheduled_snapshots(&self, bucket: &str) -> Result<Vec<SnapshotRecord>> {
        let mut snapshots = self.list(bucket)?;
        snapshots.retain(|snapshot| snapshot.name.starts_with(PREFIX));
        Ok(snapshots)
    }

    /// The snapshots that a change to the keys of a bucket's schedule will delete.
    pub fn schedule_loss(&self, bucket: &str, changes: &Value) -> Result<Option<Loss>> {
        if !changes.is_object() || self.host.context().views.names()?.bucket(bucket)?.is_none() {
            return Ok(None);
        }
        let Some(old) = self.replaced_rule(bucket)? else {
            return Ok(None);
        };
        let Some(new) = ScheduleDefinition::changed_rule(&old, changes)? else {
            return Ok(None);
        };

        let snapshots = self.scheduled_snapshots(bucket)?.into_iter();
        let snapshots = Vec::from_iter(snapshots.map(|snapshot| (snapshot.name, snapshot.created)));
        Ok(shorter_schedule(&self.host, format!("bucket/{bucket}"), &old, &new, &snapshots)?)
    }

    /// A bucket's job, and its expired snapshots.
    fn plan(&self, bucket: &str, schedule: &SnapshotSchedule) -> Result<(Job, Vec<SnapshotRecord>)> {
        let context = self.host.context();
        let rule = schedule.rule();
        let holds = self.holds(bucket)?;
        let mut snapshots = self.scheduled_snapshots(bucket)?;
        let created = Vec::from_iter(snapshots.iter().map(|snapshot| snapshot.created));

        let timing = (rule.every_secs, &rule.calendar);
        let mut job = Job::new("bucket-snapshot", bucket, timing, created.last().copied(), context.now());
        job.keeps = Some(holds.describe(&rule, context));

        let mut retention = holds.retention(&rule, &created, context);
        snapshots.reverse();
        snapshots.retain(|snapshot| !retention.keep(snapshot.created));
        Ok((job, snapshots))
    }

    /// Reports nothing without schedules.
    pub fn health(&self) -> Vec<(Code, Check)> {
        let check = |(bucket, schedule): (String, SnapshotSchedule)| {
            let name = format!("snapshots-{bucket}");
            let check = match self.plan(&bucket, &schedule).map(|(job, _)| job.last_run) {
                Ok(Some(last))
                    if !schedule.calendar().is_overdue(
                        schedule.every_secs,
                        last,
                        60,
                        self.host.context().now(),
                    ) =>
                {
                    health::ok(&name, "snapshots are on schedule")
                }
                Ok(None) => health::ok(&name, "the first scheduled snapshot is pending"),
                _ => health::warn(
                    &name,
                    format!("scheduled snapshots of {bucket} are overdue"),
                    format!("run `stead snapshot create {bucket}` to see the cause"),
                ),
            };
            (codes::BUCKET_STATE, check)
        };
        self.schedules(&SCHEDULES)
            .inspect_err(
                |error| tracing::warn!(error = %error.body.detail, "cannot check snapshot schedules"),
            )
            .unwrap_or_default()
            .into_iter()
            .map(check)
            .collect()
    }
}

#[stead_module::async_trait]
impl Jobs for Snapshots {
    fn jobs(&self) -> std::result::Result<Vec<Job>, Failure> {
        let mut jobs = Vec::new();
        for (bucket, schedule) in self.schedules(&SCHEDULES)? {
            let (mut job, expired) = self.plan(&bucket, &schedule)?;
            // Snapshots also expire between runs, when a shorter rule takes effect.
            if !expired.is_empty() {
                job.next_run = Some(self.host.context().now());
            }
            jobs.push(job);
        }
        Ok(jobs)
    }

    async fn run_job(self: Arc<Self>, job: &Job) -> std::result::Result<(), Failure> {
        self.host.context().caught_up().await?;
        let (bucket, Some(schedule)) = (&job.name, self.schedule(&SCHEDULES, &job.name)?) else {
            return Ok(());
        };
        let mut created = Ok(());
        if self.plan(bucket, &schedule)?.0.is_due(self.host.context().now()) {
            created =
                self.create(&scheduler(), bucket, &format!("{PREFIX}{}", self.timestamp())).await.map(drop);
        }
        // Deleting may free the disk space that the new snapshot lacked.
        for expired in self.plan(bucket, &schedule)?.1 {
            self.delete(&scheduler(), bucket, &expired.name).await?;
        }
        Ok(created?)
    }
}
