//! Networks, for `IpAddress`.

use ipnet::IpNet;
use std::net::IpAddr;

/// A CIDR network. IPv4-mapped IPv6 addresses count as IPv4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network(IpNet);

impl Network {
    /// `192.0.2.0/24`, `2001:db8::/32`, or one address.
    pub fn parse(text: &str) -> Option<Self> {
        let (address, length) = match text.split_once('/') {
            Some((address, length)) => (address, Some(length)),
            None => (text, None),
        };
        // `IpNet::from_str` differs on leading zeros and mapped addresses, which would change stored policies.
        let address = address.parse::<IpAddr>().ok()?.to_canonical();
        match length {
            Some(length) if length.starts_with('+') => None,
            Some(length) => IpNet::new(address, length.parse().ok()?).ok().map(Self),
            None => Some(Self(address.into())),
        }
    }

    /// The error names the first invalid entry.
    pub(crate) fn parse_list(entries: &[String]) -> Result<Vec<Self>, String> {
        let invalid = |entry| format!("{entry:?} is not an IP address or a CIDR network such as 10.0.0.0/24");
        entries.iter().map(|entry| Self::parse(entry).ok_or_else(|| invalid(entry))).collect()
    }

    /// Whether the network contains an address.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }

    /// Whether it is wider than /8 (IPv4) or /32 (IPv6), so that a policy that allows it counts as public.
    pub fn is_wide(&self) -> bool {
        self.0.prefix_len() < if self.0.addr().is_ipv4() { 8 } else { 32 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_have_their_addresses() {
        for (network, address, has) in [
            ("192.0.2.0/24", "192.0.2.255", true),
            ("192.0.2.0/24", "192.0.3.0", false),
            ("192.0.2.7", "192.0.2.7", true),
            ("192.0.2.7/32", "192.0.2.8", false),
            ("0.0.0.0/0", "8.8.8.8", true),
            ("0.0.0.0/0", "2001:db8::1", false),
            ("::/0", "2001:db8::1", true),
            ("::/0", "8.8.8.8", false),
            ("127.0.0.1/8", "::ffff:127.0.0.9", true),
            ("2001:db8::/32", "2001:db8:1::1", true),
            ("2001:db8::/32", "2001:db9::1", false),
        ] {
            let network = Network::parse(network).unwrap();
            assert_eq!(network.contains(address.parse().unwrap()), has, "{network:?} {address}");
        }
        for bad in ["", "1.2.3", "1.2.3.4/33", "1.2.3.4/", "1.2.3.4/+8", "::/129", "a/8"] {
            assert_eq!(Network::parse(bad), None, "{bad}");
        }
        assert!(
            Network::parse("0.0.0.0/1").unwrap().is_wide()
                && !Network::parse("10.0.0.0/8").unwrap().is_wide()
        );
    }
}
