//! Lets another module run PostgreSQL servers as apps, and connects other apps to them.
//!
//! That module authorizes its users. The routes of apps can read, stop and start such an app, but not change it.

use crate::agent::sessions::{POLL_TIMEOUT, SessionInput, SessionRequest};
use crate::api::TIMEOUT;
use crate::image_origins::ImageOrigins;
use crate::rpc::Probes;
use crate::rpc::{ComputeExchange, ComputeOpen};
use crate::state::WORKLOADS;
use crate::submit::{Extras, check_fit, revision_of};
use crate::{FAILED, Scheduler, Snapshot, homes, invalid, resource};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures::future::BoxFuture;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use stead_log::Draft;
use stead_module::auth::{Caller, Identity};
use stead_module::resources::{self, View};
use stead_module::{Failure, codes};
use stead_workload::{Deployment, Instance, Kind, Phase, Task, Workload, database_app, database_of};

const MAX_OUTPUT_BYTES: usize = 64 << 10;

/// The module that manages the servers provides this service, as an `Arc<dyn Databases>`.
#[stead_module::async_trait]
pub trait Databases: Send + Sync {
    /// Creates a database unless it exists. A dry run only checks that it could.
    async fn provide(&self, caller: &Caller, name: &str, dry_run: bool) -> Result<(), Failure>;

    /// Tells a task how to connect. Fails until the database accepts connections.
    async fn configure_client(&self, name: &str, task: &mut Task) -> Result<(), Failure>;

    /// Lets a later restore keep the current passwords. A server that does not respond is skipped.
    async fn save_passwords(&self, name: &str) -> Result<(), Failure>;

    /// The revision that runs a server on a clone of a snapshot, and the events that must be committed with it.
    async fn stage_restore(
        &self,
        server: &Workload,
        volume: &str,
        snapshot: &str,
    ) -> Result<(Deployment, Vec<Draft>), Failure>;
}

/// Fails if an app runs a database or a language model.
pub(crate) fn refuse(app: &str) -> Result<(), Failure> {
    if let Some(name) = crate::model_servers::model_of(app) {
        let message = format!("app {app} runs the model {name}");
        return Err(Failure::new(codes::CONFLICT, message).next("change it with `stead model`"));
    }
    database_of(app).map_or(Ok(()), |name| {
        Err(Failure::new(codes::CONFLICT, format!("app {app} runs the database {name}"))
            .next("change it with `stead db`"))
    })
}

/// The app of each database in a cluster or a backup, with its current revision. Blocking.
pub fn servers_in(view: &View) -> resources::Result<Vec<(Workload, Deployment)>> {
    let view = view.of_module("compute");
    let workloads = view.rows(&WORKLOADS)?.into_iter().map(|(_, workload)| workload);
    workloads
        .filter(|one| database_of(&one.name).is_some() && one.status.phase != Phase::Removing)
        .map(|one| resource::deployed(&view, &one).map(|(_, _, deployment)| (one, deployment)))
        .collect()
}

/// The same actor, with the rights that a privileged app needs.
pub fn elevated(caller: &Caller) -> Caller {
    Caller::new(Identity::local(&caller.identity.principal.0), caller.via.clone())
}

impl Snapshot {
    /// The apps that are connected to a database.
    pub fn clients_of(&self, database: &str) -> Vec<&str> {
        let app = database_app(database);
        let is_client = |workload: &&Workload| {
            let mut services = self.networks.get(&workload.id).into_iter().flatten();
            workload.name != app
                && workload.status.phase != Phase::Removing
                && services.any(|(_, networks)| networks.contains(&app))
        };
        self.active().filter(is_client).map(|one| one.name.as_str()).collect()
    }
}

impl Scheduler {
    pub(crate) async fn provide_databases(
        &self,
        caller: &Caller,
        deployment: &Deployment,
        dry_run: bool,
    ) -> Result<(), Failure> {
        let names = deployment.options().filter_map(|(_, options)| options.postgres.as_ref());
        for name in BTreeSet::from_iter(names) {
            let databases = self.host.require::<Arc<dyn Databases>>()?;
            databases.provide(caller, name, dry_run).await?;
        }
        Ok(())
    }

