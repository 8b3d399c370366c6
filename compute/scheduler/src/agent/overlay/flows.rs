//! Moves existing clients to new instances.
//!
//! The kernel translates a flow as it translated its first packet, so a UDP client with a fixed port would send to a
//! removed instance forever. Deleting the flow's entry makes the current rules apply to its next packet.

use super::conntrack::{Conntrack, Flow};
use crate::agent::Agent;
use crate::agent::dns::DOCKER_RESOLVER;
use crate::agent::firewall::service_targets;
use crate::{Addresses, Snapshot};
use rustix::net::{AddressFamily, SendFlags, SocketFlags, SocketType, ipproto, sendto, socket_with};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use stead_runtime::blocking;
use stead_workload::{Port, Protocol};

/// The id of the live instance at each address.
pub type Occupants = BTreeMap<Ipv4Addr, String>;

/// The translations that the current rules make.
struct Translations {
    addresses: Addresses,
    dns_port: u16,
    /// The addresses of live instances, without those that have changed hands since the last removal.
    unchanged: BTreeSet<Ipv4Addr>,
    /// The targets of each service address.
    services: BTreeMap<Ipv4Addr, Vec<Ipv4Addr>>,
    /// The published UDP ports with their ready instances.
    ports: Vec<(Port, Vec<Ipv4Addr>)>,
}

impl Translations {
    fn is_gone(&self, address: Ipv4Addr) -> bool {
        self.addresses.is_instance(address) && !self.unchanged.contains(&address)
    }

    fn is_stale(&self, flow: &Flow) -> bool {
        let (destination, server) = (*flow.destination.ip(), *flow.server.ip());
        let is_translated = flow.destination != flow.server;
        // A TCP connection may finish with an instance that is stopping.
        if flow.protocol == Protocol::Tcp {
            return is_translated && self.is_gone(server);
        }
        // The entry of a server's last packets would capture its client's next ones.
        if self.is_gone(server) || self.is_gone(*flow.client.ip()) {
            return true;
        }
        if [self.addresses.gateway(), DOCKER_RESOLVER].contains(&destination) && flow.destination.port() == 53
        {
            return flow.server.port() != self.dns_port;
        }
        if let Some(targets) = self.services.get(&destination) {
            return !targets.contains(&server);
        }
        let published = self.ports.iter().find(|(port, _)| {
            port.published == flow.destination.port() && port.address.is_none_or(|own| own == destination)
        });
        match (published, is_translated) {
            (Some((port, ready)), true) if self.addresses.contains(server) => {
                !ready.contains(&server) || port.target != flow.server.port()
            }
            (None, true) => self.addresses.contains(server),
            // It began while no instance was ready. Only the node's own addresses can be bound.
            (Some((_, ready)), false) => !ready.is_empty() && UdpSocket::bind((destination, 0)).is_ok(),
            _ => false,
        }
    }
}

/// An IPv4 packet with an empty TCP segment. The kernel fills in the IP header's length and checksum.
fn acknowledgement(from: SocketAddrV4, to: SocketAddrV4) -> Vec<u8> {
    let (addresses, mut segment) = ([from.ip().octets(), to.ip().octets()].concat(), [0; 20]);
    segment[..4].copy_from_slice(&[from.port().to_be_bytes(), to.port().to_be_bytes()].concat());
    // The header's length, and the ACK flag.
    (segment[12], segment[13]) = (0x50, 0x10);
    let summed = [&addresses[..], &[0, 6, 0, 20], &segment].concat();
    let words = summed.chunks(2).map(|pair| u32::from(u16::from_be_bytes([pair[0], pair[1]])));
    let checksum = !((words.sum::<u32>() % 0xffff) as u16);
    segment[16..18].copy_from_slice(&checksum.to_be_bytes());
    [&[0x45, 0, 0, 0, 0, 0, 0, 0, 64, 6, 0, 0][..], &addresses, &segment].concat()
}

/// Ends a connection whose client is waiting for a dead server. A reset needs the client's sequence number, so this
/// sends a segment that is out of sequence. The client acknowledges it, and the node answers that with the reset.
fn reset(flow: &Flow) -> io::Result<()> {
    let socket = socket_with(AddressFamily::INET, SocketType::RAW, SocketFlags::CLOEXEC, Some(ipproto::RAW))?;
    let packet = acknowledgement(flow.destination, flow.client);
    sendto(&socket, &packet, SendFlags::DONTWAIT, &flow.client)?;
    Ok(())
}

fn remove_stale(translations: &Translations) -> io::Result<()> {
    let conntrack = Conntrack::open()?;
    for flow in conntrack.list(|flow| translations.is_stale(flow))? {
        conntrack.delete(&flow)?;
        if flow.is_established
            && let Err(error) = reset(&flow)
        {
            // The client may be gone too. Otherwise, its next packet gets the reset.
            tracing::debug!(%error, client = %flow.client, "cannot reset a connection");
        }
    }
    Ok(())
}

impl Agent {
    /// Call it after the rules are applied. `published` has the ports that this node forwards.
    pub(super) async fn remove_stale_flows(
        &self,
        snapshot: &Snapshot,
        published: Vec<Port>,
        dns_port: u16,
        has_new_rules: bool,
    ) -> io::Result<()> {
        let (addresses, mut occupants) = (self.scheduler.addresses, Occupants::new());
        let (mut services, mut ports) = (BTreeMap::new(), Vec::new());
        for workload in snapshot.active() {
            let live = workload.instances.iter().filter(|instance| instance.is_live());
            occupants
                .extend(live.map(|one| (addresses.host(workload, one.address), workload.instance_id(one))));
            for (name, last_byte) in &workload.addresses {
                services
                    .insert(addresses.host(workload, *last_byte), service_targets(addresses, workload, name));
            }
            for (name, service) in workload.services() {
                let ready = Vec::from_iter(workload.ready(name).map(|one| addresses.instance(workload, one)));
                let is_forwarded = |port: &&Port| port.protocol == Protocol::Udp && published.contains(port);
                ports.extend(
                    service.ports.iter().filter(is_forwarded).map(|port| (port.clone(), ready.clone())),
                );
            }
        }
        let previous = std::mem::replace(&mut self.overlay.state.lock().occupants, occupants.clone());
        if previous == occupants && !has_new_rules {
            return Ok(());
        }
        occupants.retain(|address, id| previous.get(address).is_none_or(|old| old == id));
        let translations =
            Translations { addresses, dns_port, unchanged: occupants.into_keys().collect(), services, ports };
        blocking(move || remove_stale(&translations)).await
    }
}
