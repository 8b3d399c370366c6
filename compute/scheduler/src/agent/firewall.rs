//! The nftables rules for isolation, service addresses and published ports. The kernel keeps applying them while the
//! node restarts.

use super::dns::DOCKER_RESOLVER;
use super::network::{Network, Topology};
use crate::{Addresses, Snapshot};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::net::Ipv4Addr;
use stead_workload::{FIRST_INSTANCE_ADDRESS, Instance, Port, Workload, bypasses_sign_in};

pub use stead_engine::forwarding::LINK_PREFIX;

/// The interface and the table of `overlay/relay.rs`.
pub const RELAY: &str = "stead-relay";

pub struct Firewall<'a> {
    pub addresses: Addresses,
    pub node: Ipv4Addr,
    pub tunnel: &'a str,
    pub dns_port: u16,
}

fn round_robin(targets: &[impl Display]) -> String {
    let choices: Vec<_> =
        targets.iter().enumerate().map(|(index, target)| format!("{index} : {target}")).collect();
    format!("dnat ip to numgen inc mod {} map {{ {} }}", targets.len(), choices.join(", "))
}

/// The addresses that a service's own address leads to. Like a container in Docker, it is reachable before it is ready.
pub fn service_targets(addresses: Addresses, workload: &Workload, service: &str) -> Vec<Ipv4Addr> {
    let has_ready = workload.ready(service).next().is_some();
    let is_target = |instance: &&Instance| match has_ready {
        true => instance.ready,
        false => instance.is_live() && !instance.stopping && !instance.is_one_off(),
    };
    let instances = workload.instances.iter().filter(|instance| instance.service == service);
    instances.filter(is_target).map(|instance| addresses.instance(workload, instance)).collect()
}

/// The generated parts of the table.
#[derive(Default)]
struct Rules {
    sets: String,
    inbound: String,
    local: String,
    allowed: String,
    hairpins: String,
}

