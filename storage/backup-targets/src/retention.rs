//! Prunes a target by the rules in force, and names what a shorter retention will delete.

use crate::jobs::THREADS;
use crate::service::Backups;
use crate::state::{GRANTS, TARGETS, Target, subject};
use std::time::Duration;
use stead_auth::Caller;
use stead_backup::{BackupError, Repository};
use stead_cron::Rule;
use stead_event::Timestamp;
use stead_module::loss::{Loss, Losses, Part, Proposal};
use stead_module::resources::{self, ScheduleDefinition, Value, decode};
use stead_module::retention::{Holds, RetentionHeld, delayed_loss, shorter_schedule};
use stead_module::{Failure, Host};
use stead_units::Period;

/// Rewriting a pack costs a download and an upload.
const COMPACT_PERCENT: u8 = 50;
/// The time that an assessment waits for the list of a target's snapshots.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// The number and creation time of each snapshot, oldest first. One with a damaged manifest cannot be restored.
fn snapshot_times(repository: &Repository) -> Result<Vec<(u64, Timestamp)>, BackupError> {
    let mut times = Vec::new();
    for number in repository.numbers()? {
        match repository.snapshot(number) {
            Ok(snapshot) => times.push((number, snapshot.created)),
            Err(BackupError::Damaged(why)) => tracing::warn!(number, why, "ignoring a damaged snapshot"),
            Err(error) => return Err(error),
        }
    }
    Ok(times)
}

/// Deletes the snapshots that neither the schedule nor a held one keeps.
pub fn prune(host: &Host, target: &Target, repository: &Repository) -> Result<(), BackupError> {
    let created = Vec::from_iter(snapshot_times(repository)?.into_iter().map(|(_, time)| time));
    let retention = target.holds.retention(&target.schedule.rule(), &created, host.context());
    repository.retain(retention, COMPACT_PERCENT).map(drop)
}

pub fn assess<'a>(host: &'a Host, proposal: &'a Proposal) -> Losses<'a> {
    Box::pin(async move {
        let loss = match proposal {
            Proposal::Define { kind, name, values } if kind == "backup-target" => {
                host.require::<Backups>()?.schedule_loss(name, values).await?
            }
            Proposal::Define { kind, name, values } if kind == "friend" => {
                host.require::<Backups>()?.friend_loss(name, decode(&values["retention"])?)?
            }
            _ => None,
        };
        Ok(Vec::from_iter(loss))
    })
}

impl Backups {
    /// Lets a target's next backup prune by its configured schedule alone.
    pub async fn end_holds(&self, caller: &Caller, name: &str) -> Result<(), Failure> {
        if !self.target(name)?.0.holds.is_empty() {
            let event = RetentionHeld::<Rule> { holds: Holds::default() };
            // The revision of the subject `target/NAME` must stay that of the last `TargetSet`.
            self.append(caller, &subject("holds", name), None, &event).await?;
        }
        Ok(())
    }

    async fn schedule_loss(&self, name: &str, values: &Value) -> resources::Result<Option<Loss>> {
        let Some(target) = self.tables()?.get(&TARGETS, name)? else {
            return Ok(None);
        };
        let old = target.schedule.rule();
        let new = ScheduleDefinition::changed_rule(&old, &values["schedule"])?;
        let Some(new) = new.filter(|new| new.shortens(&old)) else {
            return Ok(None);
        };

        // The schedule of an unreachable target can still be changed. The loss then states only the new limits.
        let mut snapshots = Vec::new();
        if target.last_snapshot > 0 {
            match tokio::time::timeout(LIST_TIMEOUT, self.snapshot_names(name)).await {
                Ok(Ok(listed)) => snapshots = listed,
                Ok(Err(failure)) => {
                    tracing::warn!(name, error = failure.message, "cannot list the snapshots")
                }
                Err(_) => tracing::warn!(name, "listing the snapshots timed out"),
            }
        }
        Ok(shorter_schedule(&self.host, format!("backup-target/{name}"), &old, &new, &snapshots)?)
    }

    async fn snapshot_names(&self, name: &str) -> Result<Vec<(String, Timestamp)>, Failure> {
        let (_, kit) = self.target(name)?;
        let repository = self.connector(name).await?.read(&kit).await?;
        let times = THREADS.run(move || snapshot_times(&repository)).await?;
        Ok(times.into_iter().map(|(number, time)| (format!("snapshot {number}"), time)).collect())
    }

    fn friend_loss(&self, name: &str, period: Period) -> Result<Option<Loss>, Failure> {
        let grant = self.tables()?.get(&GRANTS, name)?;
        if grant.is_none_or(|grant| period.0 >= grant.retention_secs) {
            return Ok(None);
        }

        let detail = format!("the backups that the friend deleted more than {period} ago");
        delayed_loss(&self.host, format!("friend/{name}"), Part::History, detail).map(Some)
    }
}
