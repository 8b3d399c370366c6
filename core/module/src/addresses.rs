//! The addresses at which other machines reach a node and its cluster.

use crate::Registry;
use crate::api::ApiContext;
use crate::settings::{Effective, Section};
use crate::standard_ports;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;

crate::settings! {
    /// The cluster's name and network.
    #[non_exhaustive]
    pub struct ClusterSettings in "cluster" {
        /// The DNS name of the cluster, for certificates, links, apps and sign-in ([setup.md](setup.md#the-cluster-name)).
        live name: Option<String> = None, format("host name");
        /// The address for all services that have no address of their own, instead of loopback. `0.0.0.0` stands for all networks. `--listen` overrides it.
        shared listen_address: Option<IpAddr> = None, format("`0.0.0.0` or `::`");
    }
    check Self::validate;
}

impl ClusterSettings {
    fn validate(&self) -> Result<(), String> {
        if self.listen_address.is_some_and(|address| !address.is_unspecified()) {
            return Err("cluster.listen_address must be 0.0.0.0 or ::, because all nodes share it".into());
        }
        let is_label = |label: &str| {
            (1..=63).contains(&label.len())
                && label.trim_matches('-') == label
                && label.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
        };
        // Apps and nodes add a label of up to 63 bytes. Browsers read a numeric last label as an address.
        let is_name = |name: &str| {
            let last = name.rsplit('.').next().unwrap_or_default();
            name.len() <= 189
                && name.split('.').all(is_label)
                && !last.bytes().all(|byte| byte.is_ascii_digit())
        };
        match self.name.as_deref().is_none_or(is_name) {
            true => Ok(()),
            false => Err("cluster.name must be a host name in lowercase, such as stead.home.arpa".into()),
        }
    }
}

/// The name prefixes of interfaces that other machines cannot reach: aliases of loopback, tunnels and containers.
const INTERNAL_INTERFACES: [&str; 4] = ["lo:", "stead", "stv", "docker"];

/// An address for documentation (RFC 5737), which only a default route covers.
const OUTSIDE_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(198, 51, 100, 1));

/// The address that a module's listener is bound to.
struct Bound(&'static str, SocketAddr);

/// The address from which this machine would send to a destination.
fn source_address(destination: IpAddr) -> Option<IpAddr> {
    let any: IpAddr = match destination {
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };

    // Connecting a UDP socket selects a route, and sends nothing.
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((destination, 9)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Whether a client is this machine, one of its containers, or a peer in one of Stead's encrypted tunnels.
pub fn is_internal_client(client: IpAddr) -> bool {
    let Some(source) = source_address(client) else {
        return false;
    };
    if source == client {
        return true;
    }

    // The routes of the overlay and the VPN have their source address on `lo`. So may the default route of a router.
    let is_internal =
        |name: &str| name == "lo" || INTERNAL_INTERFACES.iter().any(|prefix| name.starts_with(prefix));
    let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
    interfaces.iter().any(|interface| interface.ip() == source && is_internal(&interface.name))
        && Some(source) != source_address(OUTSIDE_ADDRESS)
}

/// This machine's address in its main network: that of the default route, or else of the first network that is up.
pub fn primary_address() -> Option<IpAddr> {
    let listed = || {
        let interfaces = if_addrs::get_if_addrs().ok()?.into_iter();
        let usable = interfaces.filter(|interface| {
            let is_internal = INTERNAL_INTERFACES.iter().any(|prefix| interface.name.starts_with(prefix));
            !is_internal && !interface.is_loopback() && !interface.is_link_local()
        });
        let best = usable.min_by_key(|interface| (!interface.is_oper_up(), interface.ip().is_ipv6()));
        best.map(|interface| interface.ip())
    };
    source_address(OUTSIDE_ADDRESS).filter(|address| !address.is_loopback()).or_else(listed)
}

/// Replaces the host of a URL if it is an IP address. A host name is the one that a certificate requires.
fn with_host(url: &str, host: &str) -> String {
    let uri = url.parse::<http::Uri>().ok();
    match uri.as_ref().and_then(http::Uri::host) {
        Some(old) if old.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() => url.replacen(old, host, 1),
        _ => url.to_owned(),
    }
}

impl Registry {
    /// Records the address of a module's listener.
    pub fn add_listener(&self, owner: &'static str, address: SocketAddr) {
        self.provide(owner, Arc::new(Bound(owner, address)));
    }

    /// The address that a running module listens on.
    pub fn listener_address(&self, module: &str) -> Option<SocketAddr> {
        let listeners = self.of_main().services::<Bound>();
        listeners.iter().find(|bound| bound.0 == module).map(|bound| bound.1)
    }

    /// The `cluster.name` setting.
    pub fn cluster_name(&self) -> Option<String> {
        ClusterSettings::read(&self.service::<Effective>()?.values.get()).ok()?.name
    }

    /// Like [`Self::endpoints`], but a module that listens on all addresses has the [primary](primary_address) one.
    pub fn reachable_endpoints(&self) -> BTreeMap<String, String> {
        let (mut endpoints, primary) = (self.endpoints(), std::cell::LazyCell::new(primary_address));
        for (module, url) in &mut endpoints {
            let bound = self.listener_address(module);
            match bound
                .filter(|bound| bound.ip().is_unspecified())
                .and_then(|bound| Some((bound, (*primary)?)))
            {
                Some((_, IpAddr::V4(address))) => *url = with_host(url, &address.to_string()),
                Some((SocketAddr::V6(_), address)) => *url = with_host(url, &format!("[{address}]")),
                _ => {}
            }
        }
        endpoints
    }

    /// A module's URL for links that any node can serve: the proxy's, or one with the cluster's name, or this node's.
    pub fn cluster_url(&self, module: &str) -> Option<String> {
        let url = self.service::<ApiContext>()?.node().facts().endpoints.remove(module)?;
        if self.reachable_endpoints().get(module) != Some(&url) {
            return Some(url);
        }
        let is_loopback = self.listener_address(module).is_none_or(|bound| bound.ip().is_loopback());
        let resolves_here = |name: &String| !is_loopback || name.rsplit('.').next() == Some("localhost");
        let url = match self.cluster_name().filter(resolves_here) {
            Some(name) => with_host(&url, &name),
            None => url,
        };
        match standard_ports::port_of(self, module) {
            Some(_) => Some(standard_ports::without_port(&url).to_owned()),
            None => Some(url),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_address_is_replaced() {
        assert_eq!(with_host("http://127.0.0.1:7300", "nas.test"), "http://nas.test:7300");
        assert_eq!(with_host("https://[::1]", "nas.test"), "https://nas.test");
        assert_eq!(with_host("https://s3.example.org:1", "nas.test"), "https://s3.example.org:1");
    }

    #[test]
    fn the_name_is_a_host_name() {
        let is_valid = |name: &str| {
            let name = Some(name.to_owned());
            ClusterSettings { name, listen_address: None }.validate().is_ok()
        };
        assert!(["stead", "stead.local", "1.home.arpa"].into_iter().all(is_valid));
        assert!(!["", "a..b", "a.", "-a", "Stead", "10.0.0.1", "https://a", "a b"].into_iter().any(is_valid));
    }
}
