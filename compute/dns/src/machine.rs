//! This machine's networks, and the addresses at which a listener is reachable in each.

use crate::listen::is_tunnel;
use crate::{Server, settings};
use if_addrs::{IfAddr, Interface};
use ipnet::IpNet;
use std::net::IpAddr;
use stead_module::addresses::primary_address;

/// The name prefixes of the private bridges of containers and VMs. Other machines use the same addresses for theirs.
const PRIVATE_BRIDGES: [&str; 8] = ["br-", "cni", "docker", "incusbr", "lxcbr", "lxdbr", "podman", "virbr"];

/// The addresses of one interface with their prefix lengths, best first.
pub type Link = Vec<IpNet>;

/// The addresses of one answer: at most one of each family.
pub type Addresses = Vec<IpAddr>;

pub struct Machine {
    /// The interfaces that lead to other machines. The main one is first.
    pub links: Vec<Link>,
    /// The floating address, while this node holds it.
    pub floating: Option<IpAddr>,
}

fn network(interface: &Interface) -> Option<IpNet> {
    match &interface.addr {
        IfAddr::V4(address) => IpNet::new(address.ip.into(), address.prefixlen).ok(),
        IfAddr::V6(address) => IpNet::new(address.ip.into(), address.prefixlen).ok(),
    }
}

impl Machine {
    pub fn read(server: &Server) -> Self {
        let mut interfaces = if_addrs::get_if_addrs().unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot list the interfaces");
            Vec::new()
        });

        let configured = settings::floating_address(&server.host);
        let floating = interfaces.iter().map(Interface::ip).find(|address| Some(*address) == configured);

        let primary = primary_address();
        interfaces.retain(|interface| {
            let address = interface.ip();
            let is_internal =
                interface.is_loopback() || is_tunnel(interface) || server.network.is_overlay(address);
            let is_private = PRIVATE_BRIDGES.iter().any(|prefix| interface.name.starts_with(prefix));
            let is_main = Some(address) == primary || address == server.network.listen.ip();
            let is_usable = is_main || (interface.is_oper_up() && !is_private);
            is_usable && !is_internal && !interface.is_link_local() && Some(address) != floating
        });

        // A unique local address outlasts a change of the provider's prefix.
        interfaces.sort_by_key(|interface| match interface.ip() {
            address @ IpAddr::V4(_) => (Some(address) != primary, None),
            IpAddr::V6(address) => (true, Some((!address.is_unique_local(), address))),
        });

        let mut links = Vec::<(&str, Link)>::new();
        for interface in &interfaces {
            // An alias, such as `eth0:1`, is on the link of its interface.
            let name = interface.name.split(':').next().unwrap_or_default();
            match links.iter_mut().find(|(other, _)| *other == name) {
                Some((_, link)) => link.extend(network(interface)),
                None => links.push((name, Vec::from_iter(network(interface)))),
            }
        }

        Self { links: links.into_iter().map(|(_, link)| link).collect(), floating }
    }

    /// The answers for a listener, one for each network. The first is the default.
    ///
    /// A listener on `::` also accepts IPv4. Only one on all addresses accepts connections to `floating`.
    pub fn answers(&self, bound: IpAddr, floating: Option<IpAddr>) -> Vec<Addresses> {
        if !bound.is_unspecified() {
            return vec![vec![bound]];
        }

        let mut answers = Vec::new();
        for link in &self.links {
            let ipv6 = link.iter().map(IpNet::addr).find(|address| address.is_ipv6() && bound.is_ipv6());
            let ipv4 = Vec::from_iter(link.iter().filter(|network| network.addr().is_ipv4()));
            if ipv4.is_empty() {
                answers.extend(ipv6.map(|address| vec![address]));
            }

            for network in ipv4 {
                let floating = floating.filter(|address| network.contains(address));
                let position = if floating.is_some() { 0 } else { answers.len() };
                let address = floating.unwrap_or(network.addr());
                answers.insert(position, [address].into_iter().chain(ipv6).collect());
            }
        }
        answers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_listener_on_all_addresses_has_the_floating_one() {
        let link = |text: &str| -> Link { text.split(' ').map(|network| network.parse().unwrap()).collect() };
        let floating = "10.0.1.50".parse().ok();
        let machine = Machine { links: vec![link("10.0.0.2/24 fd00::2/64"), link("10.0.1.2/24")], floating };
        let answers = |bound: &str| format!("{:?}", machine.answers(bound.parse().unwrap(), floating));

        assert_eq!(answers("10.0.1.2"), "[[10.0.1.2]]");
        assert_eq!(answers("0.0.0.0"), "[[10.0.1.50], [10.0.0.2]]");
        assert_eq!(answers("::"), "[[10.0.1.50], [10.0.0.2, fd00::2]]");
    }
}
