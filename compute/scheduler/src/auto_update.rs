//! Checks the images of all apps on a schedule, and updates the chosen apps one at a time.
//!
//! An update is an ordinary revision, so the coordinator takes its snapshot and handles a failed rollout.

mod deploy;

use crate::state::{WORKLOADS, key};
use crate::{FAILED, Scheduler, managed};
use std::sync::Arc;
use stead_cron::Calendar;
use stead_event::Timestamp;
use stead_module::codes::Code;
use stead_module::health::{self, Check};
use stead_module::jobs::{Job, Jobs};
use stead_module::roles::{Fit, Role};
use stead_module::state::{EventKind, Recorded, StateError, Table, Writer};
use stead_module::{Failure, Host};
use stead_workload::{Kind, Phase, Workload};

/// The last run for each app, by [`key`].
pub(crate) const RUNS: Table<(Timestamp, Checked)> = Table::new("update-runs");

stead_module::settings! {
    /// Scheduled updates of apps.
    pub(crate) struct Settings in "apps" {
        /// When to check the images of all apps ([apps.md](apps.md#scheduled-updates)). Off by default.
        live update_cron: Option<String> = None, format("cron expression");
        /// The time zone of that schedule. Defaults to UTC.
        live update_time_zone: Option<String> = None, format("IANA time zone");
        /// The apps that this schedule also updates. `*` means all apps without writable host paths.
        live auto_update: Vec<String> = Vec::new(), format("list of app names");
    }
    check |own: &Self| Calendar::resolve((0, Some(own.calendar())), None, Timestamp::default()).map(drop);
}

impl Settings {
    fn calendar(&self) -> Calendar {
        let mut calendar = Calendar::default();
        calendar.cron.clone_from(&self.update_cron);
        calendar.time_zone.clone_from(&self.update_time_zone);
        calendar
    }

    fn updates(&self, app: &Workload) -> bool {
        // A snapshot does not cover host paths.
        let is_pinned = app.services().any(|(_, service)| service.pinned);
        let selects = |entry: &String| *entry == app.name || (entry == "*" && !is_pinned);
        self.auto_update.iter().any(selects)
    }
}

stead_module::events! {
    /// The result of a run. It applies for as long as `revision` is current.
    "updates-checked" Checked { key: String, revision: u32, available: Option<String>, error: Option<String> }
}

pub(crate) fn fold(tables: &mut Writer<'_, '_>, event: Recorded<Checked>) -> Result<(), StateError> {
    let key = event.data.key.clone();
    match tables.get(&WORKLOADS, &key)? {
        Some(_) => tables.put(&RUNS, key, &(event.at, event.data)),
        None => Ok(()),
    }
}

/// Runs the schedule and its health check for as long as `host` runs.
pub fn schedule_updates(host: &Host) -> Result<(), Failure> {
    let updates = Arc::new(Updates(host.require()?));
    host.run_jobs(updates.clone());
    host.health_check(move || updates.health());
    Ok(())
}

struct Updates(Arc<Scheduler>);

impl Updates {
    /// Each app's job, and the images that its last run found but did not deploy.
    fn list(&self) -> Result<Vec<(Job, Option<String>)>, Failure> {
        let host = &self.0.host;
        let calendar = host.settings::<Settings>()?.calendar();
        let mut jobs = Vec::new();
        if calendar.cron.is_none() {
            return Ok(jobs);
        }
        let state = self.0.snapshot()?;
        let tables = host.state().read_local(&self.0.system)?;
        let now = host.context().now();
        let apps = state.active().filter(|one| one.kind == Kind::App);
        for app in apps.filter(|app| managed::refuse(&app.name).is_ok()) {
            let (last_run, result) = tables.get(&RUNS, key(Kind::App, &app.name))?.unzip();
            let result = result.filter(|result| result.revision == app.status.current);
            let mut job = Job::new("app-update", &app.name, (u64::MAX, &calendar), last_run, now);
            job.error = result.as_ref().and_then(|result| result.error.clone());
            jobs.push((job, result.and_then(|result| result.available)));
        }
        Ok(jobs)
    }

    fn unknown_apps(&self) -> Result<Vec<String>, Failure> {
        let mut names = self.0.host.settings::<Settings>()?.auto_update.clone();
        let state = self.0.snapshot()?;
        names.retain(|name| name != "*" && state.find(Kind::App, name).is_err());
        Ok(names)
    }

