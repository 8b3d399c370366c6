//! Name resolution for services that share a network namespace, such as a VPN client and its users.

use super::Assignment;
use crate::agent::dns::Resolver;
use std::io;
use stead_engine::Container;
use stead_engine::names::Names;
use stead_workload::{Mount, Task};

/// Whether the instance queries its `dns` servers itself, because queries through the node would leave its VPN.
pub fn resolves_directly(assignment: &Assignment) -> bool {
    let Assignment { workload, instance, task, .. } = assignment;
    let revision = workload.revision(instance.revision);
    let mut services = revision.into_iter().flat_map(|revision| revision.services.values());
    let is_joined = services.any(|other| other.network_owner() == Some(instance.service.as_str()));

    // Only a service that can change its routes can run a VPN.
    let can_route = task.privileged || task.cap_add.iter().any(|name| name == "NET_ADMIN" || name == "ALL");
    is_joined && can_route && !task.options.dns.is_empty()
}

/// Whether a service needs its own `resolv.conf`, because the one of `owner` does not list its `dns` servers.
pub fn has_own_servers(task: &Task, owner: &Container) -> bool {
    !task.options.dns.is_empty() && !Resolver::load(owner).lists(&task.options.dns)
}

/// Gives a task the host name and the resolver files of `owner`, as Docker does. The task's own settings win.
pub fn share_names(task: &mut Task, owner: &Container) -> io::Result<()> {
    let names = Names::of(owner)?;
    let files = [
        ("/etc/resolv.conf", has_own_servers(task, owner)),
        ("/etc/hosts", !task.extra_hosts.is_empty()),
        ("/etc/hostname", task.hostname.is_some()),
    ];

    for (target, has_settings) in files {
        let is_mounted = task.mounts.iter().any(|mount| mount.target == target)
            || task.files.iter().any(|file| file.target == target);
        if let Some(mount) = names.share(target).filter(|_| !has_settings && !is_mounted) {
            task.mounts.push(Mount { read_only: mount.read_only || task.read_only, ..mount });
        }
    }

    task.hostname.get_or_insert(names.hostname);
    Ok(())
}
