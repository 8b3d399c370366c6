//! Preserves a client's address when a published port leads to another node.
//!
//! WireGuard accepts each source address from only one peer, so these packets travel in VXLAN inside the
//! tunnel. Both nodes mark the connection with the other node's number, and route its packets by that mark.
//! An unmarked connection uses the tunnel directly, with source NAT.

use super::MTU;
use crate::Snapshot;
use crate::agent::Agent;
use crate::agent::firewall::{LINK_PREFIX, RELAY};
use std::net::Ipv4Addr;
use std::{fs, io};
use stead_engine::programs::{command, ip, output};
use stead_engine::wireguard;

/// The UDP port, and the VXLAN network identifier.
const PORT: u16 = 7311;
/// Leaves room for the VXLAN, IP and TCP headers. Larger UDP packets are fragmented inside the tunnel.
const MSS: u32 = MTU - 50 - 40;
/// The upper half of each mark. A peer's mark is also the number of its routing table.
const MARK: u32 = 0x5300_0000;

/// The scripts that set up the relay.
#[derive(Default, PartialEq)]
pub struct Relay {
    mac: String,
    nft: String,
    ip: String,
    bridge: String,
    /// Routing rules with their priorities, as `ip rule` prints them.
    rules: Vec<(u32, String)>,
}

fn mac(node: Ipv4Addr) -> String {
    let [_, _, high, low] = node.octets();
    format!("02:53:00:00:{high:02x}:{low:02x}")
}

impl Agent {
    /// `None` if this node needs no relay.
    pub(super) fn plan_relay(&self, snapshot: &Snapshot) -> Option<Relay> {
        let mut services = snapshot.active().flat_map(|workload| workload.services());
        let has_ports = services.any(|(_, service)| !service.ports.is_empty());
        if !self.settings.preserve_client_address || !has_ports || snapshot.peers.len() < 2 {
            return None;
        }
        let addresses = self.scheduler.addresses;
        let own = self.node_address();
        let mut relay = Relay {
            mac: mac(own),
            ip: format!("address replace {own}/32 dev {RELAY}\nlink set {RELAY} up\n"),
            // With `src_valid_mark`, the reverse path filter would otherwise use the peer's table.
            rules: vec![(5100, format!("fwmark {MARK:#x}/0xffff0000 iif {RELAY} lookup main"))],
            ..Relay::default()
        };
        let base = addresses.0;
        let mut zones = String::new();
        let mut marks = String::new();
        for peer in snapshot.peers.iter().filter(|peer| peer.node != self.scheduler.node()) {
            let node = addresses.node(peer.number);
            let mac = mac(node);
            let mark = MARK | (node.to_bits() & 0xffff);
            relay.bridge += &format!("fdb replace {mac} dev {RELAY} dst {node}\n");
            relay.ip += &format!("neighbor replace {node} lladdr {mac} dev {RELAY}\n");
            relay.ip += &format!("route replace default via {node} dev {RELAY} onlink table {mark}\n");
            relay.rules.push((5101, format!("fwmark {mark:#x} lookup {mark}")));
            let from_peer = format!("iifname \"{RELAY}\" ether saddr {mac} ip daddr {base}/16");
            // Zones separate the flows of a client that contacts several nodes from one port.
            zones += &format!("{from_peer} ct original zone set {}\n", mark & 0xffff);
            marks += &format!("{from_peer} ct mark set {mark}\n");
            let Some(excluded) = &peer.relay_excludes else {
                continue;
            };
            let sources = format!("ip saddr != {{ {} }}", excluded.join(", "));
            for (workload, instance) in snapshot.instances_on(&peer.node).filter(|(_, one)| one.ready) {
                let target = addresses.instance(workload, instance);
                marks += &format!("ct status dnat ip daddr {target} {sources} ct mark set {mark}\n");
            }
        }
        let tunnel = &self.overlay.tunnel;
        // VXLAN has no authentication, so `guard` admits only other nodes. `leave` clears the mark, which
        // would route the outer packet into the relay again.
        relay.nft = format!(
            r#"table ip {RELAY}
delete table ip {RELAY}
table ip {RELAY} {{
chain guard {{ type filter hook input priority -10
iifname "{tunnel}" ip saddr {base}/22 accept
udp dport {PORT} @th,96,24 {PORT} drop
}}
chain zones {{ type filter hook prerouting priority -300
{zones}}}
chain classify {{
{marks}}}
chain steer {{ type filter hook prerouting priority -90
ct status & confirmed == 0 iifname != "{LINK_PREFIX}*" ip saddr != {base}/16 jump classify
iifname != "{RELAY}" ct mark & 0xffff0000 == {MARK} meta mark set ct mark
ct mark & 0xffff0000 == {MARK} accept
iifname "{RELAY}" drop
}}
chain leave {{ type filter hook postrouting priority 0
oifname "{RELAY}" tcp flags syn tcp option maxseg size set {MSS}
meta mark & 0xffff0000 == {MARK} meta mark set 0
}}
}}
"#
        );
        Some(relay)
    }
}

/// Applies the scripts without interrupting connections, or removes the relay.
pub async fn apply(relay: Option<&Relay>) -> io::Result<()> {
    let Some(relay) = relay else {
        // The routes disappear with the interface, and the routing rules then have no effect.
        wireguard::delete(RELAY).await?;
        let script = format!("table ip {RELAY}\ndelete table ip {RELAY}\n");
        return output(&mut command("nft", ["-f", "-"]), &script).await.map(drop);
    };
    // The guard must exist before the port opens.
    output(&mut command("nft", ["-f", "-"]), &relay.nft).await?;
    let existing = output(&mut command("ip", ["-batch", "-"]), "link show\nrule list").await?;
    let mac = &relay.mac;
    if !existing.contains(mac) {
        wireguard::delete(RELAY).await?;
        let kind = format!("vxlan id {PORT} dstport {PORT} nolearning");
        ip(&format!("link add {RELAY} address {mac} mtu {MTU} type {kind}")).await?;
    }
    // The relay is never the usual route to a source. The higher value applies, and 2 is the loose filter.
    let is_filtered = fs::read_to_string("/proc/sys/net/ipv4/conf/all/rp_filter")?.trim() != "0";
    let filter = if is_filtered { "2" } else { "0" };
    fs::write(format!("/proc/sys/net/ipv4/conf/{RELAY}/rp_filter"), filter)?;
    output(&mut command("bridge", ["-batch", "-"]), &relay.bridge).await?;
    let existing = existing.replace(" [detached]", "");
    let mut script = relay.ip.clone();
    for (priority, rule) in relay.rules.iter().filter(|(_, rule)| !existing.contains(rule)) {
        script += &format!("rule add priority {priority} {rule}\n");
    }
    ip(&script).await
}