impl Firewall<'_> {
    /// Lets the members of each network reach each other, and the addresses of its services.
    fn connect_networks(&self, snapshot: &Snapshot, rules: &mut Rules) {
        let (addresses, topology) = (self.addresses, Topology(snapshot));
        let mut members = BTreeMap::<_, BTreeSet<String>>::new();
        for workload in snapshot.active() {
            for instance in workload.instances.iter().filter(|instance| instance.is_live()) {
                for network in topology.networks(workload, &instance.service) {
                    let address = addresses.instance(workload, instance);
                    members.entry(network).or_default().insert(address.to_string());
                }
            }
        }
        members.retain(|network, _| !matches!(network, Network::Flat(_)));
        let mut sources = BTreeMap::new();
        for (index, (network, members)) in members.into_iter().enumerate() {
            let members = Vec::from_iter(members).join(", ");
            rules.sets += &format!("set network{index} {{ type ipv4_addr; elements = {{ {members} }}; }}\n");
            sources.insert(network, format!("@network{index}"));
        }
        for workload in snapshot.active().filter(|workload| topology.is_flat(workload)) {
            sources.insert(Network::Flat(workload.id), format!("{}/24", addresses.host(workload, 0)));
        }
        for source in sources.values() {
            for interface in [&format!("{LINK_PREFIX}*"), self.tunnel] {
                rules.allowed +=
                    &format!("iifname \"{interface}\" ip saddr {source} ip daddr {source} accept\n");
            }
        }
        for workload in snapshot.active() {
            for (name, last_byte) in &workload.addresses {
                let targets = service_targets(addresses, workload, name);
                let networks = topology.networks(workload, name).into_iter();
                for source in
                    networks.filter_map(|network| sources.get(&network)).filter(|_| !targets.is_empty())
                {
                    rules.inbound += &format!(
                        "iifname \"{LINK_PREFIX}*\" ip saddr {source} ip daddr {} {}\n",
                        addresses.host(workload, *last_byte),
                        round_robin(&targets)
                    );
                }
            }
        }
    }

    fn publish(&self, workload: &Workload, service: &str, port: &Port, is_held: bool, rules: &mut Rules) {
        let target = |instance| format!("{} . {}", self.addresses.instance(workload, instance), port.target);
        let targets = Vec::from_iter(workload.ready(service).map(target));
        if targets.is_empty() {
            return;
        }
        let destination =
            port.address.map_or(format!("!= {}/16", self.addresses.0), |address| address.to_string());
        let rule = format!(
            "fib daddr type local ip daddr {destination} {} dport {} {}\n",
            port.protocol,
            port.published,
            round_robin(&targets)
        );
        // Only its own containers and the node's programs reach the ports of a held app.
        let clients = match is_held {
            true => format!("iifname \"{LINK_PREFIX}*\" ip saddr {}/24 ", self.addresses.host(workload, 0)),
            false => String::new(),
        };
        rules.inbound += &format!("{clients}ip daddr != 127.0.0.0/8 {rule}");
        rules.local += &rule;
    }

    /// A script that replaces the table atomically. Ports that fail `may_publish` are left out.
    pub fn script(
        &self,
        snapshot: &Snapshot,
        own: &str,
        mut may_publish: impl FnMut(&Workload, &Port) -> bool,
    ) -> String {
        let mut rules = Rules::default();
        self.connect_networks(snapshot, &mut rules);
        for workload in snapshot.active() {
            let Some(revision) = workload.current() else { continue };
            for (name, service) in &revision.services {
                // Admission refuses such ports, but a stored revision may have one.
                let ports =
                    service.ports.iter().filter(|port| !bypasses_sign_in(&revision.services, name, port));
                for port in ports.filter(|port| may_publish(workload, port)) {
                    self.publish(workload, name, port, snapshot.is_held(workload), &mut rules);
                }
            }
        }
        for (workload, instance) in snapshot.instances_on(own).filter(|(_, instance)| instance.is_live()) {
            let address = self.addresses.host(workload, instance.address);
            rules.hairpins += &format!("ip saddr {address} ip daddr {address} snat to {}\n", self.node);
        }
        self.table(rules)
    }

    /// The `reject` rule completes the reset of a connection to a service address (see `overlay/flows.rs`).
    fn table(&self, rules: Rules) -> String {
        let Self { addresses, node, tunnel, dns_port } = self;
        let Rules { sets, inbound, local, allowed, hairpins } = rules;
        let (base, gateway, links) =
            (addresses.0, addresses.gateway(), format!("iifname \"{LINK_PREFIX}*\""));
        let instance_bits = !(FIRST_INSTANCE_ADDRESS - 1);
        format!(
            r#"table ip stead
delete table ip stead
table ip stead {{
{sets}chain guard {{ type filter hook prerouting priority -300
{links} ip daddr {DOCKER_RESOLVER} meta l4proto {{ tcp, udp }} th dport 53 accept
{links} ip daddr {{ 127.0.0.0/8, 169.254.0.0/16 }} drop
iifname "{tunnel}" ip daddr != {base}/16 drop
}}
chain inbound {{ type nat hook prerouting priority -100
{links} ip daddr {{ {gateway}, {DOCKER_RESOLVER} }} meta l4proto {{ tcp, udp }} \
th dport 53 dnat to {gateway}:{dns_port}
{inbound}}}
chain local {{ type nat hook output priority -100
{local}}}
chain isolation {{ type filter hook forward priority -10
ip daddr != {base}/16 accept
ip daddr != {base}/22 ip daddr & 0.0.0.{instance_bits} == 0.0.0.0 ct state established meta l4proto tcp reject with tcp reset
ct state established,related accept
ct status dnat accept
iifname "{RELAY}" accept
iifname "{tunnel}" ip saddr {base}/22 accept
{allowed}drop
}}
chain outbound {{ type nat hook postrouting priority 100
ip saddr {base}/16 ip daddr != {base}/16 masquerade
ip saddr 127.0.0.0/8 ip daddr {base}/16 snat to {node}
oifname "{tunnel}" ct status dnat ct original ip daddr != {base}/16 snat to {node}
{hairpins}}}
}}
"#
        )
    }
}
