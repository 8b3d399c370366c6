//! One-off commands, file copies and statistics. Commands and copies are [sessions](super::sessions).

use super::Agent;
use super::file_task::FileTask;
use super::launch::Prepared;
use super::sessions::{Streams, spawn};
use super::supervisor::{Assignment, CANNOT_START, StartError, Supervisor};
use futures::FutureExt;
use parking_lot::Mutex;
use rustix::fs::StatVfs;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use stead_workload::State;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

/// A one-off instance ends if no client starts its command within this time.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const PREPARE_TIMEOUT: Duration = Duration::from_secs(600);
const CPU_INTERVAL: Duration = Duration::from_millis(500);

/// A session that `exec` cannot provide.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "InstanceOperation")]
pub enum Operation {
    /// Starts the command of a one-off instance.
    Run {
        /// Replaces the service's entrypoint and command.
        entrypoint: Option<Vec<String>>,
        /// Replaces the service's command, unless it is empty.
        command: Vec<String>,
        /// The rows and columns of a terminal.
        terminal: Option<[u16; 2]>,
    },
    /// Sends the file or directory at this path as a tar archive.
    Download(String),
    /// Receives such an archive, and copies it to this path or into it.
    Upload(String),
}

/// The resources that an instance uses.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct InstanceStats {
    /// `SERVICE.REPLICA`.
    pub name: String,
    /// The CPU, in thousandths of a core.
    pub cpu_millis: u64,
    /// Memory.
    pub memory_bytes: u64,
    /// Processes and threads.
    pub processes: u64,
    /// The size of its writable layer.
    pub layer_bytes: u64,
    /// Its volumes.
    pub volumes: Vec<VolumeSpace>,
}

/// The space in a volume's file system.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct VolumeSpace {
    /// The volume.
    pub volume: String,
    /// The space that files take.
    pub used_bytes: u64,
    /// The limit.
    pub size_bytes: u64,
    /// The share of its blocks or of its inodes that is used, whichever is higher.
    pub used_percent: u64,
}

impl VolumeSpace {
    pub(super) fn new(volume: &str, status: &StatVfs) -> Self {
        let percent = |used: u64, free: u64| (used * 100).div_ceil((used + free).max(1));
        let used = status.f_blocks - status.f_bfree;
        Self {
            volume: volume.to_owned(),
            used_bytes: used * status.f_frsize,
            size_bytes: status.f_blocks * status.f_frsize,
            used_percent: percent(used, status.f_bavail)
                .max(percent(status.f_files - status.f_ffree, status.f_ffree)),
        }
    }
}

/// The one-off instances on this node. Those that wait for their command have a value.
#[derive(Default)]
pub struct OneOffs(Mutex<HashMap<String, Option<Waiting>>>);

/// An instance, and the receiver of its exit code.
type Waiting = (Prepared, oneshot::Sender<i32>);

impl Supervisor {
    /// Prepares the instance, and returns the exit code of the command that a session runs in it.
    pub(super) async fn run_one_off(&self, assignment: &Assignment) -> i32 {
        let one_offs = &self.agent.one_offs.0;
        one_offs.lock().insert(self.id.clone(), None);
        let began = Instant::now();
        let prepared = loop {
            match self.prepare(assignment).await {
                Ok(prepared) => break prepared,
                Err(StartError::Waiting(reason)) if began.elapsed() < PREPARE_TIMEOUT => {
                    self.report(State::Preparing, reason)
                }
                Err(StartError::Waiting(_)) => return CANNOT_START,
                Err(StartError::Failed(error)) => {
                    // The instance is removed as soon as it ends, so its client needs time to read the reason.
                    self.report(State::Restarting, error.to_string());
                    sleep(START_TIMEOUT / 10).await;
                    return CANNOT_START;
                }
            }
            sleep(Duration::from_secs(1)).await;
        };
        let (sender, mut exit) = oneshot::channel();
        one_offs.lock().insert(self.id.clone(), Some((prepared, sender)));
        self.report(State::Starting, "");
        let code = match timeout(START_TIMEOUT, &mut exit).await {
            Ok(code) => code,
            Err(_) => {
                one_offs.lock().insert(self.id.clone(), None);
                exit.await
            }
        };
        code.unwrap_or(CANNOT_START)
    }

    /// Kills a one-off instance's command, which has no shim.
    pub(super) async fn end_one_off(&self) {
        if self.agent.one_offs.0.lock().remove(&self.id).is_some() {
            self.container.signal("KILL").await;
        }
    }
}

impl Agent {
    async fn run_command(
        &self,
        id: &str,
        entrypoint: Option<Vec<String>>,
        command: Vec<String>,
        terminal: Option<[u16; 2]>,
    ) -> io::Result<Streams> {
        let waiting = self.one_offs.0.lock().get_mut(id).and_then(Option::take);
        let (mut prepared, done) =
            waiting.ok_or_else(|| io::Error::other("the instance is not waiting for a command"))?;
        if entrypoint.is_some() {
            (prepared.task.entrypoint, prepared.task.command) = (entrypoint, None);
        }
        if !command.is_empty() {
            prepared.task.command = Some(command);
        }
        let run = prepared.container.prepare(&prepared.setup()).await?;
        let file = prepared.container.directory.join("config.json");
        let mut configuration: serde_json::Value = serde_json::from_slice(&std::fs::read(&file)?)?;
        configuration["process"]["terminal"] = terminal.is_some().into();
        std::fs::write(file, configuration.to_string())?;
        let Streams(input, outputs, exit) = spawn(run, terminal)?;
        Ok(Streams(input, outputs, exit.inspect(|code| _ = done.send(*code)).boxed()))
    }

    /// The root directory of a running container, with its mounts.
    async fn root_of(&self, id: &str) -> io::Result<PathBuf> {
        Ok(format!("/proc/{}/root", self.engine.container(id).pid().await?).into())
    }

    pub async fn operate(&self, owner: String, id: &str, operation: Operation) -> io::Result<String> {
        let streams = match operation {
            Operation::Run { entrypoint, command, terminal } => {
                self.run_command(id, entrypoint, command, terminal).await?
            }
            Operation::Download(path) => {
                spawn(FileTask::Pack { root: self.root_of(id).await?, path: path.into() }.command()?, None)?
            }
            Operation::Upload(path) => {
                spawn(FileTask::Unpack { root: self.root_of(id).await?, path: path.into() }.command()?, None)?
            }
        };
        self.add_session(owner, &format!("{id}-"), streams)
    }

    /// Measures the running instances of a workload.
    pub async fn stats(&self, workload: u64) -> Vec<InstanceStats> {
        let snapshot = self.scheduler.snapshot().unwrap_or_default();
        let own = snapshot.instances_on(self.scheduler.node()).filter(|(one, _)| one.id == workload);
        let own = Vec::from_iter(
            own.map(|(workload, instance)| (workload.instance_id(instance), instance.label())),
        );
        let measure = |(id, name): (String, String)| async move {
            let container = self.engine.container(&id);
            let (before, began) = (container.usage().await.ok()?, Instant::now());
            sleep(CPU_INTERVAL).await;
            let after = container.usage().await.ok()?;
            Some(InstanceStats {
                name,
                cpu_millis: after.cpu_micros.saturating_sub(before.cpu_micros)
                    / began.elapsed().as_millis() as u64,
                memory_bytes: after.memory_bytes,
                processes: after.processes,
                layer_bytes: after.layer_bytes,
                volumes: self.measure_volumes(&id).await,
            })
        };
        futures::future::join_all(own.into_iter().map(measure)).await.into_iter().flatten().collect()
    }
}
