//! Starts the runs of cron schedules. A node claims each run, and the log accepts one claim.

use crate::state::{CONFIGURED_AT, LAST_SCHEDULED, Pipeline, Pipelines, Scheduled};
use crate::trigger::Trigger;
use std::sync::Arc;
use stead_cron::Calendar;
use stead_event::Timestamp;
use stead_module::jobs::{Job, Jobs};
use stead_module::roles::Role;
use stead_module::state::StateError;
use stead_module::{Failure, Host};

/// Applies only if an expression matches no further date.
const FALLBACK_INTERVAL_SECS: u64 = u64::MAX;

fn calendar(pipeline: &Pipeline, expression: &str) -> Calendar {
    let mut calendar = Calendar::default();
    calendar.cron = Some(Vec::from_iter(expression.split_whitespace()).join(" "));
    calendar.time_zone.clone_from(&pipeline.time_zone);
    calendar
}

pub fn check(pipeline: &Pipeline, now: Timestamp) -> Result<(), String> {
    pipeline.cron.iter().try_for_each(|(name, expression)| {
        if !(1..=63).contains(&name.len()) || name.contains(char::is_control) {
            return Err("a schedule's name has 1 to 63 printable characters".into());
        }
        Calendar::resolve((0, Some(calendar(pipeline, expression))), None, now).map(drop)
    })
}

#[stead_module::async_trait]
impl Jobs for Pipelines {
    fn jobs(&self) -> Result<Vec<Job>, Failure> {
        let (tables, now) = (self.host.state().read_local(&self.system)?, self.host.context().now());
        let mut jobs = Vec::new();
        for pipeline in self.list()? {
            for (cron, expression) in &pipeline.cron {
                let name = format!("{}/{cron}", pipeline.name);
                let last_run = tables.get(&LAST_SCHEDULED, &name)?;
                // An expression does not apply to the time before it was set.
                let since = tables
                    .get(&CONFIGURED_AT, &pipeline.name)?
                    .filter(|at| *at <= now || last_run.is_none())
                    .max(last_run);
                let schedule = (FALLBACK_INTERVAL_SECS, &calendar(&pipeline, expression));
                let mut job = Job::new("pipeline", &name, schedule, since, now);
                job.last_run = last_run;
                jobs.push(job);
            }
        }
        Ok(jobs)
    }

    async fn run_job(self: Arc<Self>, job: &Job) -> Result<(), Failure> {
        let (name, cron) = job.name.split_once('/').unwrap_or_default();
        let revision = self.host.state().read(&self.system).await?.revision(name)?;
        let (pipeline, now) = (self.find(name)?.pipeline, self.host.context().now());
        if !self.jobs()?.iter().any(|current| current.name == job.name && current.is_due(now)) {
            return Ok(());
        }
        let mut transaction = self.host.state().transaction(&self.system);
        transaction.expect(name, revision);
        transaction.append(name, &Scheduled { cron: cron.into() })?;
        match transaction.commit().await {
            // The job is tried again if it is still due.
            Err(StateError::Conflict) => return Ok(()),
            result => result?,
        };
        let trigger = Trigger { cron: cron.into(), ..Trigger::on_branch("cron", &pipeline.branch) };
        self.start(&self.system, pipeline, trigger).await.map(drop)
    }

    /// The leader need not run this module.
    fn role(&self, _: &Host, _: &Job) -> Role {
        Role::new("pipeline schedules")
    }
}
