//! The app that runs llama-server for a model.

use crate::service::Models;
use crate::state::{Model, ModelFile, Purpose};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use stead_engine::{Container, programs};
use stead_scheduler::model_servers::{ModelServers, model_of};
use stead_workload::{
    Definition, Deployment, HealthCheck, Mount, MountKind, Options, Restart, Service, Task, Workload,
};

pub const PROGRAM: &str = "llama-server";
const SERVICE: &str = "server";
/// In a range that Debian reserves, so that no account of the node has it.
const USER: u32 = 65_431;
const MODEL_PATH: &str = "/stead/model.gguf";
const SOCKET_DIRECTORY: &str = "/stead/socket";
/// llama-server recognizes a Unix socket by this extension.
const SOCKET: &str = "server.sock";
/// The memory of the program and its compute buffers.
const OVERHEAD_BYTES: u64 = 256 << 20;
/// Requests have their own timeout, and an app that nobody waits for is removed.
const ROLLOUT_TIMEOUT_SECS: u64 = 86_400;

/// The summary of the app's revision, which identifies the revision of the model.
pub fn summary(name: &str, model: &Model) -> String {
    format!("model {name}@{}", model.revision)
}

/// Whether an app runs a model as it is now. `stead app stop` leaves one without replicas.
pub fn is_current(workload: &Workload, name: &str, model: &Model) -> bool {
    workload.current().is_some_and(|revision| revision.summary == summary(name, model))
        && workload.services().all(|(_, service)| service.replicas > 0)
}

/// The server's socket, on its node.
pub fn socket(container: &Container) -> PathBuf {
    container.directory.join("socket").join(SOCKET)
}

fn arguments(name: &str, model: &Model, file: &ModelFile) -> Vec<String> {
    let settings = &model.settings;
    let (context, parallel) = (settings.context_tokens, settings.parallel);
    let mut text = format!(
        "--model {MODEL_PATH} --alias {name} --host {SOCKET_DIRECTORY}/{SOCKET} \
        --parallel {parallel} --ctx-size {}",
        context * parallel
    );
    if settings.purpose == Purpose::Embedding {
        text += &format!(" --embeddings --batch-size {context} --ubatch-size {context}");
        text += if file.summary.has_pooling { "" } else { " --pooling mean" };
    }
    text.extend(settings.threads.map(|threads| format!(" --threads {threads}")));
    text.split(' ').map(str::to_owned).collect()
}

/// The memory that the scheduler reserves. It is an estimate, so it is not a limit.
pub fn memory_bytes(model: &Model, file: &ModelFile) -> u64 {
    let tokens = u64::from(model.settings.context_tokens) * u64::from(model.settings.parallel);
    file.blob.size + tokens * u64::from(file.summary.bytes_per_token) + OVERHEAD_BYTES
}

/// The app, without the paths that depend on its node.
pub fn deployment(name: &str, model: &Model, file: &ModelFile) -> Deployment {
    let settings = &model.settings;
    let mut task = Task {
        image: settings.image.clone().unwrap_or_default(),
        command: Some(arguments(name, model, file)),
        // By default, llama.cpp keeps up to 8 GiB of earlier prompts. Older versions ignore the variable.
        environment: [("LLAMA_ARG_CACHE_RAM".into(), "0".into()), ("HOME".into(), "/tmp".into())].into(),
        user: Some(format!("{USER}:{USER}")),
        mounts: vec![Mount { kind: MountKind::Tmpfs, target: "/tmp".into(), ..Mount::default() }],
        // The check of llama.cpp's images expects a TCP port.
        health: Some(HealthCheck { command: Some(Vec::new()), ..HealthCheck::default() }),
        restart: Restart::Always,
        // It has no data, and while it loads a model as process 1, it ignores other signals.
        stop_signal: Some("KILL".into()),
        read_only: true,
        cap_drop: vec!["ALL".into()],
        ..Task::default()
    };
    let mut service = Service { replicas: 1, ..Service::default() };
    // A GPU holds the weights in its own memory.
    service.needs.memory_bytes = if settings.gpu { OVERHEAD_BYTES } else { memory_bytes(model, file) };
    task.options = Options {
        no_network: true,
        no_new_privileges: true,
        host_program: settings.image.is_none().then(|| PROGRAM.to_owned()),
        cdi_devices: settings.gpu.then(|| "gpu=all".to_owned()).into_iter().collect(),
        ..Options::default()
    };

    Deployment {
        services: [(SERVICE.into(), Definition { service, task })].into(),
        timeout_secs: Some(ROLLOUT_TIMEOUT_SECS),
        ..Deployment::default()
    }
}

fn bind(source: &Path, target: &Path, read_only: bool) -> Mount {
    Mount {
        kind: MountKind::Bind,
        source: source.display().to_string(),
        target: target.display().to_string(),
        read_only,
        ..Mount::default()
    }
}

/// Runs the node's program. One outside `/usr` needs its own directory, and the libraries beside it.
fn use_node_program(task: &mut Task) -> io::Result<()> {
    let program = programs::find(PROGRAM).ok_or_else(|| io::Error::other("this node has no llama-server"))?;
    let program = program.canonicalize()?;
    if let Some(directory) = program.parent().filter(|directory| !directory.starts_with("/usr")) {
        let directories = [directory.to_owned(), directory.with_file_name("lib")].into_iter();
        let present = directories.filter(|path| path.is_dir());
        task.mounts.extend(present.map(|path| bind(&path, &path, true)));
    }
    task.entrypoint = Some(vec![program.display().to_string()]);
    Ok(())
}

#[stead_module::async_trait]
impl ModelServers for Models {
    async fn prepare(&self, workload: &Workload, container: &Container, task: &mut Task) -> io::Result<()> {
        let name = model_of(&workload.name).unwrap_or_default();
        let model = self.find(name).ok().filter(|model| is_current(workload, name, model));
        let file = model.as_ref().and_then(Model::file);
        let file = file.ok_or_else(|| io::Error::other("its model was changed or deleted"))?;
        if task.image.is_empty() {
            use_node_program(task)?;
        }
        let weights = self.cache.fetch(&self.host, file.blob).await?;
        let directory = socket(container).with_file_name("");
        if directory.exists() {
            fs::remove_dir_all(&directory)?;
        }
        fs::create_dir(&directory)?;
        fs::set_permissions(&directory, Permissions::from_mode(0o700))?;
        std::os::unix::fs::chown(&directory, Some(USER), Some(USER))?;
        task.mounts.push(bind(&weights, MODEL_PATH.as_ref(), true));
        task.mounts.push(bind(&directory, SOCKET_DIRECTORY.as_ref(), false));
        Ok(())
    }

    async fn drain(&self, instance: &str) {
        self.activity.drain(instance).await;
    }
}
