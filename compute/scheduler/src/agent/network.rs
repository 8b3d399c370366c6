//! The network of an instance: its own namespace, another service's, or the node's.

mod namespace;
mod sidecar;
mod topology;

pub(super) use topology::{Network, Topology};

use super::Agent;
use super::addresses::network_owner;
use super::dns::{HOST_NAME, Resolver, Upstream};
use super::supervisor::{Assignment, StartError};
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::time::Duration;
use stead_engine::Container;
use stead_workload::{Condition, Options, State, Task, Workload};

/// The longest time that an instance outlives the one whose network it has joined.
const OWNER_POLL: Duration = Duration::from_millis(100);

/// The instance whose network namespace another one joins.
struct Owner {
    container: Container,
    address: Ipv4Addr,
    is_ready: bool,
}

fn name_servers(servers: &[IpAddr]) -> String {
    servers.iter().map(|server| format!("nameserver {server}\n")).collect()
}

fn add_host(task: &mut Task, name: &str, address: Ipv4Addr) {
    task.extra_hosts.entry(name.to_owned()).or_insert_with(|| address.to_string());
}

impl Assignment {
    fn network_owner(&self) -> Option<&str> {
        self.workload.service_of(&self.instance)?.network_owner()
    }
}

impl Agent {
    /// `None` unless it runs.
    fn owner(&self, own: &Assignment) -> Option<Owner> {
        let snapshot = self.scheduler.snapshot().ok()?;
        let workload = snapshot.active().find(|other| other.id == own.workload.id)?;
        let instance = network_owner(workload, &own.instance)?;
        let id = workload.instance_id(instance);
        let state = self.instances.lock().get(&id).map(|(_, observed)| observed.state);
        Some(Owner {
            container: Some(self.engine.container(&id)).filter(Container::is_running)?,
            address: self.scheduler.addresses.instance(workload, instance),
            is_ready: state == Some(State::Ready),
        })
    }

    /// Like `depends_on`, but also before a restart, so that a health check can hold it back until a VPN is up.
    fn usable_owner(&self, own: &Assignment, name: &str) -> Result<Owner, StartError> {
        let service = own.workload.service_of(&own.instance);
        let condition = service.and_then(|service| service.depends_on.get(name));
        self.owner(own)
            .filter(|owner| owner.is_ready || condition != Some(&Condition::Healthy))
            .ok_or_else(|| StartError::Waiting(format!("waiting for the network of {name}")))
    }

    /// For an instance that does not use the node's DNS server.
    fn add_service_hosts(&self, workload: &Workload, task: &mut Task) {
        let addresses = self.scheduler.addresses;
        for ((name, service), last_byte) in
            workload.services().filter_map(|entry| Some((entry, workload.addresses.get(entry.0)?)))
        {
            for name in service.aliases.iter().chain([name]) {
                add_host(task, name, addresses.host(workload, *last_byte));
            }
        }
        add_host(task, HOST_NAME, addresses.gateway());
    }

    /// Returns the instance's network namespace and `resolv.conf`, and completes the task's hosts.
    pub(super) async fn join_network(
        &self,
        assignment: &Assignment,
        container: &Container,
        task: &mut Task,
    ) -> Result<(Option<PathBuf>, String), StartError> {
        let (addresses, options) = (self.scheduler.addresses, &assignment.task.options);
        let (mut address, mut gateway) =
            (addresses.host(&assignment.workload, assignment.instance.address), addresses.gateway());
        let mut resolver = format!("nameserver {gateway}\noptions ndots:0\n");
        let inherited = Upstream::of_node().search;
        if options.dns_search.is_empty() && !options.internal && !inherited.is_empty() {
            resolver += &format!("search {}\n", inherited.join(" "));
        }
        self.disconnect(container).await?;

        let mut joined = None;
        // Queries that the node forwards would bypass a VPN.
        let mut is_direct = false;
        let namespace = if task.host_network {
            self.connect_to_host(container, address).await?;
            (address, gateway) = (Ipv4Addr::LOCALHOST, Ipv4Addr::LOCALHOST);
            resolver = match options.dns.is_empty() {
                true => std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default() + "\n",
                false => name_servers(&options.dns),
            };
            None
        } else if let Some(name) = assignment.network_owner() {
            let owner = self.usable_owner(assignment, name)?;
            address = owner.address;
            is_direct = sidecar::has_own_servers(task, &owner.container);
            joined = Some(owner.container.clone());
            Some(self.connect_through(container, &owner.container).await?)
        } else {
            is_direct = sidecar::resolves_directly(assignment);
            Resolver::store(container, options, is_direct)?;
            let namespace = self.connect(container, address, options).await?;
            if options.no_network {
                (address, resolver) = (Ipv4Addr::LOCALHOST, String::new());
            }
            Some(namespace)
        };

        task.extra_hosts.extend(task.hostname.clone().map(|name| (name, address.to_string())));
        if is_direct {
            resolver = name_servers(&options.dns);
            self.add_service_hosts(&assignment.workload, task);
        }
        let Options { links, dns_search, .. } = options;
        for (name, _) in links.iter().filter(|(_, target)| *target == HOST_NAME) {
            add_host(task, name, gateway);
        }
        if !dns_search.is_empty() {
            resolver += &format!("search {}\n", dns_search.join(" "));
        }

        if let Some(owner) = joined {
            // With its own `hosts`, it lacks the entries of an owner that does not use the node's DNS server.
            if !task.extra_hosts.is_empty() && !options.dns.is_empty() {
                self.add_service_hosts(&assignment.workload, task);
            }
            sidecar::share_names(task, &owner)?;
        }
        Ok((namespace, resolver))
    }

    /// Returns if the running instance has lost its network, and must start again.
    pub(super) async fn network_failure(
        &self,
        assignment: &Assignment,
        container: &Container,
    ) -> &'static str {
        if assignment.network_owner().is_none() {
            return std::future::pending().await;
        }
        while self.owner(assignment).is_some_and(|owner| namespace::is_shared(container, &owner.container)) {
            tokio::time::sleep(OWNER_POLL).await;
        }
        "the service whose network it uses has stopped"
    }
}
