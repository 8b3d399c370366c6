//! Finds the host firewalls and programs that get in the way of workloads, and says how to fix each.

use super::ruleset::{self, Packet, Table};
use crate::Snapshot;
use crate::agent::Agent;
use crate::agent::firewall::LINK_PREFIX;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, UdpSocket};
use std::sync::Arc;
use std::time::Duration;
use stead_module::standard_ports;
use stead_workload::{FIRST_INSTANCE_ADDRESS, Port, Protocol, Workload};
use tokio::time::Instant;

/// A rollout changes the state many times in a row. The host's rules are read at most this often.
const READ_INTERVAL: Duration = Duration::from_secs(1);
/// Stands for any host on the internet. Nothing is sent to it.
const INTERNET: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 1);

const PUBLISHED: &str = "traffic to published ports";

/// An interface, and an address behind it.
#[derive(Clone, Copy)]
struct Side<'a>(&'a str, Ipv4Addr);

/// The first packet of a flow. The interface of `to` is empty if it is for the node itself.
fn packet(from: Side<'_>, to: Side<'_>, protocol: Protocol, port: u16, is_translated: bool) -> Packet {
    let constants = [
        ("iifname", from.0),
        ("oifname", to.0),
        ("type", if to.0.is_empty() { "local" } else { "unicast" }),
        ("status", if is_translated { "dnat" } else { "" }),
        ("state", "new"),
        ("nfproto", "ipv4"),
        ("mark", "0"),
        ("sport", "50000"),
    ];
    let mut packet = Packet::from(constants.map(|(field, value)| (field, value.to_owned())));
    packet.extend([
        ("saddr", from.1.to_string()),
        ("daddr", to.1.to_string()),
        ("l4proto", protocol.to_string()),
        ("dport", port.to_string()),
    ]);
    packet
}

/// A route of the main table.
struct Route {
    interface: String,
    network: u32,
    mask: u32,
}

/// The routes outside the overlay, most specific first.
fn routes(is_overlay: impl Fn(Ipv4Addr) -> bool) -> Vec<Route> {
    let parse = |line: &str| {
        let columns = Vec::from_iter(line.split_whitespace());
        let bits = |index: usize| u32::from_str_radix(columns.get(index)?, 16).ok().map(u32::from_be);
        Some(Route { interface: (*columns.first()?).to_owned(), network: bits(1)?, mask: bits(7)? })
    };
    let table = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
    let mut routes = Vec::from_iter(table.lines().filter_map(parse));
    routes.retain(|route| !is_overlay(route.network.into()));
    routes.sort_by_key(|route| !route.mask);
    routes
}

fn side_of(routes: &[Route], address: Ipv4Addr) -> Option<Side<'_>> {
    let route = routes.iter().find(|route| address.to_bits() & route.mask == route.network)?;
    Some(Side(&route.interface, address))
}

/// A host in the LAN, which is the network on the interface of the widest route.
fn neighbor(routes: &[Route]) -> Option<Side<'_>> {
    let uplink = &routes.last()?.interface;
    let lan = routes.iter().rfind(|route| route.interface == *uplink && route.mask != 0);
    Some(Side(uplink, lan.map_or(INTERNET, |lan| (lan.network | 1).into())))
}

/// The node's address on the way to `other`. Connecting a UDP socket sends nothing.
fn own_address(other: Ipv4Addr) -> Option<Ipv4Addr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    match socket.connect((other, 1)).and(socket.local_addr()) {
        Ok(SocketAddr::V4(address)) => Some(*address.ip()),
        _ => None,
    }
}

fn is_bound(port: &Port) -> bool {
    let address = SocketAddr::from((port.address.unwrap_or(Ipv4Addr::UNSPECIFIED), port.published));
    let bound = match port.protocol {
        Protocol::Udp => UdpSocket::bind(address).map(drop),
        Protocol::Tcp => tokio::net::TcpSocket::new_v4()
            .and_then(|socket| socket.set_reuseaddr(true).and(socket.bind(address))),
    };
    bound.is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
}

