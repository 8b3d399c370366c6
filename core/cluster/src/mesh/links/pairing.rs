//! Pairs the adapters of two members. No I/O.

use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};

/// The address at which a member accepts links on one adapter.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct LinkAddress {
    pub address: SocketAddr,
    pub prefix: u8,
    pub interface: String,
}

/// A value that is equal for all addresses of one subnet.
pub(super) fn subnet(address: IpAddr, prefix: u8) -> (bool, u8, u128) {
    let (bits, width) = match address {
        IpAddr::V4(address) => (address.to_bits().into(), 32_u8),
        IpAddr::V6(address) => (address.to_bits(), 128),
    };
    let network = bits.checked_shr(width.saturating_sub(prefix).into());
    (address.is_ipv4(), prefix, network.unwrap_or(0))
}

/// Pairs adapters of the same subnet in address order, so both members get the same result.
///
/// An adapter is in at most one pair: iroh moves all connections between two keys of one endpoint to a single path.
/// An address that both members have belongs to a host-local network, and is skipped.
pub(super) fn pair(local: &[LinkAddress], remote: &[LinkAddress]) -> Vec<(LinkAddress, LinkAddress)> {
    let unique = |own: &[LinkAddress], other: &[LinkAddress]| {
        let mut own = own.to_vec();
        own.retain(|own| other.iter().all(|other| other.address.ip() != own.address.ip()));
        own.sort();
        own
    };
    let network = |end: &LinkAddress| subnet(end.address.ip(), end.prefix);
    let mut free = unique(remote, local);
    let pairs = unique(local, remote).into_iter().filter_map(|own| {
        let index = free.iter().position(|other| network(other) == network(&own))?;
        Some((own, free.remove(index)))
    });
    pairs.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ends(addresses: &str) -> Vec<LinkAddress> {
        let end = |text: &str| {
            let (ip, prefix) = text.split_once('/').unwrap();
            LinkAddress {
                address: SocketAddr::new(ip.parse().unwrap(), 1),
                prefix: prefix.parse().unwrap(),
                interface: String::new(),
            }
        };
        addresses.split_whitespace().map(end).collect()
    }

    #[test]
    fn both_members_choose_the_same_pairs() {
        for (local, remote, expected) in [
            ("10.0.1.1/24 10.0.2.1/24", "10.0.2.2/24 10.0.1.2/24", "10.0.1.2/24 10.0.2.2/24"),
            ("10.0.1.9/24 10.0.1.1/24", "10.0.1.2/24 10.0.1.3/24", "10.0.1.2/24 10.0.1.3/24"),
            ("10.0.1.1/24 10.0.1.9/24", "10.0.1.2/24 10.0.3.2/24", "10.0.1.2/24"),
            ("172.17.0.1/16 fd00::1/64", "172.17.0.1/16 fd00::2/64", "fd00::2/64"),
            ("10.0.1.1/24 ::1/0", "10.0.1.2/16 10.0.1.3/0 10.0.1.4/200", ""),
        ] {
            let (local, remote) = (ends(local), ends(remote));
            let pairs = pair(&local, &remote);
            assert_eq!(Vec::from_iter(pairs.iter().map(|pair| pair.1.clone())), ends(expected));
            let mirrored = pair(&remote, &local).into_iter().map(|(remote, local)| (local, remote));
            assert_eq!(Vec::from_iter(mirrored), pairs);
        }
    }
}
