//! The module's settings, those of other modules that it depends on, and the rules for clients.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use stead_module::addresses::ClusterSettings;
use stead_module::net::cidr;
use stead_module::{Failure, Host};

pub const PORT: u16 = 53;
/// Each upstream server can add one timeout to a query.
pub const MAX_UPSTREAMS: usize = 4;

stead_module::settings! {
    /// The DNS server.
    pub struct Settings in "dns" {
        /// The client networks that may use the DNS server, including its forwarder. If it is empty, all
        /// clients can resolve the cluster's names, and only private addresses can resolve others
        /// ([networking.md](networking.md#clients)).
        live allow: Vec<String> = Vec::new(), format("list of addresses and CIDR networks");
        /// The address for DNS over UDP and TCP. Defaults to port 53 at the address of `--listen` or
        /// `cluster.listen_address`, or else on loopback.
        local listen: Option<SocketAddr> = None, format("address and port");
        /// Announces the node and its console with multicast DNS, unless the console listens on loopback.
        live mdns: bool = true;
        /// Up to four DNS servers for names outside the cluster. Defaults to those in the node's
        /// `/etc/resolv.conf`.
        live upstreams: Vec<String> = Vec::new(), format("list of `ADDRESS` or `ADDRESS:PORT`");
    }
    check validate;
}

stead_module::settings! {
    /// The `floating-ip` module declares this setting.
    struct Floating in "floating-ip" {
        /// The address that moves between nodes.
        live address: Option<Ipv4Addr> = None;
    }
}

stead_module::settings! {
    /// The `compute` module declares this setting.
    struct Overlay in "compute" {
        /// The /16 of the overlay network.
        shared network: Ipv4Addr = Ipv4Addr::new(10, 213, 0, 0);
    }
}

fn validate(settings: &Settings) -> Result<(), String> {
    let Settings { allow, upstreams, .. } = settings;
    if let Some(entry) = allow.iter().find(|entry| cidr::Network::parse(entry).is_none()) {
        return Err(format!(
            "dns.allow: {entry:?} is not an IP address or a CIDR network such as 10.0.0.0/24"
        ));
    }
    if let Some(entry) = upstreams.iter().find(|entry| parse_upstream(entry).is_none()) {
        return Err(format!(
            "dns.upstreams: {entry:?} is not a server's IP address, such as 192.168.1.1 or 192.168.1.1:5335"
        ));
    }
    match upstreams.len() <= MAX_UPSTREAMS {
        true => Ok(()),
        false => Err(format!("dns.upstreams may have at most {MAX_UPSTREAMS} entries")),
    }
}

pub fn parse_upstream(text: &str) -> Option<SocketAddr> {
    let without_port = || Some(SocketAddr::new(text.parse().ok()?, PORT));
    let address = text.parse().ok().or_else(without_port)?;
    let is_server = address.port() != 0 && !address.ip().is_unspecified() && !address.ip().is_multicast();
    is_server.then_some(address)
}

pub fn floating_address(host: &Host) -> Option<IpAddr> {
    host.settings::<Floating>().ok()?.address.map(IpAddr::V4)
}

/// The settings that change only at a restart.
pub struct Network {
    pub listen: SocketAddr,
    overlay: Ipv4Addr,
}

impl Network {
    pub fn read(host: &Host) -> Result<Self, Failure> {
        let from_flag = host
            .listen_base()
            .map(|base| SocketAddr::new(base.ip(), if base.port() == 0 { 0 } else { PORT }));
        let shared = host.settings::<ClusterSettings>()?.listen_address;
        let default = SocketAddr::new(shared.unwrap_or(Ipv4Addr::LOCALHOST.into()), PORT);
        let listen = host.settings::<Settings>()?.listen;
        Ok(Self {
            listen: listen.or(from_flag).unwrap_or(default),
            overlay: host.settings::<Overlay>()?.network,
        })
    }

    /// Whether an address belongs to the network of the containers, which has its own resolver.
    pub fn is_overlay(&self, address: IpAddr) -> bool {
        matches!(address, IpAddr::V4(address) if address.octets()[..2] == self.overlay.octets()[..2])
    }
}

/// The parsed `dns.allow`.
#[derive(Default)]
pub struct Access(Vec<cidr::Network>);

impl Access {
    pub fn new(settings: &Settings) -> Self {
        let entries = settings.allow.iter();
        Self(entries.filter_map(|entry| cidr::Network::parse(entry)).collect())
    }

    fn lists(&self, client: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(client))
    }

    pub fn may_query(&self, client: IpAddr) -> bool {
        self.0.is_empty() || self.lists(client)
    }

    pub fn may_forward(&self, client: IpAddr) -> bool {
        match client.to_canonical() {
            _ if !self.0.is_empty() => self.lists(client),
            IpAddr::V4(client) => client.is_private() || client.is_loopback() || client.is_link_local(),
            IpAddr::V6(client) => {
                client.is_unique_local() || client.is_loopback() || client.is_unicast_link_local()
            }
        }
    }
}
