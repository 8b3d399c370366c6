//! Registered pipelines, and the start of their runs.

use crate::driver::{ASSIGNMENT, Assignment, SECRET_PREFIX};
use crate::trigger::Trigger;
use crate::{forge, schedule};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use stead_event::Timestamp;
use stead_module::auth::{Caller, Identity};
use stead_module::state::{Schema, StateError, Table};
use stead_module::{Failure, Host, codes};
use stead_scheduler::{NOT_FOUND, Scheduler, Submission, invalid};
use stead_workload::{Definition, Deployment, Kind, Needs, Service, Task, check_name, is_default};

pub const PIPELINES: Table<Row> = Table::new("pipelines");
const MAX_PIPELINES: usize = 200;
/// Leaves room for a run's number in its name.
const MAX_NAME_BYTES: usize = 30;
const MAX_LIST_ENTRIES: usize = 32;
const RESERVED_CPU_MILLIS: u64 = 500;

/// A repository, and what its pipeline may do.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Pipeline {
    /// Set by the node.
    pub name: String,
    /// A URL for `git clone`, without credentials.
    pub repository: String,
    pub branch: String,
    /// The pipeline's file or folder in the repository. By default, the usual names are tried.
    pub file: Option<String>,
    /// A secret with `USER:TOKEN` for cloning over HTTPS.
    pub credentials: Option<String>,
    /// The secrets that its steps and apps may use.
    pub secrets: Vec<String>,
    /// The apps that it may deploy, and whose images it may publish.
    pub apps: Vec<String>,
    /// Allows steps without a container, privileged steps and privileged apps, all of which amount to root on a node.
    pub trusted: bool,
    pub timeout_secs: u64,
    /// Patterns of further branches whose pushes start runs.
    #[serde(skip_serializing_if = "is_default")]
    pub branches: Vec<String>,
    /// Patterns of the tags that start runs.
    #[serde(skip_serializing_if = "is_default")]
    pub tags: Vec<String>,
    /// Builds pull requests.
    #[serde(skip_serializing_if = "is_default")]
    pub pull_requests: bool,
    /// Patterns of the images that pull requests from forks may run. Without any, forks start no runs.
    #[serde(skip_serializing_if = "is_default")]
    pub fork_images: Vec<String>,
    /// Cron expressions that build the branch, by name.
    #[serde(skip_serializing_if = "is_default")]
    pub cron: BTreeMap<String, String>,
    /// The time zone of the cron expressions. The default is UTC.
    #[serde(skip_serializing_if = "is_default")]
    pub time_zone: Option<String>,
    /// Clones submodules.
    #[serde(skip_serializing_if = "is_default")]
    pub submodules: bool,
    /// A secret with a token of the forge, for commit statuses.
    #[serde(skip_serializing_if = "is_default")]
    pub status_token: Option<String>,
    /// The base URL of the forge's API. By default, it follows from the repository's.
    #[serde(skip_serializing_if = "is_default")]
    pub forge_api: Option<String>,
}

impl Pipeline {
    /// Whether a configuration needs the event [`OptionsUsed`].
    fn has_options(&self) -> bool {
        [&self.branches, &self.tags, &self.fork_images].iter().any(|list| !list.is_empty())
            || [&self.time_zone, &self.status_token, &self.forge_api].iter().any(|text| text.is_some())
            || !self.cron.is_empty()
            || self.pull_requests
            || self.submodules
    }

    /// The secrets that the runner needs. Steps may use only those in `secrets`.
    pub fn secret_names(&self) -> impl Iterator<Item = &String> {
        self.secrets.iter().chain(&self.credentials).chain(&self.status_token)
    }

