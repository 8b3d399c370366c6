//! The layout of the overlay network: a /24 for each workload, and the first four for the nodes.

use std::net::Ipv4Addr;
use stead_workload::{Instance, Workload};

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

    /// The address of an instance.
    pub fn instance(self, workload: &Workload, instance: &Instance) -> Ipv4Addr {
        self.host(workload, instance.address)
    }

    pub(crate) fn contains(self, address: Ipv4Addr) -> bool {
        address.octets()[..2] == self.0.octets()[..2]
    }
}