/// Names the firewall that owns a base chain, and gives the commands that allow the overlay and its WireGuard port.
fn remedy(table: &Table, chain: &str, hook: &str, network: &str, port: u16) -> (String, String) {
    let (program, name) = (table.program, &table.name);
    if table.has_chain("ufw-user-input") {
        let commands = format!(
            "ufw allow from {network} to {network}; ufw allow {port}/udp; ufw route allow from {network}; ufw route allow to {network}"
        );
        return ("ufw".into(), commands);
    }
    if name == "inet firewalld" || table.has_chain("INPUT_ZONES") {
        let commands = format!(
            "firewall-cmd --permanent --zone=trusted --add-source={network}; firewall-cmd --permanent --add-port={port}/udp; firewall-cmd --reload"
        );
        return ("firewalld".into(), commands);
    }
    let (owner, chain) = match hook == "forward" && table.has_chain("DOCKER-USER") {
        true => ("Docker".to_owned(), "DOCKER-USER"),
        false => (format!("{program} chain {name} {chain}"), chain),
    };
    let matches = match (program, hook) {
        ("nft", "input") => [format!("ip saddr {network} ip daddr {network}"), format!("udp dport {port}")],
        ("nft", _) => [format!("ip saddr {network}"), format!("ip daddr {network}")],
        (_, "input") => [format!("-s {network} -d {network}"), format!("-p udp --dport {port}")],
        _ => [format!("-s {network}"), format!("-d {network}")],
    };
    let commands = matches.map(|matches| match (program, name.as_str()) {
        ("nft", _) => format!("nft insert rule {name} {chain} {matches} accept"),
        (_, "filter") => format!("{program} -I {chain} {matches} -j ACCEPT"),
        _ => format!("{program} -t {name} -I {chain} {matches} -j ACCEPT"),
    });
    (owner, commands.join("; "))
}

impl Agent {
    pub(super) async fn host_rules(&self, snapshot: &Snapshot) -> Arc<[Table]> {
        if snapshot.active().next().is_none() {
            return Arc::default();
        }
        let known = self.overlay.state.lock().host_rules.clone();
        if let Some((tables, _)) = known.filter(|(_, read)| read.elapsed() < READ_INTERVAL) {
            return tables;
        }
        let tables = Arc::<[Table]>::from(ruleset::read().await);
        self.overlay.state.lock().host_rules = Some((tables.clone(), Instant::now()));
        tables
    }

    fn routes(&self) -> Vec<Route> {
        routes(|address| self.scheduler.addresses.contains(address))
    }

    /// A packet of each kind of traffic that workloads need, with its description.
    fn samples(&self, snapshot: &Snapshot, dns_port: u16) -> Vec<(&'static str, Packet)> {
        let (Some(workload), addresses, routes) =
            (snapshot.active().next(), self.scheduler.addresses, self.routes())
        else {
            return Vec::new();
        };
        let (links, tcp, udp) =
            ([0, 1].map(|index| format!("{LINK_PREFIX}{index}")), Protocol::Tcp, Protocol::Udp);
        let [one, other] = [0, 1].map(|index| {
            Side(&links[usize::from(index)], addresses.host(workload, FIRST_INSTANCE_ADDRESS + index))
        });
        let mut samples = vec![
            ("DNS queries of containers", packet(one, Side("", addresses.gateway()), udp, dns_port, true)),
            ("traffic between containers", packet(one, other, tcp, 80, true)),
        ];
        let internet = side_of(&routes, INTERNET);
        samples
            .extend(internet.map(|to| ("outgoing traffic of containers", packet(one, to, tcp, 443, false))));
        let mut ports =
            snapshot.active().flat_map(Workload::services).flat_map(|(_, service)| &service.ports);
        let port = ports.find(|port| !port.address.is_some_and(|address| address.is_loopback()));
        samples.extend(
            port.zip(neighbor(&routes))
                .map(|(port, from)| (PUBLISHED, packet(from, one, port.protocol, port.target, true))),
        );
        for peer in snapshot.peers.iter().filter(|peer| peer.node != self.scheduler.node()) {
            let tunnel = Side(&self.overlay.tunnel, addresses.node(peer.number));
            samples.push(("traffic from other nodes", packet(tunnel, one, tcp, 80, false)));
            let endpoint = peer.endpoint.as_ref().and_then(|text| text.parse::<SocketAddrV4>().ok());
            samples.extend(endpoint.and_then(|endpoint| {
                let (from, to) = (side_of(&routes, *endpoint.ip())?, Side("", own_address(*endpoint.ip())?));
                Some(("traffic from other nodes", packet(from, to, udp, self.settings.overlay_port, false)))
            }));
        }
        samples
    }

