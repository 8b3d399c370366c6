//! The network namespace of an instance.

use super::Agent;
use super::supervisor::{Assignment, StartError};
use std::path::PathBuf;
use stead_engine::Container;
use stead_workload::Task;

impl Agent {
    /// Returns the instance's network namespace and `resolv.conf`, and adds its own name to the task's hosts.
    pub(super) async fn join_network(
        &self,
        Assignment {
            workload, instance, ..
        }: &Assignment,
        container: &Container,
        task: &mut Task,
    ) -> Result<(Option<PathBuf>, String), StartError> {
        let addresses = self.scheduler.addresses;
        let address = match task.host_network {
            true => std::net::Ipv4Addr::LOCALHOST,
            false => addresses.instance(workload, instance),
        };
        task.extra_hosts
            .extend(task.hostname.clone().map(|name| (name, address.to_string())));
        if task.host_network {
            return Ok((
                None,
                std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default(),
            ));
        }
        let resolver = format!("nameserver {}\noptions ndots:0\n", addresses.gateway());
        Ok((Some(self.connect(container, address).await?), resolver))
    }

    /// Returns if the running instance has lost its network, and must start again.
    pub(super) async fn network_failure(&self, _: &Assignment, _: &Container) -> &'static str {
        std::future::pending().await
    }
}
