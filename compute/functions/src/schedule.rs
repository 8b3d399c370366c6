//! Calls functions on their schedules.
//!
//! A node claims each call before it makes it. A frequent function gets one event an hour, and claims the calls in between
//! with the members' counters, which keeps them out of the permanent log.

use crate::runtime::Functions;
use crate::state::{Function, Scheduled};
use std::sync::Arc;
use stead_accounts::Accounts;
use stead_event::Timestamp;
use stead_module::jobs::{Job, Jobs};
use stead_module::roles::Role;
use stead_module::{Failure, Host};

const LOG_INTERVAL_SECS: i64 = 3600;

/// This node's last attempt to claim a call with the counters.
#[derive(Clone, Copy)]
pub struct Claim {
    at: Timestamp,
    granted: bool,
}

fn job_of(name: &str, function: &Function, claim: Option<&Claim>, now: Timestamp) -> Option<Job> {
    let (every_secs, calendar) =
        (function.settings.every_secs?, function.settings.calendar.clone().unwrap_or_default());
    // A cron expression does not apply to the time before its deployment.
    let since = match calendar.cron {
        Some(_) if function.deployed <= now => function.scheduled.max(function.deployed),
        _ => function.scheduled,
    };
    let claim = claim.filter(|claim| (since..=now).contains(&claim.at));
    let since = claim.map_or(since, |claim| claim.at);
    let mut job = Job::new("function", name, (every_secs, &calendar), Some(since), now);
    job.last_run = match claim {
        Some(Claim { at, granted: true }) => Some(*at),
        _ => function.has_run.then_some(function.scheduled),
    };
    Some(job)
}

impl Functions {
    /// Whether the counters grant a call. `None` if only an event can.
    async fn claim(&self, name: &str, function: &Function, due: Timestamp, now: Timestamp) -> Option<bool> {
        let period = function.scheduled..function.scheduled.plus_secs(2 * LOG_INTERVAL_SECS);
        if !function.has_run
            || function.settings.every_secs? >= LOG_INTERVAL_SECS as u64
            || !period.contains(&now)
        {
            return None;
        }
        let accounts = self.host.require::<Accounts>().ok()?;
        let series = format!("function {name} {}", period.start);
        let granted = accounts.is_first_use(&series, due.as_micros() as u64, period.end).await?;
        let mut claims = self.claims.lock();
        claims.retain(|_, claim| now < claim.at.plus_secs(2 * LOG_INTERVAL_SECS));
        claims.insert(name.to_owned(), Claim { at: now, granted });
        Some(granted)
    }
}

#[stead_module::async_trait]
impl Jobs for Functions {
    fn jobs(&self) -> Result<Vec<Job>, Failure> {
        let now = self.host.context().now();
        Ok(self
            .list()?
            .iter()
            .filter_map(|(name, function)| job_of(name, function, self.claims.lock().get(name), now))
            .collect())
    }

    async fn run_job(self: Arc<Self>, job: &Job) -> Result<(), Failure> {
        let revision = self.host.state().read(&self.system).await?.revision(&job.name)?;
        let (function, now) = (self.find(&job.name)?, self.host.context().now());
        let current = job_of(&job.name, &function, self.claims.lock().get(&job.name), now);
        let Some(due) = current.and_then(|job| job.next_run).filter(|due| *due <= now) else {
            return Ok(());
        };
        match self.claim(&job.name, &function, due, now).await {
            Some(false) => return Ok(()),
            Some(true) if now < function.scheduled.plus_secs(LOG_INTERVAL_SECS) => {}
            _ => self.append(&job.name, Some(revision), &Scheduled {}).await?,
        }
        self.trigger(&job.name, function, "schedule", "{}".into()).await
    }

    fn concurrency(&self) -> usize {
        crate::api::MAX_FUNCTIONS
    }

    fn role(&self, _: &Host, _: &Job) -> Role {
        Role::new("function schedules")
    }
}
