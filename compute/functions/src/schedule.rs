//! Calls functions on their schedules.

use crate::runtime::Functions;
use crate::state::{Function, Scheduled};
use std::sync::Arc;
use stead_event::Timestamp;
use stead_module::jobs::{Job, Jobs};
use stead_module::{Failure, Host};

fn job_of(name: &str, function: &Function, now: Timestamp) -> Option<Job> {
    let (every_secs, calendar) = (
        function.settings.every_secs?,
        function.settings.calendar.clone().unwrap_or_default(),
    );
    // A cron expression does not apply to the time before its deployment.
    let since = match calendar.cron {
        Some(_) if function.deployed <= now => function.scheduled.max(function.deployed),
        _ => function.scheduled,
    };
    let mut job = Job::new("function", name, (every_secs, &calendar), Some(since), now);
    job.last_run = function.has_run.then_some(function.scheduled);
    Some(job)
}

#[stead_module::async_trait]
impl Jobs for Functions {
    fn jobs(&self) -> Result<Vec<Job>, Failure> {
        let now = self.host.context().now();
        Ok(self
            .list()?
            .iter()
            .filter_map(|(name, function)| job_of(name, function, now))
            .collect())
    }

    /// Records the call first, so that only one node makes it.
    async fn run_job(self: Arc<Self>, job: &Job) -> Result<(), Failure> {
        let revision = self.host.state().read(&self.system).await?.revision(&job.name)?;
        let (function, now) = (self.find(&job.name)?, self.host.context().now());
        if !job_of(&job.name, &function, now).is_some_and(|job| job.is_due(now)) {
            return Ok(());
        }
        self.append(&job.name, Some(revision), &Scheduled {}).await?;
        self.trigger(&job.name, function, "schedule", "{}".into()).await
    }

    fn concurrency(&self) -> usize {
        crate::api::MAX_FUNCTIONS
    }

    async fn is_responsible(&self, _: &Host) -> bool {
        self.is_elected().await
    }
}