    fn check_options(&self, now: Timestamp) -> Result<(), String> {
        let is_valid = |list: &&Vec<String>| {
            list.len() <= MAX_LIST_ENTRIES && list.iter().all(|pattern| (1..=255).contains(&pattern.len()))
        };
        let rules = [
            (
                [&self.branches, &self.tags, &self.fork_images].iter().all(is_valid)
                    && self.cron.len() <= MAX_LIST_ENTRIES,
                "there may be 32 schedules, and 32 patterns of 1 to 255 bytes in each list",
            ),
            (self.pull_requests || self.fork_images.is_empty(), "--fork-image needs --pull-requests"),
            (self.time_zone.is_none() || !self.cron.is_empty(), "--time-zone needs --cron"),
            (self.forge_api.is_none() || self.status_token.is_some(), "--forge-api needs --status-token"),
        ];
        if let Some((_, problem)) = rules.iter().find(|(holds, _)| !holds) {
            return Err((*problem).into());
        }
        if self.status_token.is_some() {
            forge::api_url(self)?;
        }
        schedule::check(self, now)
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Row {
    pub pipeline: Pipeline,
    /// The sealed webhook secret.
    secret: String,
}

stead_module::events! {
    "configured" Configured { row: Option<Row> }
    /// Accompanies a configuration with options. Its time is the start of the cron schedules.
    "options-used" OptionsUsed {}
    "started" Started {}
    /// Claims a run of a schedule.
    "scheduled" Scheduled { cron: String }
    /// A webhook has started the run of a tag, a pull request or a further branch.
    "delivered" Delivered { reference: String, commit: String }
}

/// The last run's number, by pipeline. It outlives the pipeline, because its runs do.
const NUMBERS: Table<u64> = Table::new("numbers");
/// The last configuration with options, by pipeline.
pub const CONFIGURED_AT: Table<Timestamp> = Table::new("configured-at");
/// By `PIPELINE/SCHEDULE`.
pub const LAST_SCHEDULED: Table<Timestamp> = Table::new("last-scheduled");
/// By [`delivery_key`].
const DELIVERIES: Table<Timestamp> = Table::new("deliveries");

fn delivery_key(pipeline: &str, Delivered { reference, commit }: &Delivered) -> String {
    format!("{pipeline} {reference} {commit}")
}

pub fn schema() -> Schema {
    Schema::new(1)
        .on::<Configured>(|tables, event| match &event.data.row {
            Some(row) => tables.put(&PIPELINES, event.subject, row),
            None => tables.remove(&PIPELINES, event.subject),
        })
        .on::<OptionsUsed>(|tables, event| tables.put(&CONFIGURED_AT, event.subject, &event.at))
        .on::<Scheduled>(|tables, event| {
            tables.put(&LAST_SCHEDULED, format!("{}/{}", event.subject, event.data.cron), &event.at)
        })
        .on::<Delivered>(|tables, event| {
            tables.put(&DELIVERIES, delivery_key(&event.subject, &event.data), &event.at)
        })
        .on::<Started>(|tables, event| {
            let number = tables.get(&NUMBERS, &event.subject)?.unwrap_or(0) + 1;
            tables.put(&NUMBERS, event.subject, &number)
        })
}

pub struct Pipelines {
    pub host: Host,
    pub scheduler: Arc<Scheduler>,
    pub system: Caller,
}

impl Pipelines {
    pub fn new(host: &Host) -> Result<Self, Failure> {
        Ok(Self {
            host: host.clone(),
            scheduler: host.require()?,
            system: Caller::new(Identity::local(host.name()), Default::default()),
        })
    }

    pub fn list(&self) -> Result<Vec<Pipeline>, Failure> {
        Ok(self
            .host
            .state()
            .read_local(&self.system)?
            .scan(&PIPELINES, b"", None, usize::MAX)?
            .into_iter()
            .map(|(_, row)| row.pipeline)
            .collect())
    }

    pub fn find(&self, name: &str) -> Result<Row, Failure> {
        let row = self.host.state().read_local(&self.system)?.get(&PIPELINES, name)?;
        row.ok_or_else(|| Failure::new(NOT_FOUND, format!("pipeline {name:?} does not exist")))
    }

    pub fn webhook_secret(&self, row: &Row) -> Result<String, Failure> {
        self.host
            .context()
            .secrets
            .unseal("webhook", &row.secret)
            .map_err(|error| Failure::new(codes::UNAVAILABLE, error.to_string()))
    }

    /// Checks everything but its secrets.
    pub fn check(&self, pipeline: &Pipeline) -> Result<(), Failure> {
        let url = &pipeline.repository;
        check_name(&pipeline.name)
            .and(pipeline.apps.iter().try_for_each(|app| check_name(app)))
            .and(pipeline.check_options(self.host.context().now()))
            .map_err(invalid)?;
        let has_credentials = url.split_once("://").is_some_and(|(scheme, rest)| {
            scheme.starts_with("http") && rest.split('/').next().is_some_and(|host| host.contains('@'))
        });
        let rules = [
            (
                pipeline.name.len() <= MAX_NAME_BYTES && !pipeline.name.contains('_'),
                "a pipeline's name has at most 30 characters, and no underscore",
            ),
            (
                !has_credentials,
                "the URL must not hold credentials; put USER:TOKEN in a secret, and name it with --credentials",
            ),
            (
                url.starts_with('/') || (url.contains(':') && !url.starts_with('-') && !url.contains("::")),
                "the repository must be a URL or an absolute path",
            ),
            (!pipeline.branch.is_empty() && !pipeline.branch.starts_with('-'), "invalid branch"),
            ((1..=86_400).contains(&pipeline.timeout_secs), "the timeout must be from a second to a day"),
            (
                self.list()?.iter().filter(|other| other.name != pipeline.name).count() < MAX_PIPELINES,
                "the limit of 200 pipelines is reached",
            ),
        ];
        rules.iter().try_for_each(|(holds, problem)| holds.then_some(()).ok_or_else(|| invalid(*problem)))
    }

    /// Creates or replaces a pipeline, and returns its webhook secret, which a replacement keeps.
    pub async fn configure(&self, caller: &Caller, pipeline: Pipeline) -> Result<String, Failure> {
        let context = self.host.context();
        self.check(&pipeline)?;
        for name in pipeline.secret_names() {
            self.scheduler.secret(&self.system, name)?;
        }
        let secret = self
            .find(&pipeline.name)
            .map_or_else(|_| Ok(hex::encode(context.rng.bytes::<24>())), |row| self.webhook_secret(&row))?;
        let (name, row) = (
            pipeline.name.clone(),
            Row { pipeline, secret: context.secrets.seal("webhook", &secret, &context.rng) },
        );
        self.set(caller, &name, Some(row)).await.map(|()| secret)
    }

    pub async fn set(&self, caller: &Caller, name: &str, row: Option<Row>) -> Result<(), Failure> {
        let mut transaction = self.host.state().transaction(caller);
        if row.as_ref().is_some_and(|row| row.pipeline.has_options()) {
            transaction.append(name, &OptionsUsed {})?;
        }
        transaction.append(name, &Configured { row })?;
        Ok(transaction.commit().await.map(drop)?)
    }

    async fn next_number(&self, caller: &Caller, name: &str) -> Result<u64, Failure> {
        loop {
            let (tables, mut transaction) =
                (self.host.state().read(&self.system).await?, self.host.state().transaction(caller));
            let number = tables.get(&NUMBERS, name)?.unwrap_or(0) + 1;
            transaction.expect(name, tables.revision(name)?);
            transaction.append(name, &Started {})?;
            match transaction.commit().await {
                Err(StateError::Conflict) => {}
                result => return Ok(result.map(|_| number)?),
            }
        }
    }

    /// Starts the run of a webhook. Anything but a push to the pipeline's own branch is built once for each commit, so
    /// that a replay cannot deploy an old one.
    pub async fn deliver(&self, pipeline: Pipeline, trigger: Trigger) -> Result<Option<String>, Failure> {
        let is_repeatable = trigger.event == "push" && trigger.branch == pipeline.branch;
        let Some(commit) = trigger.commit.clone().filter(|_| !is_repeatable) else {
            return self.start(&self.system, pipeline, trigger).await.map(Some);
        };
        let (name, reference) = (pipeline.name.clone(), trigger.reference());
        let (delivery, state) = (Delivered { reference, commit }, self.host.state());
        if state.read_local(&self.system)?.get(&DELIVERIES, delivery_key(&name, &delivery))?.is_some() {
            return Ok(None);
        }
        // It is recorded afterwards, so that the forge can repeat a delivery that has failed.
        let run = self.start(&self.system, pipeline, trigger).await?;
        let mut transaction = state.transaction(&self.system);
        transaction.append(&name, &delivery)?;
        transaction.commit().await?;
        Ok(Some(run))
    }

    /// Queues a run, and returns its name. The administrator has granted its secrets.
    pub async fn start(
        &self,
        caller: &Caller,
        mut pipeline: Pipeline,
        trigger: Trigger,
    ) -> Result<String, Failure> {
        let (number, mut queue) = (self.next_number(caller, &pipeline.name).await?, pipeline.name.clone());
        let name = format!("{queue}-{number}");
        let summary = format!("{} by {}", trigger.describe(), caller.identity.principal.0);
        if trigger.is_fork() {
            (pipeline.secrets, pipeline.apps, pipeline.trusted) = Default::default();
            // Forks must not fill the queue that deployments wait in.
            queue += "/forks";
        }
        let secret_environment =
            pipeline.secret_names().map(|name| (format!("{SECRET_PREFIX}{name}"), name.clone())).collect();
        let assignment = serde_json::json!(Assignment {
            pipeline,
            number,
            event: trigger.event.clone(),
            trigger,
            ..Assignment::default()
        });
        let task = Task {
            environment: [(ASSIGNMENT.into(), assignment.to_string())].into(),
            secret_environment,
            ..Task::default()
        };
        let service = Service {
            replicas: 1,
            needs: Needs { cpu_millis: RESERVED_CPU_MILLIS, ..Needs::default() },
            ..Service::default()
        };
        let deployment = Deployment {
            services: [("runner".into(), Definition { service, task })].into(),
            ..Deployment::default()
        };
        let submission = Submission {
            kind: Kind::Run,
            name: name.clone(),
            deployment,
            queue: Some(queue),
            summary: Some(summary),
            ..Submission::default()
        };
        self.scheduler.submit(&self.system, submission).await.map(|_| name)
    }
}
