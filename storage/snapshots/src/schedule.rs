//! Scheduled snapshots. Retention is a count, so a wrong clock cannot expire them all.

use crate::service::{MAX_SNAPSHOTS, Result, Snapshots};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use stead_event::Via;
use stead_module::Failure;
use stead_module::api::ApiError;
use stead_module::auth::{Caller, Identity};
use stead_module::codes::{self, Code};
use stead_module::health::{self, Check};
use stead_module::state::{EventKind, Table};
use stead_view::names::SnapshotRecord;

/// By bucket name.
pub const SCHEDULES: Table<Scheduled> = Table::new("schedules");
/// Only snapshots with this prefix count as scheduled, and expire.
pub const PREFIX: &str = "auto-";
const POLL_SECONDS: u64 = 5;

#[derive(Clone, Copy, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SnapshotSchedule {
    pub every_secs: u64,
    /// The number of scheduled snapshots to keep.
    pub keep: usize,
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
    Caller::new(
        Identity::local("node"),
        Via {
            protocol: "schedule".into(),
            ..Via::default()
        },
    )
}

impl Snapshots {
    pub async fn set_schedule(
        &self,
        caller: &Caller,
        bucket: &str,
        schedule: Option<SnapshotSchedule>,
    ) -> Result<()> {
        self.host.context().authorize_administrator(&caller.identity)?;
        if schedule.is_some_and(|schedule| {
            !(1..=366 * 86_400).contains(&schedule.every_secs) || !(1..MAX_SNAPSHOTS).contains(&schedule.keep)
        }) {
            return Err(ApiError::invalid(format!(
                "a schedule needs an interval of 1 second to 1 year, and keeps 1 to {} snapshots",
                MAX_SNAPSHOTS - 1
            )));
        }
        let mut transaction = self.host.state().transaction(caller);
        transaction
            .append(
                bucket,
                &Scheduled {
                    bucket_id: self.bucket_id(bucket)?,
                    schedule,
                },
            )
            .map_err(Failure::from)?;
        Ok(transaction.commit().await.map(drop).map_err(Failure::from)?)
    }

    pub fn schedules(&self) -> Result<Vec<(String, SnapshotSchedule)>> {
        let rows = self
            .host
            .state()
            .read_local(&scheduler())
            .and_then(|tables| tables.scan(&SCHEDULES, b"", None, usize::MAX));
        let schedules = rows
            .map_err(Failure::from)?
            .into_iter()
            .filter_map(|(bucket, row)| {
                let bucket = String::from_utf8(bucket)
                    .ok()
                    .filter(|bucket| self.bucket_id(bucket).is_ok_and(|id| id == row.bucket_id))?;
                Some((bucket, row.schedule?))
            });
        Ok(schedules.collect())
    }

    /// A bucket's scheduled snapshots, and the seconds between now and the newest. A clock that was set back counts too.
    fn scheduled(&self, bucket: &str) -> Result<(Vec<SnapshotRecord>, Option<u64>)> {
        let mut snapshots = self.list(bucket)?;
        snapshots.retain(|snapshot| snapshot.name.starts_with(PREFIX));
        let age = snapshots.last().map(|newest| {
            newest
                .created
                .as_secs()
                .abs_diff(self.host.context().now().as_secs())
        });
        Ok((snapshots, age))
    }

    pub async fn run_schedules(self: Arc<Self>) {
        loop {
            let mut pause = POLL_SECONDS;
            for (bucket, schedule) in self.schedules().unwrap_or_default() {
                match self.run_schedule(&bucket, schedule).await {
                    Ok(()) => pause = pause.min(schedule.every_secs),
                    Err(error) => {
                        tracing::warn!(bucket, error = %Failure::from(error).message, "a scheduled snapshot failed")
                    }
                }
            }
            tokio::time::sleep(Duration::from_secs(pause)).await;
        }
    }

    async fn run_schedule(&self, bucket: &str, schedule: SnapshotSchedule) -> Result<()> {
        if self
            .scheduled(bucket)?
            .1
            .is_none_or(|age| age >= schedule.every_secs)
        {
            self.create(&scheduler(), bucket, &format!("{PREFIX}{}", self.timestamp()))
                .await?;
        }
        for expired in self.scheduled(bucket)?.0.iter().rev().skip(schedule.keep) {
            self.delete(&scheduler(), bucket, &expired.name).await?;
        }
        Ok(())
    }

    /// Reports nothing without schedules.
    pub fn health(&self) -> Vec<(Code, Check)> {
        let check = |(bucket, schedule): (String, SnapshotSchedule)| {
            let name = format!("snapshots-{bucket}");
            let check = match self.scheduled(&bucket).map(|(_, age)| age) {
                Ok(Some(age)) if age <= 2 * schedule.every_secs + 60 => {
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
        self.schedules()
            .unwrap_or_default()
            .into_iter()
            .map(check)
            .collect()
    }
}
