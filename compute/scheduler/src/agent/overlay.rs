//! The node's side of the overlay network: a WireGuard tunnel to the other nodes, and a routed link to each instance.

mod conflicts;
mod conntrack;
mod flows;
mod relay;
mod ruleset;

use super::firewall::Firewall;
use super::{Agent, REFRESH};
use crate::state::Peer;
use crate::{Snapshot, missing_programs};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr as UnixAddress, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;
use stead_engine::forwarding;
use stead_engine::programs::{command, ip, output};
use stead_engine::wireguard::{self, KeyPair};
use stead_module::Host;
use tokio::time::Instant;

pub(super) const MTU: u32 = wireguard::MTU;
/// The longest time until a new adapter forwards, or until the traffic of a router that starts later passes.
const FORWARDING_INTERVAL: Duration = Duration::from_secs(2);

pub struct Overlay {
    /// Unique, because the control sockets of `wireguard-go` are shared by all network namespaces.
    tunnel: String,
    key: KeyPair,
    state: Mutex<Applied>,
}

#[derive(Default)]
struct Applied {
    peer: Option<Peer>,
    dns_port: Option<u16>,
    claim: Option<UnixDatagram>,
    /// The scripts for WireGuard and nftables that are in effect, and since when.
    scripts: Option<([String; 2], Instant)>,
    failure: Option<String>,
    conflicts: Vec<String>,
    relay: Option<relay::Relay>,
    relay_failure: Option<String>,
    /// The rules of other programs, and when they were read.
    host_rules: Option<(Arc<[ruleset::Table]>, Instant)>,
    /// The instance at each address when stale flows were last removed.
    occupants: flows::Occupants,
}

impl Overlay {
    pub fn new(host: &Host) -> Self {
        let seed = Sha256::digest([b"stead overlay key".as_slice(), &host.node_key()].concat());
        Self {
            tunnel: format!("stead{:.8}", host.context().node.0),
            key: KeyPair::from_seed(&seed.into()),
            state: Mutex::default(),
        }
    }

    pub fn peer(&self) -> Option<Peer> {
        self.state.lock().peer.clone()
    }

    pub fn failure(&self) -> Option<String> {
        self.state.lock().failure.clone()
    }

    /// Host firewalls and programs that get in the way of workloads. Each entry starts with "this node".
    pub fn conflicts(&self) -> Vec<String> {
        self.state.lock().conflicts.clone()
    }
}

/// Lets replies to connections from loopback return. The firewall drops all other packets to loopback.
pub(super) fn allow_loopback(interface: &str) -> io::Result<()> {
    fs::write(format!("/proc/sys/net/ipv4/conf/{interface}/route_localnet"), "1")
}

async fn follow_forwarding() {
    loop {
        tokio::time::sleep(FORWARDING_INTERVAL).await;
        // If the error persists, the next update of the network reports it as a failed check.
        if let Err(error) = forwarding::update().await {
            tracing::debug!(%error, "cannot update IP forwarding");
        }
    }
}

impl Agent {
    async fn own_peer(&self) -> io::Result<Peer> {
        let member = self
            .host()
            .cluster()
            .nodes()
            .await
            .into_iter()
            .find(|member| member.node.0 == self.scheduler.node());
        let member = member.ok_or_else(|| io::Error::other("it is not a member"))?;
        let address = self.settings.overlay_address;
        let address = address.or(self.scheduler.addresses.outside(&member.addresses));
        let own = if_addrs::get_if_addrs()?.into_iter().map(|interface| interface.ip());
        let own = BTreeSet::from_iter(
            own.filter(|ip| matches!(ip, IpAddr::V4(ip) if !self.scheduler.addresses.contains(*ip))),
        );
        let can_relay =
            self.settings.preserve_client_address && self.overlay.state.lock().relay_failure.is_none();
        Ok(Peer {
            relay_excludes: can_relay.then(|| own.iter().map(IpAddr::to_string).collect()),
            node: member.node.0,
            public_key: self.overlay.key.public_key(),
            endpoint: address.map(|address| SocketAddr::new(address, self.settings.overlay_port).to_string()),
            number: member.number,
        })
    }

    pub(super) fn node_address(&self) -> Ipv4Addr {
        self.scheduler.addresses.node(self.overlay.peer().map_or(0, |peer| peer.number))
    }

    /// Empty on a single node. A peer may send only from the addresses of its own instances.
    fn wireguard_script(&self, snapshot: &Snapshot) -> String {
        let (addresses, mut peers) = (self.scheduler.addresses, String::new());
        for peer in snapshot.peers.iter().filter(|peer| peer.node != self.scheduler.node()) {
            let instances = snapshot.instances_on(&peer.node).filter(|(_, instance)| instance.is_live());
            let allowed: String = instances
                .map(|(workload, instance)| format!(", {}", addresses.host(workload, instance.address)))
                .collect();
            peers += &format!(
                "[Peer]\nPublicKey = {}\nAllowedIPs = {}{allowed}\n",
                peer.public_key,
                addresses.node(peer.number)
            );
            peers.extend(peer.endpoint.iter().map(|endpoint| format!("Endpoint = {endpoint}\n")));
        }
        let key = self.overlay.key.private_key();
        if peers.is_empty() {
            peers
        } else {
            format!("[Interface]\nPrivateKey = {key}\nListenPort = {}\n{peers}", self.settings.overlay_port)
        }
    }

