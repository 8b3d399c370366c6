//! Each node's report of its addresses, and the poll that collects the reports without a leader.

use crate::listen::is_tunnel;
use crate::{Server, settings};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use stead_event::NodeId;
use stead_module::addresses::primary_address;
use stead_module::{Host, MemberError};
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(2);
/// A member is offline after it has missed this many polls in a row. One slow response must not move a name.
const MAX_MISSES: u32 = 2;

stead_module::requests! {
    pub DnsReport -> Report;
    /// The `smb` module handles it. The response is its mDNS host name, and whether this node announces that
    /// now.
    SmbHostName -> Option<(String, bool)>;
}

/// A service's list is empty if the node does not run it, and has the floating address if it answers there.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The start of the module, by the node's own clock.
    pub started_micros: i64,
    /// The floating address, while this node holds it.
    pub floating: Option<IpAddr>,
    /// The node's own addresses.
    pub node: Vec<IpAddr>,
    pub console: Vec<IpAddr>,
    pub ingress: Vec<IpAddr>,
    pub s3: Vec<IpAddr>,
    /// The addresses of its DNS server that clients should use.
    pub servers: Vec<SocketAddr>,
    /// The host name that its SMB server announces.
    pub smb_name: Option<String>,
}

pub struct Member {
    pub id: NodeId,
    pub name: String,
    pub is_online: bool,
    /// The last report, also while the member is offline.
    pub report: Report,
}

pub async fn smb_host_name(host: &Host) -> Option<(String, bool)> {
    let response = host.request(&host.context().node, &SmbHostName, TIMEOUT).await;
    response.ok().flatten()
}

/// The addresses that stand for this machine when a service listens on all of them.
struct Machine {
    ipv4: Option<IpAddr>,
    ipv6: Option<IpAddr>,
    floating: Option<IpAddr>,
}

impl Machine {
    fn read(server: &Server) -> Self {
        let (host, mut interfaces) = (&server.host, if_addrs::get_if_addrs().unwrap_or_default());
        interfaces.retain(|interface| {
            let is_internal = server.network.is_overlay(interface.ip()) || is_tunnel(interface);
            !is_internal && !interface.is_loopback() && !interface.is_link_local()
        });
        let find = |address| interfaces.iter().find(|interface| Some(interface.ip()) == address);
        // The default route can lead through a tunnel.
        let first =
            || interfaces.iter().min_by_key(|interface| (!interface.is_oper_up(), interface.ip().is_ipv6()));
        let primary = find(primary_address()).or_else(first).map(if_addrs::Interface::ip);
        let main = find(primary).map(|interface| &interface.name);
        let ipv6 = interfaces.iter().filter_map(|interface| match interface.ip() {
            IpAddr::V6(address) if Some(&interface.name) == main => Some(address),
            _ => None,
        });
        // A unique local address outlasts a change of the provider's prefix.
        let ipv6 = ipv6.min_by_key(|address| (!address.is_unique_local(), *address));
        Self {
            ipv4: primary.filter(IpAddr::is_ipv4),
            ipv6: ipv6.map(IpAddr::V6),
            floating: find(settings::floating_address(host)).map(if_addrs::Interface::ip),
        }
    }

    /// The addresses of a listener. A listener on `::` also accepts IPv4.
    fn addresses(&self, bound: IpAddr, floating: Option<IpAddr>) -> Vec<IpAddr> {
        if !bound.is_unspecified() {
            return vec![bound];
        }
        let ipv6 = self.ipv6.filter(|_| bound.is_ipv6());
        floating.or(self.ipv4).into_iter().chain(ipv6).collect()
    }
}

pub async fn report(server: &Server) -> Report {
    let (host, listen) = (&server.host, server.network.listen.ip());
    let machine = Machine::read(server);
    let addresses = |module, floating| {
        let bound = host.registry().listener_address(module);
        let mut addresses = bound.map_or(Vec::new(), |bound| machine.addresses(bound.ip(), floating));
        // A loopback address would send clients on other machines to themselves.
        addresses.retain(|address| !address.is_loopback() || listen.is_loopback());
        addresses
    };
    let own = machine.addresses(listen, None);
    let mut servers = server.sockets.lock().listening.clone();
    servers.retain(|server| own.contains(&server.ip()) || Some(server.ip()) == machine.floating);
    let node = addresses("web", None);
    let smb = smb_host_name(host).await;
    Report {
        started_micros: server.started_micros,
        floating: machine.floating,
        node: if node.is_empty() { own } else { node },
        console: addresses("web", machine.floating),
        ingress: addresses("ingress", machine.floating),
        s3: addresses("s3", machine.floating),
        servers,
        smb_name: smb.and_then(|(name, is_announced)| is_announced.then_some(name)),
    }
}

/// The last report of each member, and the number of polls that it has missed since.
#[derive(Default)]
pub struct Members(BTreeMap<NodeId, (Report, u32)>);

impl Members {
    /// Returns all members, ordered by id.
    pub async fn poll(&mut self, server: &Server) -> Vec<Member> {
        let host = &server.host;
        let responses = host.request_all(&DnsReport, TIMEOUT).await;
        self.0.retain(|id, _| responses.iter().any(|(member, _)| member == id));
        let mut unknown = Vec::new();
        for (id, response) in responses {
            match (response, self.0.get_mut(&id)) {
                (Ok(report), _) => drop(self.0.insert(id, (report, 0))),
                (Err(MemberError::Unreachable), Some((_, misses))) => *misses = misses.saturating_add(1),
                (Err(_), Some((_, misses))) => *misses = MAX_MISSES,
                (Err(_), None) => unknown.push(id),
            }
        }
        if !unknown.is_empty() {
            self.add_from_membership(server, &unknown).await;
        }
        let member = |(id, (report, misses)): (&NodeId, &(Report, u32))| Member {
            id: id.clone(),
            name: host.cluster().display_name(id),
            is_online: *misses < MAX_MISSES,
            report: report.clone(),
        };
        self.0.iter().map(member).collect()
    }

    /// A member that has never reported, such as a witness, has the address that other members use for it.
    async fn add_from_membership(&mut self, server: &Server, unknown: &[NodeId]) {
        let members = timeout(TIMEOUT, server.host.cluster().nodes()).await;
        let members = members.unwrap_or_default();
        for id in unknown {
            let member = members.iter().find(|member| member.node == *id);
            let addresses = member.into_iter().flat_map(|member| &member.addresses);
            let address = addresses
                .filter_map(|address| Some(address.parse::<SocketAddr>().ok()?.ip()))
                .filter(|address| !address.is_unspecified() && !server.network.is_overlay(*address))
                .min_by_key(|address| (address.is_loopback(), address.is_ipv6()));
            let report = Report { node: Vec::from_iter(address), ..Report::default() };
            self.0.insert(id.clone(), (report, MAX_MISSES));
        }
    }
}
