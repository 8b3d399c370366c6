//! Registered pipelines, and the start of their runs.

use crate::driver::{ASSIGNMENT, Assignment, SECRET_PREFIX};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use stead_module::auth::{Caller, Identity};
use stead_module::state::{Schema, StateError, Table};
use stead_module::{Failure, Host, codes};
use stead_scheduler::{NOT_FOUND, Scheduler, Submission, invalid};
use stead_workload::{Definition, Kind, Needs, Service, Spec, Task, check_name};

pub const PIPELINES: Table<Row> = Table::new("pipelines");
const MAX_PIPELINES: usize = 200;
/// Leaves room for a run's number in its name.
const MAX_NAME_BYTES: usize = 30;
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
    /// The pipeline's file in the repository. By default, the usual names are tried.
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
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Row {
    pub pipeline: Pipeline,
    /// The sealed webhook secret.
    secret: String,
}

stead_module::events! {
    "configured" Configured { row: Option<Row> }
    "started" Started {}
}

/// The last run's number, by pipeline. It outlives the pipeline, because its runs do.
const NUMBERS: Table<u64> = Table::new("numbers");

pub fn schema() -> Schema {
    Schema::new(1)
        .on::<Configured>(|tables, event| match &event.data.row {
            Some(row) => tables.put(&PIPELINES, event.subject, row),
            None => tables.remove(&PIPELINES, event.subject),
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
        let row = self
            .host
            .state()
            .read_local(&self.system)?
            .get(&PIPELINES, name)?;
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
            (
                !pipeline.branch.is_empty() && !pipeline.branch.starts_with('-'),
                "invalid branch",
            ),
            (
                (1..=86_400).contains(&pipeline.timeout_secs),
                "the timeout must be from a second to a day",
            ),
            (
                self.list()?
                    .iter()
                    .filter(|other| other.name != pipeline.name)
                    .count()
                    < MAX_PIPELINES,
                "the limit of 200 pipelines is reached",
            ),
        ];
        rules
            .iter()
            .try_for_each(|(holds, problem)| holds.then_some(()).ok_or_else(|| invalid(*problem)))
    }

    /// Creates or replaces a pipeline, and returns its webhook secret, which a replacement keeps.
    pub async fn configure(&self, caller: &Caller, pipeline: Pipeline) -> Result<String, Failure> {
        let context = self.host.context();
        self.check(&pipeline)?;
        for name in pipeline.secrets.iter().chain(&pipeline.credentials) {
            self.scheduler.secret(&self.system, name)?;
        }
        let secret = self.find(&pipeline.name).map_or_else(
            |_| Ok(hex::encode(context.rng.bytes::<24>())),
            |row| self.webhook_secret(&row),
        )?;
        let (name, row) = (
            pipeline.name.clone(),
            Row {
                pipeline,
                secret: context.secrets.seal("webhook", &secret, &context.rng),
            },
        );
        self.set(caller, &name, Some(row)).await.map(|()| secret)
    }

    pub async fn set(&self, caller: &Caller, name: &str, row: Option<Row>) -> Result<(), Failure> {
        let mut transaction = self.host.state().transaction(caller);
        transaction.append(name, &Configured { row })?;
        Ok(transaction.commit().await.map(drop)?)
    }

    async fn next_number(&self, caller: &Caller, name: &str) -> Result<u64, Failure> {
        loop {
            let (tables, mut transaction) = (
                self.host.state().read(&self.system).await?,
                self.host.state().transaction(caller),
            );
            let number = tables.get(&NUMBERS, name)?.unwrap_or(0) + 1;
            transaction.expect(name, tables.revision(name)?);
            transaction.append(name, &Started {})?;
            match transaction.commit().await {
                Err(StateError::Conflict) => {}
                result => return Ok(result.map(|_| number)?),
            }
        }
    }

    /// Queues a run of the branch's head, and returns its name. The administrator has granted its secrets.
    pub async fn start(&self, caller: &Caller, pipeline: Pipeline, event: &str) -> Result<String, Failure> {
        let (number, queue) = (
            self.next_number(caller, &pipeline.name).await?,
            pipeline.name.clone(),
        );
        let (name, summary) = (
            format!("{queue}-{number}"),
            format!(
                "{event} on {} by {}",
                pipeline.branch, caller.identity.principal.0
            ),
        );
        let secret_environment = pipeline
            .secrets
            .iter()
            .chain(&pipeline.credentials)
            .map(|name| (format!("{SECRET_PREFIX}{name}"), name.clone()))
            .collect();
        let assignment = serde_json::json!(Assignment {
            pipeline,
            number,
            event: event.into(),
            ..Assignment::default()
        });
        let task = Task {
            environment: [(ASSIGNMENT.into(), assignment.to_string())].into(),
            secret_environment,
            ..Task::default()
        };
        let service = Service {
            replicas: 1,
            needs: Needs {
                cpu_millis: RESERVED_CPU_MILLIS,
                ..Needs::default()
            },
            ..Service::default()
        };
        let spec = Spec {
            services: [("runner".into(), Definition { service, task })].into(),
            ..Spec::default()
        };
        let submission = Submission {
            kind: Kind::Run,
            name: name.clone(),
            spec,
            queue: Some(queue),
            summary: Some(summary),
            dry_run: false,
        };
        self.scheduler
            .submit(&self.system, submission)
            .await
            .map(|_| name)
    }
}
