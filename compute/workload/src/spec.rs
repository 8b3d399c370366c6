//! The description of a workload, and its validation.

use crate::stored::{StoredDeployment, StoredNeeds};
use crate::{Lease, Location, MountKind, Task, choice, is_device_id, record};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

/// The limit on services in a workload.
pub const MAX_SERVICES: usize = crate::FIRST_INSTANCE_ADDRESS as usize - 1;
/// The limit on a workload's instances that run at the same time.
pub const MAX_RUNNING: u32 = 90;
/// The limit on the tasks of a job.
pub const MAX_TASKS: u32 = 500;
const MAX_PORTS: usize = 200;
pub(crate) const MAX_LIST: usize = 50;

choice! {
    /// The kind of a workload.
    #[schemars(rename = "WorkloadKind")]
    pub enum Kind {
        /// Long-running containers.
        App,
        /// Containers that run to completion.
        Job,
        /// A virtual machine.
        Vm,
        /// One run of a pipeline.
        Run,
    }

    /// The start condition of a service dependency.
    #[schemars(rename = "DependencyCondition")]
    pub enum Condition {
        /// It has started.
        Started,
        /// It is ready for requests.
        Healthy,
        /// It has exited with code 0.
        Completed,
    }

    /// A transport protocol.
    #[schemars(rename = "PortProtocol")]
    pub enum Protocol {
        /// TCP.
        Tcp,
        /// UDP.
        Udp,
    }
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::App, Self::Job, Self::Vm, Self::Run];

    /// The module that a node must enable to run it.
    pub fn module(self) -> &'static str {
        match self {
            Self::App | Self::Job => "apps",
            Self::Vm => "vms",
            Self::Run => "ci",
        }
    }

    /// Whether it ends by itself.
    pub fn is_batch(self) -> bool {
        matches!(self, Self::Job | Self::Run)
    }
}

/// A workload as it is submitted.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "StoredDeployment", into = "StoredDeployment")]
pub struct Deployment {
    /// The services, by name.
    pub services: BTreeMap<String, Definition>,
    /// The time limit of a rollout. The default is five minutes.
    pub timeout_secs: Option<u64>,
    /// When the app starts with empty data, only administrators can reach it until one releases it.
    pub hold: bool,
}

/// Requirements on a node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "StoredNeeds", into = "StoredNeeds")]
pub struct Needs {
    /// Reserved CPU, in thousandths of a core.
    pub cpu_millis: u64,
    /// Reserved memory.
    pub memory_bytes: u64,
    /// The expected power draw. By default, the node estimates it from the reserved CPU.
    pub watts: Option<u64>,
    /// Acceptable architectures, as images name them. Empty accepts all.
    pub architectures: BTreeSet<String>,
    /// Derived: the paths that must exist, including devices that have no lease.
    pub paths: BTreeSet<String>,
    /// Derived: the leases on devices.
    pub leases: BTreeSet<Lease>,
    /// Conditions on the node's name and failure domains.
    pub constraints: Vec<Constraint>,
}

record! {
    /// Both halves of a service.
    #[schemars(rename = "ServiceDefinition")]
    pub struct Definition {
        /// Scheduling requirements.
        service: Service,
        /// The task definition.
        task: Task,
    }

    /// The part of a service that scheduling and networking need. It is stored in the log as plain text.
    #[schemars(rename = "WorkloadService")]
    pub struct Service {
        /// The number of instances.
        replicas: u32,
        /// The limit on instances that run at the same time.
        parallel: Option<u32>,
        /// Requirements on the node.
        needs: Needs,
        /// The services that must come first.
        depends_on: BTreeMap<String, Condition>,
        /// Ports that every node forwards to it.
        ports: Vec<Port>,
        /// Host names that the ingress forwards to it.
        routes: Vec<Route>,
        /// Additional DNS names.
        aliases: Vec<String>,
        /// An update stops the old instance before it starts the new one.
        stop_first: bool,
        /// Derived: the volumes that it mounts.
        volumes: BTreeSet<String>,
        /// Derived: it uses data that the app stores in a directory of its node, and so must never move.
        pinned: bool,
        /// Derived: a change of this value replaces the instances.
        hash: String,
    }

    /// A condition on a node.
    pub struct Constraint {
        /// `name`, `site`, `rack`, `circuit` or `switch`.
        label: String,
        /// The value to compare with.
        value: String,
        /// The label must differ from the value.
        negated: bool,
    }

    /// A published port.
    #[schemars(rename = "PublishedPort")]
    pub struct Port {
        /// The nodes' address. All addresses by default.
        address: Option<Ipv4Addr>,
        /// The port on the nodes.
        published: u16,
        /// The port of the instances.
        target: u16,
        /// The protocol.
        protocol: Protocol,
    }

    /// A rule of the ingress.
    #[schemars(rename = "IngressRoute")]
    pub struct Route {
        /// The host name, in lowercase, and an optional path prefix. A final slash strips the prefix.
        #[serde(rename = "host")]
        #[schemars(with = "String")]
        location: Location,
        /// The HTTP port of the instances.
        port: u16,
        /// The OIDC application whose users may pass.
        sign_in: Option<String>,
    }
}

