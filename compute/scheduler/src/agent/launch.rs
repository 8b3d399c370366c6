//! Prepares an instance's image, mounts and network, and starts its process.

use super::supervisor::{Assignment, StartError, Supervisor};
use crate::Launch;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use stead_engine::{Container, Setup};
use stead_images::Images;
use stead_module::state::Blob;
use stead_workload::{Image, State, Task, database_of};

/// An instance that lacks only its process.
pub struct Prepared {
    pub container: Container,
    pub task: Task,
    pub image: Image,
    network: Option<PathBuf>,
    resolver: String,
    volumes: BTreeMap<String, PathBuf>,
    disk: Option<(PathBuf, String)>,
}

impl Prepared {
    pub fn setup(&self) -> Setup<'_> {
        Setup {
            task: &self.task,
            image: &self.image,
            network: self.network.clone(),
            resolver: self.resolver.clone(),
            volumes: self.volumes.clone(),
        }
    }
}

impl Supervisor {
    async fn pull(&self, image: &Image) -> Result<(), StartError> {
        for (index, layer) in image.layers.iter().enumerate() {
            let lower = &image.layers[..index];
            if !self.agent.engine.has_layer(lower, layer) {
                self.report(State::Preparing, "unpacking its image");
                let blob = Blob {
                    cid: layer.cid.parse().map_err(|_| io::Error::other("invalid layer"))?,
                    size: layer.size,
                };
                let content = self.agent.host().require::<Images>()?.stream(blob, None).await?;
                self.agent.engine.add_layer(lower, layer, content).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn prepare(&self, assignment: &Assignment) -> Result<Prepared, StartError> {
        let (agent, mut task) = (&self.agent, assignment.task.clone());
        let container = self.container.with_options(task.options.clone());
        agent
            .overlay
            .failure()
            .map_or(Ok(()), |problem| Err(StartError::Waiting(format!("its node {problem}"))))?;
        if let Some(database) = &assignment.task.options.postgres {
            agent.scheduler.configure_client(database, &mut task).await?;
        }
        self.remove_children().await?;
        // Crash recovery must read what the volume has. Before Linux 6.15, a failed write can stay in the page cache.
        if database_of(&assignment.workload.name).is_some() {
            agent.release_volumes(&self.id).await?;
        }
        self.pull(&assignment.image).await?;
        self.claim_layer(assignment).await?;
        container.mount(&assignment.image).await?;
        if let Some(servers) = agent.scheduler.model_servers(&assignment.workload) {
            servers.prepare(&assignment.workload, &container, &mut task).await?;
        }
        self.attach_devices(assignment, &mut task).await?;
        let container = container.with_options(task.options.clone());
        let (volumes, disk) = match task.machine {
            Some(_) => (BTreeMap::new(), agent.export_disks(assignment, &container)?),
            None => (self.provide_mounts(assignment, &mut task).await?, None),
        };
        let (network, resolver) = agent.join_network(assignment, &container, &mut task).await?;
        Ok(Prepared { container, task, image: assignment.image.clone(), network, resolver, volumes, disk })
    }

    pub(super) async fn start(&self, assignment: &Assignment) -> Result<(), StartError> {
        let (agent, kind) = (&self.agent, assignment.workload.kind);
        let driver = agent
            .driver(kind)
            .ok_or_else(|| StartError::Waiting(format!("its node does not run `{}`", kind.module())))?;
        let prepared = self.prepare(assignment).await?;
        if assignment.task.options.gang.is_some() {
            self.wait_for_gang(assignment).await;
        }
        let launch = Launch {
            container: &prepared.container,
            engine: &agent.root,
            id: &self.id,
            setup: prepared.setup(),
            disk: prepared.disk.clone(),
        };
        self.container.start(&driver.command(launch).await?, &agent.log_directory(assignment))?;
        agent.observe(&self.id, |observed| observed.state = State::Starting);
        Ok(())
    }
}
