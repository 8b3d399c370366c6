//! The layout of the overlay network: a /24 for each workload, and the first four for the nodes.

use crate::submit::FIRST_NETWORK;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use stead_workload::{FIRST_INSTANCE_ADDRESS, Instance, Workload};

/// The instance whose network namespace `instance` joins, if it joins one and that is on its node.
pub(crate) fn network_owner<'a>(workload: &'a Workload, instance: &Instance) -> Option<&'a Instance> {
    let owner = workload.service_of(instance)?.network_owner()?;
    let candidates = workload.instances.iter().filter(|other| !other.is_one_off());
    candidates
        .filter(|other| other.service == owner && other.node == instance.node && other.is_live())
        .min_by_key(|other| (other.stopping, other.serial))
}

/// The overlay's /16.
#[derive(Clone, Copy)]
pub struct Addresses(pub(crate) Ipv4Addr);

impl Addresses {
    fn at(self, offset: u16) -> Ipv4Addr {
        Ipv4Addr::from_bits(self.0.to_bits() | u32::from(offset))
    }

    /// The router and DNS server of all instances. Every node has this address.
    pub(crate) fn gateway(self) -> Ipv4Addr {
        self.at(1)
    }

    pub(crate) fn node(self, member: u64) -> Ipv4Addr {
        self.at(2 + (member % 1000) as u16)
    }

    pub(crate) fn host(self, workload: &Workload, last_byte: u8) -> Ipv4Addr {
        self.at(u16::from_be_bytes([workload.network, last_byte]))
    }

    /// The address of an instance. One that joins another's network namespace has that instance's address.
    pub fn instance(self, workload: &Workload, instance: &Instance) -> Ipv4Addr {
        let owner = network_owner(workload, instance).unwrap_or(instance);
        self.host(workload, owner.address)
    }

    /// Whether an address is in the part of a workload's network that is reserved for instances.
    pub(crate) fn is_instance(self, address: Ipv4Addr) -> bool {
        let [_, _, network, last_byte] = address.octets();
        self.contains(address) && network >= FIRST_NETWORK && last_byte >= FIRST_INSTANCE_ADDRESS
    }

    /// The best of a member's socket addresses for other machines.
    pub(crate) fn outside(self, sockets: &[String]) -> Option<IpAddr> {
        let all = sockets.iter().filter_map(|text| Some(text.parse::<SocketAddr>().ok()?.ip()));
        let is_usable = |address: &IpAddr| {
            !address.is_loopback() && !matches!(address, IpAddr::V4(address) if self.contains(*address))
        };
        all.filter(is_usable).min_by_key(IpAddr::is_ipv6)
    }

    pub(crate) fn contains(self, address: Ipv4Addr) -> bool {
        address.octets()[..2] == self.0.octets()[..2]
    }
}
