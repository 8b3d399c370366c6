//! Task definitions. A task may hold secrets, so it is stored encrypted and the planner never sees it.

use crate::{Options, choice, record};
use std::collections::BTreeMap;

choice! {
    /// When to restart a process that has exited.
    pub enum Restart {
        /// Never.
        Never,
        /// After a non-zero exit code.
        Failure,
        /// Always.
        Always,
    }

    /// The source of a mount.
    pub enum MountKind {
        /// A replicated volume.
        Volume,
        /// A path on the node.
        Bind,
        /// Memory.
        Tmpfs,
    }
}

record! {
    /// A container. Most fields have the meaning of their Compose keys.
    pub struct Task {
        /// The image reference.
        image: String,
        /// The image for each architecture. The node fills this in.
        images: BTreeMap<String, Image>,
        /// Replaces the image's entrypoint and command.
        entrypoint: Option<Vec<String>>,
        /// Replaces the image's command.
        command: Option<Vec<String>>,
        /// Environment variables.
        environment: BTreeMap<String, String>,
        /// Environment variables whose values are the cluster secrets of these names.
        secret_environment: BTreeMap<String, String>,
        /// `USER[:GROUP]`.
        user: Option<String>,
        /// The working directory.
        working_dir: Option<String>,
        /// The host name.
        hostname: Option<String>,
        /// Volumes, host paths and memory file systems.
        mounts: Vec<Mount>,
        /// Secrets and configuration files.
        files: Vec<File>,
        /// The CPU limit, in thousandths of a core.
        cpu_millis: Option<u64>,
        /// The memory limit.
        memory_bytes: Option<u64>,
        /// The limit on processes and threads.
        pids: Option<u64>,
        /// The size of `/dev/shm`.
        shm_bytes: Option<u64>,
        /// Soft and hard resource limits, by lowercase name.
        ulimits: BTreeMap<String, [u64; 2]>,
        /// Replaces the image's health check.
        health: Option<HealthCheck>,
        /// The restart policy.
        restart: Restart,
        /// The limit on restarts.
        max_restarts: Option<u32>,
        /// Replaces the image's stop signal.
        stop_signal: Option<String>,
        /// The time between the stop signal and `SIGKILL`.
        stop_millis: Option<u64>,
        /// Makes the root file system read-only.
        read_only: bool,
        /// Grants all capabilities and devices.
        privileged: bool,
        /// Uses the node's network.
        host_network: bool,
        /// Capabilities to add, without `CAP_`.
        cap_add: Vec<String>,
        /// Capabilities to drop, without `CAP_`.
        cap_drop: Vec<String>,
        /// The ids or host paths of devices, by their paths in the container.
        devices: BTreeMap<String, String>,
        /// Addresses for `/etc/hosts`, by name.
        extra_hosts: BTreeMap<String, String>,
        /// Kernel parameters of the container's namespaces.
        sysctls: BTreeMap<String, String>,
        /// Runs a virtual machine instead of an image.
        #[schemars(skip)]
        machine: Option<Machine>,
        /// Further settings. The API lists them beside the services of a [`Deployment`](crate::Deployment).
        #[serde(skip_serializing_if = "crate::is_default")]
        #[schemars(skip)]
        options: Options,
    }

    /// A file system in a container.
    pub struct Mount {
        /// The kind of source.
        kind: MountKind,
        /// A volume's name, or an absolute path on the node.
        source: String,
        /// The absolute path in the container.
        target: String,
        /// Refuses writes.
        read_only: bool,
        /// The size of a new volume, or the limit of a memory file system.
        size_bytes: Option<u64>,
        /// The volume must already exist.
        external: bool,
    }

    /// A read-only file in a container.
    #[schemars(rename = "TaskFile")]
    pub struct File {
        /// The absolute path in the container.
        target: String,
        /// The text.
        content: String,
        /// The cluster secret that supplies the text.
        secret: Option<String>,
        /// The permission bits.
        mode: u32,
        /// The owner.
        uid: u32,
        /// The group.
        gid: u32,
    }

    /// A command that succeeds while the container can serve.
    pub struct HealthCheck {
        /// The command. An empty one disables the check, and a missing one is the image's.
        command: Option<Vec<String>>,
        /// The time between checks.
        interval_millis: Option<u64>,
        /// The time limit of a check.
        timeout_millis: Option<u64>,
        /// Failures do not count for this long after the start.
        start_millis: Option<u64>,
        /// Consecutive failures that make the container unhealthy.
        retries: Option<u32>,
    }