    pub(crate) async fn configure_client(&self, database: &str, task: &mut Task) -> Result<(), Failure> {
        let databases = self.host.require::<Arc<dyn Databases>>()?;
        databases.configure_client(database, task).await
    }

    /// Whether this node can reach the addresses of instances.
    pub fn is_on_overlay(&self) -> bool {
        self.agent.get().is_some()
    }

    /// An address at which other machines can reach this node.
    pub async fn node_ip(&self) -> Option<std::net::IpAddr> {
        let mut members = self.host.cluster().nodes().await.into_iter();
        self.addresses.outside(&members.find(|member| member.node.0 == self.node())?.addresses)
    }

    /// For each path, the number of online nodes that run apps and have it.
    pub async fn count_nodes_with(self: &Arc<Self>, paths: BTreeSet<String>) -> BTreeMap<String, usize> {
        let probes = Probes { paths: paths.clone(), ..Probes::default() };
        let nodes = self.survey(probes).await.nodes;
        let offers = Vec::from_iter(nodes.iter().filter_map(|node| node.offer(Kind::App).ok()));
        let count = |path: &String| offers.iter().filter(|offer| offer.paths.contains(path)).count();
        paths.iter().map(|path| (path.clone(), count(path))).collect()
    }

    /// The current revision of a database's app, with its decrypted task.
    pub async fn server_deployment(&self, workload: &Workload) -> Result<Deployment, Failure> {
        self.deployment(workload).await
    }

    /// Checks that a node can run a database's app, and resolves its image unless that is already done.
    pub fn resolve_server<'a>(
        self: &'a Arc<Self>,
        caller: &'a Caller,
        deployment: &'a mut Deployment,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            deployment.normalize().map_err(invalid)?;
            let nodes = self.survey(homes::probes(deployment)).await.nodes;
            check_fit(Kind::App, deployment, &nodes)?;
            if deployment.services.values().any(|one| one.task.images.is_empty()) {
                self.resolve_images(
                    &caller.undelegated(),
                    deployment,
                    Kind::App,
                    &nodes,
                    &ImageOrigins::default(),
                )
                .await?;
            }
            Ok(())
        })
    }

    /// Commits a revision of a database's app together with other events.
    ///
    /// `replaces` is the revision that must still be current, or 0 for a new database.
    pub fn deploy_server<'a>(
        &'a self,
        caller: &'a Caller,
        (database, summary): (&'a str, String),
        mut deployment: Deployment,
        replaces: u32,
        preceding: &'a [Draft],
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            deployment.normalize().map_err(invalid)?;
            self.hash(&mut deployment);
            let (app, revision) = (database_app(database), revision_of(&deployment, Some(summary), true));
            let extras = Extras { preceding, replaces: Some(replaces), ..Extras::default() };
            self.commit(&elevated(caller), Kind::App, &app, revision, deployment, extras).await
        })
    }

    /// Runs a command in an instance on any node, and returns its standard output. The caller applies a timeout.
    pub async fn run_command(
        &self,
        workload: &Workload,
        instance: &Instance,
        command: Vec<String>,
    ) -> Result<String, Failure> {
        let owner = format!("{}/{}", workload.id, self.host.name());
        let open = ComputeOpen {
            owner: owner.clone(),
            kind: workload.kind,
            instance: workload.instance_id(instance),
            request: SessionRequest { command, ..SessionRequest::default() },
        };
        let session = self.request(&instance.node, open, TIMEOUT).await?;
        let mut streams = [Vec::new(), Vec::new()];
        loop {
            let poll = ComputeExchange {
                owner: owner.clone(),
                session: session.clone(),
                input: SessionInput::default(),
            };
            let response = self.request(&instance.node, poll, TIMEOUT + POLL_TIMEOUT).await?;
            for (stream, text) in streams.iter_mut().zip(response.output) {
                stream.extend(BASE64_STANDARD.decode(text).unwrap_or_default());
                stream.truncate(MAX_OUTPUT_BYTES);
            }
            let text = |stream: &[u8]| String::from_utf8_lossy(stream).trim().to_owned();
            match response.exit {
                None => {}
                Some(0) => return Ok(text(&streams[0])),
                Some(code) => {
                    let message = format!("exit code {code}: {:.300}", text(&streams[1]));
                    return Err(Failure::new(FAILED, message));
                }
            }
        }
    }
}
