//! Selects the adapters for links between members, and reports the links in the API, metrics and health checks.

use crate::doctor::{ok, warn};
use crate::settings;
use crate::state::NodeState;
use if_addrs::{IfAddr, Interface};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use stead_client::wire::{Check, NetworkLink, NetworkLinkState, NodeLinks};
use stead_cluster::{Adapter, LinkState, LinkStatus, RaftLog};
use stead_module::cluster::MemberStatus;
use stead_module::{Host, codes};

const TIMEOUT: Duration = Duration::from_secs(2);
/// Name prefixes of overlay, container, hypervisor and VPN interfaces. Bridges such as `br0` and `vmbr0` often hold
/// the address of a physical adapter, so they are not listed.
const VIRTUAL: &str = "stead stv stlan docker podman cni cali cilium flannel kube weave vxlan veth virbr lxc lxd \
    incus vboxnet vmnet tun tap wg tailscale zt nebula";

stead_module::requests! {
    /// Gets a member's links.
    Links -> Vec<NetworkLink>;
}

fn is_disabled(names: &[String]) -> bool {
    names.iter().any(|name| name == settings::Links::NONE)
}

fn is_virtual(name: &str) -> bool {
    // Docker appends 12 hex digits; OpenWrt's `br-lan` is a real network.
    let is_docker = name.strip_prefix("br-").is_some_and(|id| id.len() == 12);
    is_docker || VIRTUAL.split(' ').any(|prefix| name.starts_with(prefix))
}

/// The adapter for an interface address, if it may carry links. Empty `names` select automatically.
fn adapter(interface: Interface, names: &[String], listen: IpAddr) -> Option<Adapter> {
    let (prefix, host_prefix) = match &interface.addr {
        IfAddr::V4(address) => (address.prefixlen, 32),
        IfAddr::V6(address) => (address.prefixlen, 128),
    };
    let (address, name) = (interface.ip(), &interface.name);
    let is_selected = match names {
        // A colon marks an alias of another interface.
        [] => !interface.is_p2p() && !is_virtual(name) && name != "lo" && !name.contains(':'),
        names => names.contains(name),
    };
    let has_neighbours = !interface.is_loopback() && !interface.is_link_local() && prefix < host_prefix;
    (is_selected && has_neighbours && address.is_ipv4() == listen.is_ipv4())
        .then(|| Adapter::new(interface.name, interface.index.unwrap_or(0), address, prefix))
}

/// Starts the links and their reports. A mesh on one address uses other adapters only if `links.interfaces` names them.
pub(crate) fn start(node: &NodeState, raft: &Arc<RaftLog>, listen: IpAddr) {
    node.registry.handle(crate::CORE, raft, |raft, Links| {
        std::future::ready(Ok(Vec::from_iter(raft.links().into_iter().map(describe))))
    });
    let names = node.live.initial().links.interfaces.clone();
    if is_disabled(&names) || (names.is_empty() && !listen.is_unspecified()) {
        return;
    }
    raft.use_adapters(Arc::new(move || {
        let interfaces = if_addrs::get_if_addrs().unwrap_or_default().into_iter();
        interfaces.filter_map(|interface| adapter(interface, &names, listen)).collect()
    }));
    let raft = Arc::downgrade(raft);
    node.read.metrics.set_links(Box::new(move || {
        let links = raft.upgrade().map(|raft| raft.links());
        links.into_iter().flatten().map(metric).collect()
    }));
}

fn metric(status: LinkStatus) -> stead_metrics::Link {
    let mut link = stead_metrics::Link::default();
    (link.node, link.name, link.interface) = (status.peer.0, status.peer_name, status.interface);
    (link.up, link.bytes_per_second) = (status.state == LinkState::Up, status.bytes_per_second);
    (link.sent_bytes, link.received_bytes) = (status.sent_bytes, status.received_bytes);
    link
}

fn describe(status: LinkStatus) -> NetworkLink {
    let mut link = NetworkLink::default();
    (link.peer, link.peer_name) = (status.peer.0, status.peer_name);
    (link.interface, link.address) = (status.interface, status.address.to_string());
    (link.peer_interface, link.peer_address) = (status.peer_interface, status.peer_address.to_string());
    link.state = match status.state {
        LinkState::Connecting => NetworkLinkState::Connecting,
        LinkState::Up => NetworkLinkState::Up,
        _ => NetworkLinkState::Down,
    };
    link.bytes_per_second = status.bytes_per_second;
    link.round_trip_ms = status.round_trip.map(|time| time.as_micros() as f64 / 1000.0);
    (link.sent_bytes, link.received_bytes) = (status.sent_bytes, status.received_bytes);
    link
}

/// All members with their links.
pub(crate) async fn members(host: &Host) -> Vec<NodeLinks> {
    let (nodes, responses) = tokio::join!(host.cluster().nodes(), host.request_all(&Links, TIMEOUT));
    let mut responses = BTreeMap::from_iter(responses);
    let describe = |node: MemberStatus| {
        let mut member = NodeLinks::default();
        match responses.remove(&node.node) {
            Some(Ok(links)) => member.links = links,
            Some(Err(error)) => member.error = Some(error.to_string()),
            None => member.error = Some("no response".into()),
        }
        (member.id, member.name) = (node.node.0, node.label);
        member
    };
    nodes.into_iter().map(describe).collect()
}

/// Names the dead links, and configured interfaces that are unusable. The `nodes` check covers offline peers.
pub(crate) fn check(node: &NodeState) -> Option<Check> {
    let mut links = node.running.as_ref()?.raft.links();
    links.retain(|link| link.peer_connected);
    let down = Vec::from_iter(links.iter().filter(|link| link.state == LinkState::Down));
    if !down.is_empty() {
        let names = Vec::from_iter(down.iter().map(|link| {
            let (own, peer) = (link.address.ip(), link.peer_address.ip());
            format!("{} ({own}) to node {} ({peer})", link.interface, link.peer_name)
        }));
        let mut next = codes::next_step(codes::LINK_DOWN).to_owned();
        if down.iter().any(|link| link.shares_subnet) {
            next += " Adapters in one subnet need the sysctl net.ipv4.conf.all.arp_ignore=1, and rp_filter 0 or 2.";
        }
        let message = format!("{}/{} links down: {}", down.len(), links.len(), names.join(", "));
        return Some(warn("links", message, next));
    }
    if let Some(name) = unusable_interface(&node.live.initial().links.interfaces) {
        let message =
            format!("links.interfaces lists {name:?}, which does not exist or has no usable address");
        return Some(warn("links", message, "compare links.interfaces with `ip address`"));
    }
    let up = links.iter().filter(|link| link.state == LinkState::Up).count();
    (!links.is_empty()).then(|| ok("links", format!("{up}/{} links up", links.len())))
}

fn unusable_interface(names: &[String]) -> Option<&String> {
    if names.is_empty() || is_disabled(names) {
        return None;
    }
    let mut usable = if_addrs::get_if_addrs().unwrap_or_default();
    usable.retain(|interface| adapter(interface.clone(), names, interface.ip()).is_some());
    names.iter().find(|name| usable.iter().all(|interface| interface.name != **name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_and_vpn_interfaces_are_not_adapters() {
        for name in ["docker0", "br-1a2b3c4d5e6f", "stead0", "stv1f", "wg0", "tailscale0", "virbr0", "cni0"] {
            assert!(is_virtual(name), "{name}");
        }
        for name in ["eth0", "enp3s0.10", "bond0", "br0", "br-lan", "vmbr0", "wlan0", "ib0"] {
            assert!(!is_virtual(name), "{name}");
        }
    }
}
