//! Merges the members' lists. Only the node that runs a job knows that it is running or has failed.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stead_module::Host;
use stead_module::api::{Endpoint, Json, Service, get};
use stead_module::jobs::Job;

const TIMEOUT: Duration = Duration::from_secs(3);

stead_module::requests! {
    ScheduledJobs -> Vec<Job>;
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ScheduleList {
    /// By kind and name.
    pub jobs: Vec<Job>,
    /// The error of each node whose jobs are missing.
    pub unknown: BTreeMap<String, String>,
}

struct Members(Host);

pub fn start(host: &Host) {
    host.handle(host.registry(), |registry, ScheduledJobs| async move {
        registry.jobs().map_err(|failure| failure.message)
    });
    host.provide(Arc::new(Members(host.clone())));
}

pub fn route() -> Endpoint {
    get("/api/v1/schedules", "schedules", "Lists the scheduled jobs with their last and next runs", list)
        .json::<ScheduleList>()
}

async fn list(Service(members): Service<Members>) -> Json<ScheduleList> {
    let (mut jobs, mut unknown) = (Vec::new(), BTreeMap::new());
    for (node, response) in members.0.request_members(&ScheduledJobs, TIMEOUT).await {
        match response {
            Ok(reported) => jobs.extend(reported),
            Err(error) => drop(unknown.insert(members.0.cluster().display_name(&node), error.to_string())),
        }
    }
    // The most informative report of a job comes last, and replaces the others.
    jobs.sort_by_key(|job| (job.last_run, job.running, job.error.is_some()));
    let mut merged = BTreeMap::new();
    merged.extend(jobs.into_iter().map(|job| ((job.kind.clone(), job.name.clone()), job)));
    Json(ScheduleList { jobs: merged.into_values().collect(), unknown })
}
