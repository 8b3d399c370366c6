//! Lets another module run the servers of language models as apps.
//!
//! Such an app exists only while its model is in use. It has no data, so it skips the trash.

use crate::agent::Agent;
use crate::api::WorkloadInfo;
use crate::image_origins::ImageOrigins;
use crate::state::{Removing, SUBJECT, key};
use crate::submit::{Extras, check_fit, revision_of};
use crate::{Scheduler, homes, invalid};
use futures::future::BoxFuture;
use std::io;
use std::sync::Arc;
use stead_engine::Container;
use stead_module::Failure;
use stead_workload::{Deployment, Kind, Node, Phase, Task, Workload};

/// No submitted workload has uppercase letters.
const PREFIX: &str = "MODEL-";

/// The name of the app that runs a model.
pub fn model_app(model: &str) -> String {
    format!("{PREFIX}{model}")
}

/// The model that an app runs, if any.
pub fn model_of(app: &str) -> Option<&str> {
    app.strip_prefix(PREFIX)
}

/// The module that manages the servers provides this service, as an `Arc<dyn ModelServers>`.
#[stead_module::async_trait]
pub trait ModelServers: Send + Sync {
    /// Adds the parts of a task that depend on its node.
    async fn prepare(&self, workload: &Workload, container: &Container, task: &mut Task) -> io::Result<()>;

    /// Waits for the requests of an instance that is about to stop.
    async fn drain(&self, instance: &str);
}

impl Scheduler {
    pub(crate) fn model_servers(&self, workload: &Workload) -> Option<Arc<Arc<dyn ModelServers>>> {
        model_of(&workload.name).and_then(|_| self.host.registry().service())
    }

    /// The container of an instance on this node.
    pub fn container(&self, instance: &str) -> Container {
        Agent::engine(&self.host).container(instance)
    }

    /// Describes a workload, with the reports of its nodes.
    pub async fn inspect(self: &Arc<Self>, workload: &Workload) -> WorkloadInfo {
        self.describe(workload, &self.survey(Default::default()).await.nodes)
    }

    /// Fails unless a node could run a model's app. Returns the nodes.
    pub fn check_model_server<'a>(
        self: &'a Arc<Self>,
        model: &'a str,
        deployment: &'a mut Deployment,
    ) -> BoxFuture<'a, Result<Vec<Node>, Failure>> {
        Box::pin(async move {
            deployment.normalize().map_err(invalid)?;
            self.lease_devices(Kind::App, &model_app(model), deployment, &Default::default()).await?;
            let nodes = self.survey(homes::probes(deployment)).await.nodes;
            check_fit(Kind::App, deployment, &nodes).map(|()| nodes)
        })
    }

    /// Creates a model's app. Fails with a conflict if it exists.
    pub fn deploy_model_server<'a>(
        self: &'a Arc<Self>,
        model: &'a str,
        summary: String,
        mut deployment: Deployment,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            let nodes = self.check_model_server(model, &mut deployment).await?;
            self.resolve_images(&self.system, &mut deployment, Kind::App, &nodes, &ImageOrigins::default())
                .await?;
            self.hash(&mut deployment);
            let (app, revision) = (model_app(model), revision_of(&deployment, Some(summary), true));
            let extras = Extras { replaces: Some(0), ..Extras::default() };
            self.commit(&self.system, Kind::App, &app, revision, deployment, extras).await
        })
    }

    /// Stops and deletes a model's app in the background, unless that has begun or it was replaced.
    pub async fn remove_model_server(&self, workload: &Workload) -> Result<(), Failure> {
        let gone = || Failure::new(crate::NOT_FOUND, "the server has already stopped");
        let change = self.change(&self.system, Kind::App, &workload.name, |_, current, transaction| {
            if current.id != workload.id || current.status.phase == Phase::Removing {
                return Err(gone());
            }
            let key = key(Kind::App, &workload.name);
            Ok(transaction.append(SUBJECT, &Removing { key })?)
        });
        match Box::pin(change).await {
            Err(failure) if failure.is(crate::NOT_FOUND) => Ok(()),
            result => result,
        }
    }
}
