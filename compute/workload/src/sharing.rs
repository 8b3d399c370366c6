//! The data that services share, and the settings that tie a service to a node.

use crate::{Definition, Deployment, MountKind, Needs, Service, Task};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Host paths that describe the machine, and hold no data of an app.
const SYSTEM_PATHS: [&str; 14] = [
    "/dev/fuse",
    "/dev/net/tun",
    "/dev/random",
    "/dev/urandom",
    "/etc/group",
    "/etc/localtime",
    "/etc/machine-id",
    "/etc/passwd",
    "/etc/ssl/certs",
    "/etc/timezone",
    "/lib/modules",
    "/run/dbus",
    "/sys/devices/system/cpu",
    "/usr/share/zoneinfo",
];

/// Whether a host path is part of a usual Linux system.
pub fn is_on_every_node(path: &str) -> bool {
    SYSTEM_PATHS.iter().any(|system| Path::new(path).starts_with(system))
}

/// The names that are reachable from `first`, including it.
pub(crate) fn reachable<'a, T>(
    all: &'a BTreeMap<String, T>,
    first: impl IntoIterator<Item = &'a str>,
    leads_to: impl Fn((&str, &T), (&str, &T)) -> bool,
) -> BTreeSet<&'a str> {
    let (mut found, mut pending) = (BTreeSet::new(), Vec::from_iter(first));
    while let Some(name) = pending.pop() {
        if let Some(own) = all.get(name).filter(|_| found.insert(name)) {
            let next = all.iter().filter(|(other, value)| leads_to((name, own), (other, value)));
            pending.extend(next.map(|(other, _)| other.as_str()));
        }
    }
    found
}

/// Whether two services have a volume or a network namespace in common.
pub(crate) fn are_tied((name, one): (&str, &Service), (other_name, other): (&str, &Service)) -> bool {
    !one.volumes.is_disjoint(&other.volumes)
        || one.network_owner() == Some(other_name)
        || other.network_owner() == Some(name)
}

impl Needs {
    /// The requirements of several services that run on one node.
    pub fn combine<'a>(all: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut total = Self::default();
        for needs in all {
            total.cpu_millis = total.cpu_millis.saturating_add(needs.cpu_millis);
            total.memory_bytes = total.memory_bytes.saturating_add(needs.memory_bytes);
            total.watts = needs.watts.into_iter().chain(total.watts).reduce(u64::saturating_add);
            total.paths.extend(needs.paths.iter().cloned());
            total.leases.extend(needs.leases.iter().cloned());
            total.constraints.extend(needs.constraints.iter().cloned());
            let common = &total.architectures & &needs.architectures;
            if total.architectures.is_empty() {
                total.architectures.clone_from(&needs.architectures);
            } else if !common.is_empty() {
                total.architectures = common;
            }
        }
        total
    }

    /// The node that a constraint names.
    pub fn named_node(&self) -> Option<&str> {
        let mut rules = self.constraints.iter();
        rules.find_map(|rule| (rule.label == "name" && !rule.negated).then_some(rule.value.as_str()))
    }
}

impl Task {
    /// The host paths that it may store data in.
    pub fn host_data(&self) -> impl Iterator<Item = &str> {
        let binds = self.mounts_of(MountKind::Bind);
        let writable = binds.filter(|mount| !mount.read_only && !is_on_every_node(&mount.source));
        writable.map(|mount| mount.source.as_str())
    }

    /// Whether it mounts a part of what `writer` stores on the host, or a directory around that.
    fn sees_data_of(&self, writer: &Self) -> bool {
        self.mounts_of(MountKind::Bind).any(|mount| {
            let own = Path::new(&mount.source);
            let mut stored = writer.host_data().map(Path::new);
            // A monitor that reads the whole host does not depend on an app's files.
            stored.any(|path| own.starts_with(path) || (path.starts_with(own) && own.parent().is_some()))
        })
    }
}

/// Services that name their nodes may be using a network file system.
fn share_host_data(one: &Definition, other: &Definition) -> bool {
    let nodes = one.service.needs.named_node().zip(other.service.needs.named_node());
    nodes.is_none_or(|(one, other)| one == other)
        && (one.task.sees_data_of(&other.task) || other.task.sees_data_of(&one.task))
}

impl Deployment {
    /// The services that must run on the node of `name`, including it.
    pub fn group_of<'a>(&'a self, name: &'a str) -> BTreeSet<&'a str> {
        reachable(&self.services, [name], |(name, one), (other_name, other)| {
            are_tied((name, &one.service), (other_name, &other.service)) || share_host_data(one, other)
        })
    }

    pub(crate) fn check_network_owners(&self) -> Result<(), String> {
        self.services.iter().try_for_each(|(name, Definition { service, .. })| {
            let Some(owner) = service.network_owner().and_then(|owner| self.services.get(owner)) else {
                return Ok(());
            };
            let has_namespace = !owner.task.host_network && owner.service.network_owner().is_none();
            crate::spec::require(has_namespace && owner.service.replicas.max(service.replicas) <= 1, || {
                format!("service {name}: it can join only a service that has its own network, and both need one replica")
            })
        })
    }

    /// Pins the readers of host data, like its writers.
    pub(crate) fn pin_readers(&mut self) {
        let all = self.services.clone();
        for reader in self.services.values_mut() {
            reader.service.pinned |= all.values().any(|other| share_host_data(reader, other));
        }
    }
}

/// Lists why services cannot move to any other node when theirs fails. It does not depend on a cluster.
pub fn immovable(deployment: &Deployment) -> Vec<String> {
    let mut reasons = Vec::new();
    for (name, Definition { service, task }) in &deployment.services {
        let stored = BTreeSet::from_iter(task.host_data());
        for path in service.needs.paths.iter().filter(|path| !is_on_every_node(path)) {
            reasons.push(match stored.contains(path.as_str()) {
                true => format!("service {name} writes to the host path {path}, which is not replicated"),
                false => format!("service {name} runs only on nodes that have {path}"),
            });
        }
        reasons.extend(
            service.needs.named_node().map(|node| format!("service {name} runs only on node {node}")),
        );
    }
    reasons
}