    fn health(&self) -> Vec<(Code, Check)> {
        let next = "see docs/reference/apps.md";
        let warn = |text: String| (FAILED, health::warn("app-updates", text, next));
        let check = |(job, available): (Job, Option<String>)| {
            if let Some(error) = job.error {
                return Some(warn(format!("cannot update app {}: {error}", job.name)));
            }
            let notice = format!("app {} has newer images: {}", job.name, available?);
            Some((FAILED, health::ok("app-versions", notice)))
        };
        let unknown = |name: String| warn(format!("apps.auto_update names the unknown app {name:?}"));
        match (self.list(), self.unknown_apps()) {
            (Ok(jobs), Ok(names)) => {
                let checks = jobs.into_iter().filter_map(check);
                checks.chain(names.into_iter().map(unknown)).collect()
            }
            (Err(failure), _) | (_, Err(failure)) => vec![warn(failure.message)],
        }
    }

    /// Adds the newer images that it does not deploy to `available`.
    async fn run(&self, job: &Job, available: &mut Vec<String>) -> Result<(), Failure> {
        let state = self.0.current().await?;
        let app = state.find(Kind::App, &job.name)?;
        if matches!(app.status.phase, Phase::Stopped | Phase::Removing) {
            return Ok(());
        }
        // The first run is due at once, which is outside the hours that the operator chose.
        let may_deploy = job.last_run.is_some() && self.0.host.settings::<Settings>()?.updates(app);
        let reports = self.0.image_reports(&self.0.system, app).await?;
        for report in &reports {
            let service = &report.service;
            available.extend(report.newer_tags.iter().map(|tag| format!("{service} {tag}")));
            if report.outdated && !may_deploy {
                available.push(format!("{service} (same tag)"));
            }
        }
        // The images of one app often need matching versions, so one failed check postpones all of them.
        if let Some(error) = reports.iter().find_map(|one| one.error.as_ref()) {
            return Err(Failure::new(FAILED, error));
        }
        if may_deploy && reports.iter().any(|one| one.outdated) {
            Box::pin(deploy::update(&self.0, app)).await?;
        }
        match reports.into_iter().find_map(|one| one.tags_error) {
            Some(error) => Err(Failure::new(FAILED, format!("cannot list versions: {error}"))),
            None => Ok(()),
        }
    }
}

#[stead_module::async_trait]
impl Jobs for Updates {
    fn jobs(&self) -> Result<Vec<Job>, Failure> {
        Ok(self.list()?.into_iter().map(|(job, _)| job).collect())
    }

    async fn run_job(self: Arc<Self>, job: &Job) -> Result<(), Failure> {
        let host = &self.0.host;
        host.context().caught_up().await?;
        let is_due = |own: &Job| own.name == job.name && own.is_due(host.context().now());
        if !self.jobs()?.iter().any(is_due) {
            return Ok(());
        }
        // A run that cannot be recorded would be repeated until it uses up the registry's rate limit.
        if job.last_run.is_none() && !host.state().is_supported(Checked::KIND).await {
            return Err(Failure::new(FAILED, "a member has not reported support for scheduled updates"));
        }
        let mut available = Vec::new();
        let result = self.run(job, &mut available).await;
        // A failure is recorded as a run, because quick retries would use up the registry's rate limit.
        let state = self.0.current().await?;
        let checked = Checked {
            key: key(Kind::App, &job.name),
            revision: state.find(Kind::App, &job.name)?.status.current,
            available: (!available.is_empty()).then(|| available.join(", ")),
            error: result.err().map(|failure| format!("{:.500}", failure.message)),
        };
        tracing::info!(app = job.name, error = checked.error, "checked for updates");
        let mut transaction = host.state().transaction(&self.0.system);
        transaction.append("updates", &checked)?;
        Ok(transaction.commit().await.map(drop)?)
    }

    /// Only a node that runs apps can pull their images.
    fn role(&self, _: &Host, _: &Job) -> Role {
        let role = Role::new("app updates");
        let mut engines = self.0.agent.get().map(|agent| agent.engines()).unwrap_or_default();
        match engines.remove(Kind::App.module()) {
            Some(problem) if problem.is_empty() => role,
            Some(problem) => role.limit(Fit::Unable, format!("it {problem}")),
            None => role.limit(Fit::Unable, "it does not run the module apps"),
        }
    }
}