    /// A virtual machine. The task's first mount is its disk.
    pub struct Machine {
        /// Virtual CPUs.
        cpus: u32,
        /// The guest's memory.
        memory_bytes: u64,
        /// Guest ports that are reachable at the instance's address, as `tcp` or `udp` and a number.
        ports: Vec<(String, u16)>,
    }

    /// An image for one architecture, with its content in the block store.
    #[schemars(rename = "ResolvedImage")]
    pub struct Image {
        /// The repository that has its blobs.
        repository: String,
        /// The digest of its manifest.
        digest: String,
        /// The layers, lowest first.
        layers: Vec<Layer>,
        /// The default entrypoint.
        entrypoint: Vec<String>,
        /// The default command.
        command: Vec<String>,
        /// The default environment.
        environment: BTreeMap<String, String>,
        /// The default user.
        user: String,
        /// The default working directory.
        working_dir: String,
        /// The default stop signal.
        stop_signal: String,
        /// The default health check.
        health: HealthCheck,
    }

    /// A layer of an image.
    pub struct Layer {
        /// `sha256:HEX`.
        digest: String,
        /// The root block.
        cid: String,
        /// The compressed size.
        size: u64,
    }
}

impl HealthCheck {
    /// Converts Docker's `test` list to a command.
    pub fn command_of(test: &[String]) -> Result<Vec<String>, String> {
        match test {
            [kind, ..] if kind == "NONE" => Ok(Vec::new()),
            [kind, rest @ ..] if kind == "CMD" && !rest.is_empty() => Ok(rest.to_vec()),
            [kind, rest @ ..] if kind == "CMD-SHELL" => {
                Ok(vec!["/bin/sh".into(), "-c".into(), rest.join(" ")])
            }
            _ => Err("expected a list that starts with CMD, CMD-SHELL or NONE".into()),
        }
    }
}

impl Task {
    /// The health check, completed from the image's. `None` if there is no command.
    pub fn health_check(&self, image: &Image) -> Option<HealthCheck> {
        let (own, default) = (self.health.clone().unwrap_or_default(), &image.health);
        Some(HealthCheck {
            command: Some(own.command.or(default.command.clone()).filter(|command| !command.is_empty())?),
            interval_millis: own.interval_millis.or(default.interval_millis),
            timeout_millis: own.timeout_millis.or(default.timeout_millis),
            start_millis: own.start_millis.or(default.start_millis),
            retries: own.retries.or(default.retries),
        })
    }

    /// The mounts of one kind.
    pub fn mounts_of(&self, kind: MountKind) -> impl Iterator<Item = &Mount> {
        self.mounts.iter().filter(move |mount| mount.kind == kind)
    }

    /// The names of the cluster secrets that it uses.
    pub fn secrets(&self) -> impl Iterator<Item = &String> {
        self.secret_environment.values().chain(self.files.iter().filter_map(|file| file.secret.as_ref()))
    }

    /// The names of its resource limits that need an administrator.
    pub fn privileged_ulimits(&self) -> impl Iterator<Item = &String> {
        self.ulimits.keys().filter(|name| !["nofile", "nproc", "stack"].contains(&name.as_str()))
    }

    /// The first setting that reaches beyond the workload `name`, and therefore needs an administrator.
    pub fn privilege(&self, name: &str) -> Option<String> {
        let is_foreign = |mount: &&Mount| match mount.kind {
            MountKind::Volume => mount.source.split_once('.').is_none_or(|(owner, _)| owner != name),
            MountKind::Bind => true,
            MountKind::Tmpfs => false,
        };
        let settings = [
            (self.privileged, "privileged"),
            (self.host_network, "network_mode: host"),
            (!self.cap_add.is_empty(), "cap_add"),
            (!self.devices.is_empty(), "devices"),
            (!self.sysctls.is_empty(), "sysctls"),
            (self.privileged_ulimits().next().is_some(), "ulimits"),
        ];
        let setting = settings.iter().find(|(is_set, _)| *is_set).map(|(_, name)| name.to_string());
        setting.or_else(|| {
            self.mounts.iter().find(is_foreign).map(|mount| format!("a mount of {}", mount.source))
        })
    }
}