    /// One warning for each firewall that drops traffic of workloads.
    pub(super) fn blocked_traffic(
        &self,
        snapshot: &Snapshot,
        tables: &[Table],
        dns_port: u16,
    ) -> Vec<String> {
        let (network, mut found) =
            (format!("{}/16", self.scheduler.addresses.0), BTreeMap::<_, BTreeSet<_>>::new());
        for (traffic, packet) in self.samples(snapshot, dns_port) {
            let hook = if packet["oifname"].is_empty() { "input" } else { "forward" };
            for table in tables {
                if let Some(chain) = table.dropping_chain(hook, &packet) {
                    let remedy = remedy(table, chain, hook, &network, self.settings.overlay_port);
                    found.entry(remedy).or_default().insert(traffic);
                }
            }
        }
        let describe = |((owner, commands), traffic)| {
            let traffic = Vec::<&str>::from_iter(traffic).join(", ");
            // Such a firewall limits the ports on purpose, and the commands would open them to everyone.
            let advice = match traffic == PUBLISHED {
                true => " from the uplink's network; allow that network only if you trust it".to_owned(),
                false => format!("; to allow it, run `{commands}`"),
            };
            format!("this node has a firewall ({owner}) that blocks {traffic}{advice}")
        };
        found.into_iter().map(describe).collect()
    }

    /// The user of a port, from which forwarding would take it away.
    fn port_user(&self, port: &Port, tables: &[Table]) -> Option<String> {
        if (port.protocol, port.published) == (Protocol::Udp, self.settings.overlay_port) {
            return Some("Stead's overlay network uses it (compute.overlay_port)".into());
        }
        let routes = if tables.is_empty() { Vec::new() } else { self.routes() };
        let incoming = neighbor(&routes).and_then(|from| {
            let own = port.address.or_else(|| own_address(from.1))?;
            Some(packet(from, Side("", own), port.protocol, port.published, false))
        });
        match incoming.and_then(|packet| tables.iter().find(|table| table.translates(&packet))) {
            Some(table) if table.has_chain("DOCKER") => {
                return Some("a Docker container publishes it".into());
            }
            Some(table) => {
                return Some(format!("a NAT rule in the {} table {} forwards it", table.program, table.name));
            }
            None if !is_bound(port) => return None,
            None => {}
        }
        let standard = standard_ports::port_of(self.host().registry(), "web");
        let is_standard_port = port.protocol == Protocol::Tcp
            && standard.is_some_and(|own| [own, standard_ports::HTTP_PORT].contains(&port.published));
        let suffix = format!(":{}", port.published);
        let mut endpoints = self.host().registry().endpoints().into_iter();
        Some(match endpoints.find(|(_, url)| port.protocol == Protocol::Tcp && url.ends_with(&suffix)) {
            Some((module, _)) => format!("Stead's module {module} listens on it"),
            None if is_standard_port => "Stead's console listens on it (web.standard_ports)".into(),
            None => "a program listens on it".into(),
        })
    }

    /// Why this node must not forward a port.
    pub(super) fn port_conflict(&self, workload: &Workload, port: &Port, tables: &[Table]) -> Option<String> {
        let user = self.port_user(port, tables)?;
        Some(format!(
            "this node does not publish port {}/{} of {} {}, because {user}",
            port.published, port.protocol, workload.kind, workload.name
        ))
    }
}
