//! The nftables rules for isolation, service addresses and published ports. The kernel keeps applying them while the
//! node restarts.

use crate::{Addresses, Snapshot};
use std::net::Ipv4Addr;
use stead_workload::Port;

/// The prefix of the host's end of each instance's interface.
pub const LINK_PREFIX: &str = "stv";

pub struct Firewall<'a> {
    pub addresses: Addresses,
    pub node: Ipv4Addr,
    pub tunnel: &'a str,
    pub dns_port: u16,
}

fn round_robin(targets: &[String]) -> String {
    let choices: Vec<_> = targets
        .iter()
        .enumerate()
        .map(|(index, target)| format!("{index} : {target}"))
        .collect();
    format!(
        "dnat ip to numgen inc mod {} map {{ {} }}",
        targets.len(),
        choices.join(", ")
    )
}

impl Firewall<'_> {
    /// A script that replaces the table atomically. Ports that fail `may_publish` are left out.
    pub fn script(
        &self,
        snapshot: &Snapshot,
        own: &str,
        mut may_publish: impl FnMut(&Port) -> bool,
    ) -> String {
        let Self {
            addresses,
            node,
            tunnel,
            dns_port,
        } = self;
        let (base, gateway, links) = (
            addresses.0,
            addresses.gateway(),
            format!("iifname \"{LINK_PREFIX}*\""),
        );
        let (mut inbound, mut local, mut allowed, mut hairpins) =
            (String::new(), String::new(), String::new(), String::new());
        for workload in snapshot.active() {
            let subnet = format!("{}/24", addresses.host(workload, 0));
            allowed += &format!(
                "{links} ip saddr {subnet} ip daddr {subnet} accept\niifname \"{tunnel}\" ip saddr {subnet} ip daddr {subnet} accept\n"
            );
            for (name, service) in workload.services() {
                let ready: Vec<_> = workload
                    .ready(name)
                    .map(|instance| addresses.instance(workload, instance).to_string())
                    .collect();
                // Within an app, a service is reachable before it is ready, as in Docker.
                let starting = workload
                    .instances
                    .iter()
                    .filter(|instance| instance.service == *name && instance.is_live() && !instance.stopping);
                let targets = if ready.is_empty() {
                    starting
                        .map(|instance| addresses.instance(workload, instance).to_string())
                        .collect()
                } else {
                    ready.clone()
                };
                if let Some(last_byte) = workload.addresses.get(name).filter(|_| !targets.is_empty()) {
                    inbound += &format!(
                        "{links} ip saddr {subnet} ip daddr {} {}\n",
                        addresses.host(workload, *last_byte),
                        round_robin(&targets)
                    );
                }
                for port in service
                    .ports
                    .iter()
                    .filter(|port| may_publish(port) && !ready.is_empty())
                {
                    let destination = port
                        .address
                        .map_or(format!("!= {base}/16"), |address| address.to_string());
                    let targets: Vec<_> = ready
                        .iter()
                        .map(|address| format!("{address} . {}", port.target))
                        .collect();
                    let rule = format!(
                        "fib daddr type local ip daddr {destination} {} dport {} {}\n",
                        port.protocol,
                        port.published,
                        round_robin(&targets)
                    );
                    inbound += &format!("ip daddr != 127.0.0.0/8 {rule}");
                    local += &rule;
                }
            }
        }
        for (workload, instance) in snapshot
            .instances_on(own)
            .filter(|(_, instance)| instance.is_live())
        {
            hairpins += &format!(
                "ip saddr {0} ip daddr {0} snat to {node}\n",
                addresses.instance(workload, instance)
            );
        }
        format!(
            r#"table ip stead
delete table ip stead
table ip stead {{
chain guard {{ type filter hook prerouting priority -300
{links} ip daddr {{ 127.0.0.0/8, 169.254.0.0/16 }} drop
iifname "{tunnel}" ip daddr != {base}/16 drop
}}
chain inbound {{ type nat hook prerouting priority -100
{links} ip daddr {gateway} udp dport 53 dnat to {gateway}:{dns_port}
{inbound}}}
chain local {{ type nat hook output priority -100
{local}}}
chain isolation {{ type filter hook forward priority -10
ip daddr != {base}/16 accept
ct state established,related accept
ct status dnat accept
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