pub(crate) fn is_word(text: &str, max: usize, punctuation: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || punctuation.contains(c);
    text.len() <= max && text.starts_with(|c: char| c.is_ascii_alphanumeric()) && text.chars().all(is_allowed)
}

/// Checks the name of a workload, a pipeline or a function.
pub fn check_name(name: &str) -> Result<(), String> {
    require(is_word(name, 40, "-_") && name == name.to_ascii_lowercase(), || {
        format!("invalid name {name:?}: use up to 40 lowercase letters, digits, hyphens and underscores")
    })
}

pub(crate) fn check_target(path: &str, task: &Task) -> Result<(), String> {
    let first = path.split('/').find(|part| !["", "."].contains(part));
    let is_plain = path.starts_with('/') && !path.split('/').any(|part| part == "..") && !path.contains('\0');
    require(is_plain && first.is_some_and(|first| first != "proc" || task.privileged), || {
        format!("cannot mount at {path:?}")
    })
}

pub(crate) fn require(condition: bool, problem: impl FnOnce() -> String) -> Result<(), String> {
    if condition { Ok(()) } else { Err(problem()) }
}

/// Fails if a node of the graph depends on a missing one, or on itself.
pub fn check_dependencies(mut graph: BTreeMap<&str, Vec<&str>>) -> Result<(), String> {
    for (name, dependencies) in &graph {
        if let Some(missing) = dependencies.iter().find(|other| !graph.contains_key(*other)) {
            return Err(format!("{name} depends on {missing:?}, which is not defined"));
        }
    }
    while let Some((&free, _)) =
        graph.iter().find(|(_, others)| !others.iter().any(|other| graph.contains_key(other)))
    {
        graph.remove(free);
    }
    require(graph.is_empty(), || {
        format!("the dependencies of {} form a cycle", Vec::from_iter(graph.keys().copied()).join(", "))
    })
}

impl Service {
    /// The instances that run at the same time.
    pub fn running(&self) -> u32 {
        self.replicas.min(self.parallel.unwrap_or(u32::MAX))
    }

    /// The ports and host names that no other service in the cluster may have.
    pub fn claims(&self) -> impl Iterator<Item = String> {
        let ports = self.ports.iter().map(|port| format!("port {}/{}", port.published, port.protocol));
        ports.chain(self.routes.iter().map(|route| format!("host name {}", route.location.claim())))
    }
}

impl Service {
    /// Each of its [claims](Self::claims), with the address that limits it.
    fn addressed_claims(&self) -> Vec<(String, Option<Ipv4Addr>)> {
        let addresses = self.ports.iter().map(|port| port.address);
        self.claims().zip(addresses.chain(std::iter::repeat(None))).collect()
    }

    /// A port or host name that both services have. One port may be used on different addresses.
    pub fn common_claim(&self, other: &Self) -> Option<String> {
        let others = other.addressed_claims();
        self.addressed_claims().iter().find_map(|claim| conflict(claim, &others))
    }

    fn repeated_claim(&self) -> Option<String> {
        let claims = self.addressed_claims();
        (0..claims.len()).find_map(|index| conflict(&claims[index], &claims[..index]))
    }
}

fn conflict(
    (claim, address): &(String, Option<Ipv4Addr>),
    others: &[(String, Option<Ipv4Addr>)],
) -> Option<String> {
    let overlaps = |other: &Option<Ipv4Addr>| address.zip(*other).is_none_or(|(own, other)| own == other);
    others.iter().any(|(other, at)| other == claim && overlaps(at)).then(|| claim.clone())
}

