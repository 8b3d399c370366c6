//! The names and addresses that the cluster CA may vouch for (RFC 5280, section 4.2.1.10).
//!
//! Names are often chosen after devices trust the CA, so it permits all private domains and networks from the start.

use crate::authority::failed;
use rcgen::{CidrSubnet, GeneralSubtree, NameConstraints};
use std::collections::BTreeSet;
use std::net::IpAddr;
use stead_module::Failure;
use x509_parser::extensions::GeneralName;
use x509_parser::pem::parse_x509_pem;

/// No public site can have a name below these.
const PRIVATE_DOMAINS: [&str; 7] = ["home", "home.arpa", "internal", "lan", "local", "localhost", "test"];
const PRIVATE_NETWORKS: [(&str, u8); 9] = [
    ("10.0.0.0", 8),
    ("100.64.0.0", 10),
    ("127.0.0.0", 8),
    ("169.254.0.0", 16),
    ("172.16.0.0", 12),
    ("192.168.0.0", 16),
    ("::1", 128),
    ("fc00::", 7),
    ("fe80::", 10),
];

/// Each domain includes the names below it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Constraints {
    domains: BTreeSet<String>,
    /// An address followed by its mask, as a certificate stores it.
    networks: BTreeSet<Vec<u8>>,
}

fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

impl Constraints {
    pub fn private() -> Self {
        let mut constraints = Self::default();
        constraints.domains.extend(PRIVATE_DOMAINS.map(str::to_owned));
        for (address, prefix) in PRIVATE_NETWORKS {
            constraints.add_network(address.parse().expect("a valid address"), prefix);
        }
        constraints
    }

    /// `None` for the CA of an earlier release, which has no constraints.
    pub fn of(ca: &str) -> Result<Option<Self>, Failure> {
        let (_, pem) = parse_x509_pem(ca.as_bytes()).map_err(failed)?;
        let certificate = pem.parse_x509().map_err(failed)?;
        let Some(extension) = certificate.name_constraints().map_err(failed)? else {
            return Ok(None);
        };
        let mut constraints = Self::default();
        for subtree in extension.value.permitted_subtrees.iter().flatten() {
            match subtree.base {
                GeneralName::DNSName(domain) => _ = constraints.domains.insert(domain.to_owned()),
                GeneralName::IPAddress(network) => _ = constraints.networks.insert(network.to_vec()),
                _ => {}
            }
        }
        Ok(Some(constraints))
    }

    fn add_network(&mut self, address: IpAddr, prefix: u8) {
        let mut network = octets(address);
        let mask = u128::MAX << (128 - prefix);
        network.extend_from_slice(&mask.to_be_bytes()[..network.len()]);
        self.networks.insert(network);
    }

    /// Permits an address, or a host name and the names below it.
    pub fn add(&mut self, name: &str) {
        match name.parse::<IpAddr>() {
            _ if self.permits(name) => {}
            Ok(address) => self.add_network(address, if address.is_ipv4() { 32 } else { 128 }),
            Err(_) => _ = self.domains.insert(name.trim_start_matches("*.").to_owned()),
        }
    }

    /// These constraints, with the names added.
    pub fn extended(mut self, names: &[String]) -> Self {
        // Shorter names come first, because they may include the longer ones.
        let mut names = Vec::from_iter(names);
        names.sort_by_key(|name| name.len());
        names.into_iter().for_each(|name| self.add(name));

        self
    }

    pub fn permits(&self, name: &str) -> bool {
        let Ok(address) = name.parse().map(octets) else {
            return self.domains.iter().any(|domain| {
                let rest = name.strip_suffix(domain.as_str());
                rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
            });
        };
        self.networks.iter().any(|network| {
            let (base, mask) = network.split_at(network.len() / 2);
            let agrees = |at: usize| (address[at] ^ base[at]) & mask[at] == 0;
            base.len() == address.len() && (0..base.len()).all(agrees)
        })
    }

    pub fn extension(&self) -> NameConstraints {
        let subnets = self.networks.iter().filter_map(|network| {
            let (base, mask) = network.split_at(network.len() / 2);
            Some(match base.try_into() {
                Ok(base) => CidrSubnet::V4(base, mask.try_into().ok()?),
                Err(_) => CidrSubnet::V6(base.try_into().ok()?, mask.try_into().ok()?),
            })
        });
        let domains = self.domains.iter().cloned().map(GeneralSubtree::DnsName);
        NameConstraints {
            permitted_subtrees: domains.chain(subnets.map(GeneralSubtree::IpAddress)).collect(),
            excluded_subtrees: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authority::create;

    #[test]
    fn a_ca_permits_private_names_and_its_own() {
        let mut wanted = Constraints::private();
        for name in ["*.nas.example.org", "203.0.113.7", "2001:db8::7"] {
            wanted.add(name);
        }
        let (ca, _) = create("test", Some(&wanted)).unwrap();
        let stored = Constraints::of(&ca).unwrap().unwrap();
        assert_eq!(stored, wanted);
        for name in
            "stead.local *.s3.localhost nas.example.org a.nas.example.org 172.31.0.1 fd00::1 ::1 203.0.113.7"
                .split(' ')
        {
            assert!(stored.permits(name), "{name}");
        }
        for name in
            "example.org xnas.example.org notlocal local.com 172.32.0.1 203.0.113.8 2001:db8::8".split(' ')
        {
            assert!(!stored.permits(name), "{name}");
        }
        assert_eq!(Constraints::of(&create("old", None).unwrap().0).unwrap(), None);
    }
}
