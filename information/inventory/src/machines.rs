//! Lists the cluster's members, mirror edges and virtual machines.

use crate::addresses::{self, NodeAddresses};
use ipnet::IpNet;
use serde_json::Value;
use std::net::{IpAddr, SocketAddr};
use stead_cli::client::{Client, Url};
use stead_client::wire;
use stead_module::{Failure, codes};

#[derive(Clone, Default)]
pub struct Machine {
    /// Stays the same when a member is renamed.
    pub id: String,
    pub name: String,
    /// `storage`, `witness`, `edge` or `vm`.
    pub role: &'static str,
    /// IP addresses, the best first, or an edge's host name.
    pub addresses: Vec<String>,
    /// Interface addresses with their prefix lengths, as far as they are known.
    pub networks: Vec<IpNet>,
    pub site: Option<String>,
    pub rack: Option<String>,
    pub circuit: Option<String>,
    /// `None` if it is not known.
    pub online: Option<bool>,
    /// The member that runs a virtual machine.
    pub host: Option<Box<Machine>>,
}

pub struct Machines {
    pub all: Vec<Machine>,
    /// The roles that could not be listed, because the node does not run their module or has no quorum.
    pub unknown: Vec<&'static str>,
}

fn member(node: wire::ClusterNode) -> Machine {
    let mut addresses = Vec::from_iter(
        node.addresses.iter().filter_map(|address| Some(address.parse::<SocketAddr>().ok()?.ip())),
    );
    addresses.sort_by_key(|address: &IpAddr| (address.is_loopback(), address.is_ipv6(), *address));
    addresses.dedup();
    Machine {
        id: node.id,
        name: node.name,
        role: if node.witness { "witness" } else { "storage" },
        addresses: addresses.iter().map(IpAddr::to_string).collect(),
        networks: Vec::new(),
        site: node.site,
        rack: node.rack,
        circuit: node.circuit,
        online: (node.state != "unknown").then(|| node.state == "up"),
        host: None,
    }
}

/// `None` if the route's module is disabled, or the cluster has no quorum.
async fn optional(client: &Client, path: &str) -> Result<Option<Value>, Failure> {
    match client.get(Url::new(path)).await {
        Err(failure) if failure.is(codes::MODULE_DISABLED) => Ok(None),
        Err(failure) if failure.is(codes::UNAVAILABLE) || failure.is(codes::NO_LEADER) => {
            stead_cli::output::notice(format_args!("warning: {path} is left out: {}", failure.message));
            Ok(None)
        }
        Err(failure) if failure.is(stead_mirror::NOT_FOUND) => Ok(Some(Value::Null)),
        result => result.map(Some),
    }
}

/// Adds the members' prefix lengths. Those of offline members stay unknown.
pub async fn add_networks(client: &Client, machines: &mut [Machine]) {
    let warn = |subject: &str, cause: &str| {
        stead_cli::output::notice(format_args!(
            "warning: the prefix lengths of {subject} are unknown: {cause}"
        ));
    };
    let nodes: Vec<NodeAddresses> = match client.get(Url::new(addresses::PATH)).await {
        Ok(nodes) => nodes,
        Err(failure) => return warn("the members", &failure.message),
    };
    for node in nodes {
        let Some(member) = machines.iter_mut().find(|machine| machine.id == node.id) else {
            continue;
        };
        member.networks = node.addresses;
        if let Some(error) = node.error.filter(|_| member.online != Some(false)) {
            warn(&member.name, &error);
        }
    }
}

pub async fn list(client: &Client) -> Result<Machines, Failure> {
    let cluster: wire::Cluster = client.get(Url::new("/api/v1/cluster")).await?;
    let (fleet, vms) =
        (optional(client, "/api/v1/mirror/fleet").await?, optional(client, "/api/v1/vms").await?);
    let mut all = Vec::from_iter(cluster.nodes.into_iter().map(member));
    if let Some(text) = fleet.as_ref().and_then(|file| file["text"].as_str()) {
        let (fleet, _) = stead_mirror_fleet::Fleet::parse(text)
            .map_err(|error| Failure::new(codes::PROTOCOL, format!("invalid fleet file: {error}")))?;
        let edges = fleet.nodes.into_iter().filter(|(_, node)| !node.hostname.is_empty());
        all.extend(edges.map(|(name, node)| Machine {
            id: name.clone(),
            name,
            role: "edge",
            addresses: vec![node.hostname],
            networks: node.network.addresses,
            site: node.location.city,
            ..Machine::default()
        }));
    }
    for vm in vms.iter().filter_map(Value::as_array).flatten() {
        let (name, instance) = (vm["name"].as_str().unwrap_or_default(), &vm["instances"][0]);
        let host = all.iter().find(|member| instance["node"] == member.id).cloned();
        all.push(Machine {
            id: name.into(),
            name: name.into(),
            role: "vm",
            addresses: Vec::from_iter(instance["address"].as_str().map(str::to_owned)),
            online: Some(instance["ready"] == true),
            host: host.clone().map(Box::new),
            ..host.unwrap_or_default()
        });
    }
    Ok(Machines {
        all,
        unknown: [("edge", fleet), ("vm", vms)]
            .into_iter()
            .filter(|(_, found)| found.is_none())
            .map(|(role, _)| role)
            .collect(),
    })
}