    async fn update_tunnel(&self, script: &str) -> io::Result<()> {
        let (tunnel, base) = (&self.overlay.tunnel, self.scheduler.addresses.0);
        if script.is_empty() {
            return wireguard::delete(tunnel).await;
        }
        wireguard::configure(tunnel, script).await?;
        allow_loopback(tunnel)?;
        ip(&format!(
            "link set {tunnel} mtu {MTU} up\nroute replace {base}/16 dev {tunnel} src {}",
            self.node_address()
        ))
        .await
    }

    /// Deletes the tunnel if a shutdown has stopped the workloads. During a restart, they continue to use it.
    pub async fn close_tunnel(&self) {
        if self.suspension.current().is_none() {
            return;
        }

        let close = async {
            wireguard::delete(&self.overlay.tunnel).await?;
            // Otherwise this node has changed nothing else, and another one may own the relay.
            if self.overlay.peer().is_some() {
                relay::apply(None).await?;
                forwarding::update().await?;
            }
            io::Result::Ok(())
        };
        if let Err(error) = close.await {
            tracing::warn!(%error, "cannot delete the overlay's tunnel");
        }
    }

    async fn apply(self: &Arc<Self>, snapshot: &Snapshot) -> io::Result<()> {
        let (overlay, addresses) = (&self.overlay, self.scheduler.addresses);
        let previous = overlay.state.lock().scripts.take().filter(|(_, since)| since.elapsed() < REFRESH);
        if previous.is_none() {
            let peer = self.own_peer().await?;
            if overlay.state.lock().peer.replace(peer).is_none() {
                self.host().spawn("forwarding", follow_forwarding());
                self.wake_coordinator();
            }
            let (gateway, node, base) = (addresses.gateway(), self.node_address(), addresses.0);
            ip(&format!("address replace {gateway}/32 dev lo\naddress replace {node}/32 dev lo\nroute replace unreachable {base}/16 metric 1000")).await?;
        }
        let known = overlay.state.lock().dns_port;
        let dns_port = match known {
            Some(port) => port,
            None => self.serve_dns().await?,
        };
        let firewall = Firewall { addresses, node: self.node_address(), tunnel: &overlay.tunnel, dns_port };
        let host_rules = self.host_rules(snapshot).await;
        let (mut conflicts, mut published) =
            (self.blocked_traffic(snapshot, &host_rules, dns_port), Vec::new());
        let rules = firewall.script(snapshot, self.scheduler.node(), |workload, port| {
            let conflict = self.port_conflict(workload, port, &host_rules);
            let is_free = conflict.is_none();
            conflicts.extend(conflict);
            published.extend(is_free.then(|| port.clone()));
            is_free
        });
        let scripts = [self.wireguard_script(snapshot), rules];
        let has_changed =
            |index: usize| previous.as_ref().is_none_or(|(old, _)| old[index] != scripts[index]);
        overlay.state.lock().dns_port = Some(dns_port);
        let relay = self.plan_relay(snapshot);
        if previous.is_none() || overlay.state.lock().relay != relay {
            let error = relay::apply(relay.as_ref()).await.err();
            let mut state = overlay.state.lock();
            if let Some(peer) = state.peer.as_mut().filter(|_| error.is_some()) {
                peer.relay_excludes = None;
            }
            state.relay = relay;
            state.relay_failure =
                error.map(|error| format!("this node cannot preserve client addresses: {error}"));
        }
        conflicts.extend(overlay.state.lock().relay_failure.clone());
        if has_changed(1) {
            output(&mut command("nft", ["-f", "-"]), &scripts[1]).await?;
        }
        if has_changed(0) {
            self.update_tunnel(&scripts[0]).await?;
        }
        forwarding::update().await?;
        let removal = self.remove_stale_flows(snapshot, published, dns_port, has_changed(1));
        conflicts.extend(removal.await.err().map(|error| {
            format!("this node cannot move existing clients to new instances: connection tracking: {error}")
        }));
        let mut state = overlay.state.lock();
        (state.conflicts, state.scripts) =
            (conflicts, Some((scripts, previous.map_or_else(Instant::now, |(_, since)| since))));
        Ok(())
    }

    /// Claims the network namespace, whose ports, addresses and firewall table only one node can manage.
    pub(super) fn claim_network(&self) -> bool {
        let mut state = self.overlay.state.lock();
        // Abstract socket names are private to a network namespace, and are freed when their process ends.
        let bind = || UnixDatagram::bind_addr(&UnixAddress::from_abstract_name("stead-workloads").ok()?).ok();
        state.claim = state.claim.take().or_else(bind);
        if state.claim.is_none() {
            state.failure =
                Some("runs no workloads, because another node in its network namespace does".into());
        }
        state.claim.is_some()
    }

    /// Returns whether the network matches the snapshot.
    pub(super) async fn update_network(self: &Arc<Self>, snapshot: &Snapshot) -> bool {
        let failure = match missing_programs(Vec::new(), snapshot.peers.len() > 1) {
            None => self
                .apply(snapshot)
                .await
                .err()
                .map(|error| format!("cannot set up the overlay network: {error}")),
            missing => missing,
        };
        self.overlay.state.lock().failure.clone_from(&failure);
        failure.is_none()
    }
}
