//! Scheduled snapshots.

use crate::service::{MAX_SNAPSHOTS, Result, Snapshots};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use stead_cron::Calendar;
use stead_event::Via;
use stead_module::Failure;
use stead_module::api::ApiError;
use stead_module::auth::Permission;
use stead_module::auth::{Caller, Identity};
use stead_module::codes::{self, Code};
use stead_module::health::{self, Check};
use stead_module::jobs::{Job, Jobs};
use stead_module::state::{EventKind, Table};
use stead_view::names::SnapshotRecord;

/// By bucket name.
pub const SCHEDULES: Table<Scheduled> = Table::new("schedules");
/// The last schedule of each bucket that has none now. The next one inherits its rules.
pub const STOPPED: Table<Scheduled> = Table::new("stopped");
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

fn scheduler() -> Caller {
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
        if let Some(new) = &mut schedule {
            new.resolve(
                self.schedule(&SCHEDULES, bucket)?.or(self.schedule(&STOPPED, bucket)?),
                self.host.context().now(),
            )?;
        }
        let mut transaction = self.host.state().transaction(caller);
        transaction
            .append(bucket, &Scheduled { bucket_id: self.bucket_id(bucket)?, schedule })
            .map_err(Failure::from)?;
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

    /// A bucket's job, and its expired snapshots.
    fn plan(&self, bucket: &str, schedule: &SnapshotSchedule) -> Result<(Job, Vec<SnapshotRecord>)> {
        let (mut snapshots, calendar) = (self.list(bucket)?, schedule.calendar());
        snapshots.retain(|snapshot| snapshot.name.starts_with(PREFIX));
        snapshots.reverse();
        let (last, mut retention) =
            (snapshots.first().map(|newest| newest.created), calendar.retention(schedule.keep));
        let mut job = Job::new(
            "bucket-snapshot",
            bucket,
            (schedule.every_secs, &calendar),
            last,
            self.host.context().now(),
        );
        job.keeps = Some(calendar.describe_retention(schedule.keep));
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
                Ok(None) if self.list(&bucket).is_ok_and(|all| all.len() < MAX_SNAPSHOTS) => {
                    health::ok(&name, "the first scheduled snapshot is pending")
                }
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
            // Stricter rules apply at once.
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
        // Deleting may make the room that the new snapshot lacked.
        for expired in self.plan(bucket, &schedule)?.1 {
            self.delete(&scheduler(), bucket, &expired.name).await?;
        }
        Ok(created?)
    }
}