impl Definition {
    fn check(&self) -> Result<(), String> {
        let Self { service, task } = self;
        let lists = [
            service.routes.len(),
            service.aliases.len(),
            service.needs.constraints.len(),
            task.mounts.len(),
            task.files.len(),
            task.devices.len(),
        ];
        require(lists.iter().all(|length| *length <= MAX_LIST) && service.ports.len() <= MAX_PORTS, || {
            format!("the limit is {MAX_PORTS} ports, and {MAX_LIST} entries in other lists")
        })?;
        require(service.replicas <= MAX_TASKS && service.parallel != Some(0), || {
            format!("the count must be at most {MAX_TASKS}, and the parallelism at least 1")
        })?;
        let mut ports = service
            .ports
            .iter()
            .flat_map(|port| [port.published, port.target])
            .chain(service.routes.iter().map(|route| route.port));
        require(ports.all(|port| port > 0), || "a port must be from 1 to 65535".into())?;
        require(!task.host_network || service.ports.is_empty(), || {
            "network_mode: host cannot be combined with ports".into()
        })?;
        let routes = service.routes.iter();
        let routes = routes.map(|route| (&route.location, route.port, route.sign_in.as_deref()));
        crate::location::check_routes(&Vec::from_iter(routes))?;
        for name in service.aliases.iter().chain(&task.hostname).chain(task.extra_hosts.keys()) {
            require(is_word(name, 253, "._-"), || format!("invalid host name {name:?}"))?;
        }
        require(task.extra_hosts.values().all(|address| address.parse::<IpAddr>().is_ok()), || {
            "extra_hosts must have IP addresses".into()
        })?;
        let targets =
            task.mounts.iter().map(|mount| &mount.target).chain(task.files.iter().map(|file| &file.target));
        let sources = task
            .mounts_of(MountKind::Bind)
            .map(|mount| &mount.source)
            .chain(task.devices.values().filter(|source| !is_device_id(source)));
        // An id that is its own target puts all files of the device at their usual paths.
        let devices =
            task.devices.iter().filter(|(target, source)| !is_device_id(target) || target != source);
        targets.chain(devices.map(|(target, _)| target)).try_for_each(|path| check_target(path, task))?;
        for path in sources.chain(&task.working_dir) {
            require(path.starts_with('/') && path.len() <= 1024, || {
                format!("{path:?} must be an absolute path")
            })?;
        }
        for mount in task.mounts_of(MountKind::Volume) {
            require(is_word(&mount.source, 63, "._-"), || {
                format!(
                    "invalid volume name {:?}: use up to 63 letters, digits, dots, hyphens and underscores",
                    mount.source
                )
            })?;
            require(mount.size_bytes.is_none_or(|size| (16 << 20..=1 << 44).contains(&size)), || {
                "a volume's size must be from 16 MiB to 16 TiB".into()
            })?;
        }
        for name in task.environment.keys().chain(task.secret_environment.keys()) {
            require(!name.is_empty() && !name.contains(['=', '\0']), || {
                format!("invalid variable name {name:?}")
            })?;
        }
        require(task.memory_bytes.is_none_or(|bytes| (6 << 20..1 << 50).contains(&bytes)), || {
            "the memory limit must be at least 6 MiB".into()
        })?;
        require(task.cpu_millis.is_none_or(|millis| (10..1 << 30).contains(&millis)), || {
            "the CPU limit must be at least 0.01".into()
        })?;
        require(task.stop_millis.is_none_or(|millis| millis <= 3_600_000), || {
            "the stop grace period must be at most an hour".into()
        })
    }

    fn derive(&mut self) {
        let Self { service, task } = self;
        service.volumes = task.mounts_of(MountKind::Volume).map(|mount| mount.source.clone()).collect();
        let binds = task.mounts_of(MountKind::Bind).map(|mount| &mount.source);
        service.needs.paths = binds.chain(task.devices.values()).cloned().collect();
        service.needs.leases.clear();
        service.pinned = task.host_data().next().is_some();
        service.stop_first |=
            service.pinned || task.host_network || !service.volumes.is_empty() || !task.devices.is_empty();
        if service.needs.memory_bytes == 0 {
            service.needs.memory_bytes = task.memory_bytes.unwrap_or(0);
        }
    }
}

impl Deployment {
    /// Checks the names, limits and references, and fills in the derived fields except the hashes.
    pub fn normalize(&mut self) -> Result<(), String> {
        require((1..=MAX_SERVICES).contains(&self.services.len()), || {
            format!("there must be 1 to {MAX_SERVICES} services")
        })?;
        let mut earlier = Vec::new();
        for (name, definition) in &mut self.services {
            require(is_word(name, 63, "._-"), || format!("invalid service name {name:?}"))?;
            definition.check().map_err(|problem| format!("service {name}: {problem}"))?;
            definition.derive();
            let service = &definition.service;
            if let Some(claim) = service
                .repeated_claim()
                .or_else(|| earlier.iter().find_map(|other| service.common_claim(other)))
            {
                return Err(format!("{claim} is used twice"));
            }
            earlier.push(service.clone());
        }
        if self.hold {
            self.check_holdable()?;
        }
        self.pin_readers();
        self.check_network_owners()?;
        let running: u32 = self.services.values().map(|definition| definition.service.running()).sum();
        require(running <= MAX_RUNNING, || format!("{running} instances exceed the limit of {MAX_RUNNING}"))?;
        let edges = self
            .services
            .iter()
            .map(|(name, one)| (name.as_str(), one.service.depends_on.keys().map(String::as_str).collect()));
        check_dependencies(edges.collect())?;

        require(self.gang().is_none() || self.services.len() == 1, || {
            "a gang must have exactly one service".into()
        })?;
        for (name, definition) in &mut self.services {
            definition.apply_options(name)?;
        }
        self.apply_leases()
    }

    /// Fails if a service listens on its node's own addresses, which a hold cannot close.
    pub fn check_holdable(&self) -> Result<(), String> {
        match self.services.iter().find(|(_, one)| one.task.host_network) {
            Some((name, _)) => Err(format!(
                "service {name}: a held app cannot use network_mode: host, whose ports are open to everyone"
            )),
            None => Ok(()),
        }
    }

    /// The first setting that needs an administrator, in a workload of this name.
    pub fn privilege(&self, name: &str) -> Option<String> {
        self.services
            .iter()
            .find_map(|(service, one)| Some(format!("service {service} uses {}", one.task.privilege(name)?)))
            .or_else(|| self.privileged_option())
    }
}
