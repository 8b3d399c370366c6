//! The tunnel's addresses, and the destinations that devices may reach.

use crate::UNAVAILABLE;
use crate::settings::{Floating, Overlay, Settings, is_private};
use if_addrs::IfAddr;
use ipnet::Ipv4Net;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use stead_module::addresses::primary_address;
use stead_module::{Failure, Host};

#[derive(Clone, PartialEq)]
pub struct Networks {
    pub tunnel: Ipv4Net,
    pub overlay: Ipv4Net,
    /// The addresses of the nodes, and the floating address.
    pub cluster: BTreeSet<Ipv4Addr>,
    pub routes: Vec<Ipv4Net>,
}

/// The IPv4 addresses that the members advertise. A witness serves no clients, and may be in someone else's
/// network.
pub async fn member_addresses(host: &Host) -> BTreeSet<Ipv4Addr> {
    let members = host.cluster().nodes().await.into_iter();
    let sockets = members.filter(|member| !member.witness).flat_map(|member| member.addresses);
    sockets.filter_map(|socket| Some(*socket.parse::<SocketAddrV4>().ok()?.ip())).collect()
}

/// The first address of the tunnel, which every node has.
pub fn server_address(tunnel: Ipv4Net) -> Ipv4Addr {
    Ipv4Addr::from_bits(tunnel.network().to_bits() + 1)
}

/// Whether a device can have an address.
pub fn is_device_address(tunnel: Ipv4Net, address: Ipv4Addr) -> bool {
    server_address(tunnel) < address && address < tunnel.broadcast()
}

impl Networks {
    /// Fails if the tunnel's route would take traffic away from another network of this node.
    pub fn read(host: &Host, settings: &Settings, members: &BTreeSet<Ipv4Addr>) -> Result<Self, Failure> {
        let tunnel = settings.network;
        let overlay = Ipv4Net::new_assert(host.settings::<Overlay>()?.network, 16);
        let mut used = local_networks().chain([overlay]);
        let overlaps = |network: &Ipv4Net| network.contains(&tunnel) || tunnel.contains(network);
        if let Some(other) = used.find(overlaps) {
            let message = format!("vpn.network {tunnel} overlaps {}, which is in use", other.trunc());
            return Err(Failure::new(UNAVAILABLE, message).next("set vpn.network to an unused network"));
        }
        let mut cluster = members.clone();
        cluster.extend(host.settings::<Floating>()?.address);
        if let Some(IpAddr::V4(own)) = primary_address() {
            cluster.insert(own);
        }
        // A public address needs no tunnel, and may be the endpoint.
        cluster.retain(|address| {
            is_private(*address) && !tunnel.contains(address) && !overlay.contains(address)
        });
        Ok(Self { tunnel, overlay, cluster, routes: settings.routes.clone() })
    }

    /// The networks that devices may reach.
    pub fn destinations(&self) -> Vec<Ipv4Net> {
        let hosts = self.cluster.iter().copied().chain([server_address(self.tunnel)]);
        Ipv4Net::aggregate(&hosts.map(Ipv4Net::from).chain(self.routes.iter().copied()).collect())
    }

    /// The networks that a device sends through the tunnel. A route to the endpoint itself would be a loop.
    pub fn client_routes(&self, endpoint: &str) -> Vec<Ipv4Net> {
        let mut networks = self.clone();
        if let Ok(SocketAddr::V4(endpoint)) = endpoint.parse() {
            networks.cluster.remove(endpoint.ip());
        }
        networks.destinations()
    }
}

/// The networks of this machine's interfaces, except for addresses that this module has added.
fn local_networks() -> impl Iterator<Item = Ipv4Net> {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default().into_iter();
    interfaces.filter(|interface| !interface.name.starts_with(crate::interface::LABEL_PREFIX)).filter_map(
        |interface| match interface.addr {
            IfAddr::V4(own) => Ipv4Net::new(own.ip, own.prefixlen).ok(),
            IfAddr::V6(_) => None,
        },
    )
}
