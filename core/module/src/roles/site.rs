//! Finds the cluster's main site: that of the founder, or the largest one after the founder has left.
//!
//! `node.site` decides whether two members share a site. If either has none, their addresses do.

use crate::cluster::MemberStatus;
use if_addrs::IfAddr;
use ipnet::IpNet;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use stead_event::NodeId;

/// The Raft id of the node that created the cluster.
const FOUNDER: u64 = 1;

/// The networks of this machine's interfaces.
pub(super) fn local_networks() -> Vec<IpNet> {
    let interfaces = if_addrs::get_if_addrs().unwrap_or_else(|error| {
        tracing::debug!(%error, "cannot list the interfaces");
        Vec::new()
    });

    let network = |interface: if_addrs::Interface| match interface.addr {
        IfAddr::V4(address) => IpNet::new(address.ip.into(), address.prefixlen).ok(),
        IfAddr::V6(address) => IpNet::new(address.ip.into(), address.prefixlen).ok(),
    };
    interfaces.into_iter().filter_map(network).collect()
}

fn addresses(member: &MemberStatus) -> BTreeSet<IpAddr> {
    let parsed = member.addresses.iter().filter_map(|address| address.parse::<SocketAddr>().ok());
    let is_link_local = |address: &IpAddr| matches!(address, IpAddr::V6(v6) if v6.is_unicast_link_local());
    parsed.map(|address| address.ip().to_canonical()).filter(|address| !is_link_local(address)).collect()
}

/// `networks` are those of `member`, if they are known. Otherwise the usual size of a LAN is assumed.
fn share_site(member: &MemberStatus, other: &MemberStatus, networks: &[IpNet]) -> bool {
    if let (Some(site), Some(other_site)) = (&member.facts.domains.site, &other.facts.domains.site) {
        return site == other_site;
    }

    let own = addresses(member);
    let others = addresses(other);
    let usual = |address: &IpAddr| IpNet::new(*address, if address.is_ipv4() { 24 } else { 64 }).ok();
    let networks = Vec::from_iter(own.iter().filter_map(usual).chain(networks.iter().copied()));

    // An address that both have, such as that of a container bridge, says nothing about a shared network.
    let is_neighbour = |address: &IpAddr| networks.iter().any(|network| network.contains(address));
    own == others || others.difference(&own).any(is_neighbour)
}

impl MemberStatus {
    /// Whether another member is at this one's site. `networks` are those of this member, if they are known.
    pub fn shares_site(&self, other: &Self, networks: &[IpNet]) -> bool {
        share_site(self, other, networks)
    }
}

/// Why a member is not at the main site, or `None` if it is.
pub(super) fn remoteness(members: &[MemberStatus], node: &NodeId, networks: &[IpNet]) -> Option<String> {
    let member = members.iter().find(|member| member.node == *node)?;
    let size = |site: &MemberStatus| members.iter().filter(|other| share_site(site, other, &[])).count();
    let with_data = members.iter().filter(|member| !member.witness);
    let main = with_data.max_by_key(|main| (main.number == FOUNDER, size(main), Reverse(main.number)))?;

    match (&member.facts.domains.site, &main.facts.domains.site) {
        _ if share_site(member, main, networks) => None,
        (Some(site), Some(main_site)) => Some(format!("it is at site {site}, and not at {main_site}")),
        _ => Some(format!("it shares neither a network nor a node.site with {}", main.label)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(number: u64, addresses: &[&str], site: Option<&str>) -> MemberStatus {
        let mut facts = stead_placement::Facts::default();
        facts.domains.site = site.map(str::to_owned);
        MemberStatus {
            number,
            node: NodeId(number.to_string()),
            label: number.to_string(),
            addresses: addresses.iter().map(|address| format!("{address}:7305")).collect(),
            voter: true,
            leader: false,
            witness: false,
            facts,
            draining: false,
            out: false,
            asleep: false,
            up: None,
        }
    }

    fn remote(members: &[MemberStatus]) -> Vec<u64> {
        let remote = members.iter().filter(|member| remoteness(members, &member.node, &[]).is_some());
        remote.map(|member| member.number).collect()
    }

    #[test]
    fn labels_decide_before_addresses() {
        let members = [
            member(1, &["10.0.0.1"], Some("home")),
            member(2, &["10.9.0.2"], Some("home")),
            member(3, &["10.0.0.3"], Some("away")),
        ];
        assert_eq!(remote(&members), [3]);
    }

    #[test]
    fn a_container_bridge_is_no_shared_network() {
        let members = [
            member(1, &["10.0.0.1", "172.17.0.1"], None),
            member(2, &["10.0.0.2"], None),
            member(3, &["192.168.88.2", "172.17.0.1"], None),
        ];
        assert_eq!(remote(&members), [3]);
        assert_eq!(remoteness(&members, &members[2].node, &["10.0.0.0/8".parse().unwrap()]), None);
    }

    #[test]
    fn the_largest_site_succeeds_that_of_the_founder() {
        let mut members = vec![
            member(1, &["192.168.88.1"], None),
            member(2, &["192.168.99.2"], None),
            member(3, &["10.0.0.3"], None),
            member(4, &["10.0.0.4"], None),
        ];
        assert_eq!(remote(&members), [2, 3, 4]);

        members.remove(0);
        assert_eq!(remote(&members), [2]);
    }
}
