//! Makes this node's WireGuard interface, address and firewall match a [`Plan`].

use crate::firewall;
use crate::networks::{Networks, server_address};
use ipnet::Ipv4Net;
use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use stead_engine::forwarding;
use stead_engine::programs::{command, ip, output};
use stead_engine::wireguard::{self, MTU};
use stead_event::NodeId;

/// Marks the server's address. It is on the loopback interface, where the mesh does not advertise it: every
/// node has the same one.
pub const LABEL_PREFIX: &str = "lo:vpn";

/// The desired state of a node that has active devices.
#[derive(Clone, PartialEq)]
pub struct Plan {
    pub private_key: String,
    pub port: u16,
    pub networks: Networks,
    /// The address of each public key.
    pub peers: BTreeMap<String, Ipv4Addr>,
}

impl Plan {
    /// The values whose change needs a new interface.
    fn identity(&self) -> (&str, u16, Ipv4Net) {
        (&self.private_key, self.port, self.networks.tunnel)
    }

    fn configuration(&self) -> String {
        let mut text =
            format!("[Interface]\nPrivateKey = {}\nListenPort = {}\n", self.private_key, self.port);
        for (key, address) in &self.peers {
            text += &format!("[Peer]\nPublicKey = {key}\nAllowedIPs = {address}/32\n");
        }
        text
    }
}

pub struct Interface {
    pub name: String,
    label: String,
    applied: Option<Plan>,
    /// Whether nothing is left of an earlier plan, or of an earlier run of the node.
    is_clean: bool,
}

impl Interface {
    pub fn new(node: &NodeId) -> Self {
        Self {
            name: format!("steadvpn{:.7}", node.0),
            label: format!("{LABEL_PREFIX}{:.7}", node.0),
            applied: None,
            is_clean: false,
        }
    }

    pub fn has_applied(&self, plan: &Plan) -> bool {
        self.applied.as_ref() == Some(plan)
    }

    /// Applies a plan, and renews the leases. The firewall comes first, so that no packet passes unfiltered.
    pub async fn apply(&mut self, plan: &Plan) -> io::Result<()> {
        let previous = self.applied.take();
        let previous =
            previous.filter(|old| old.identity() == plan.identity() && wireguard::exists(&self.name));
        if previous.is_none() {
            self.remove().await?;
            // wireguard-go would not report a port that is in use.
            UdpSocket::bind((Ipv4Addr::UNSPECIFIED, plan.port))
                .map_err(stead_engine::context(format!("UDP port {}", plan.port)))?;
        }
        self.is_clean = false;
        let addresses = Vec::from_iter(plan.peers.values().copied());
        let rules = firewall::script(&self.name, plan.port, &plan.networks, &addresses);
        nft(&rules).await?;
        match previous {
            Some(old) if old.peers == plan.peers => {}
            Some(old) => self.change_peers(&old, plan).await?,
            None => {
                wireguard::configure(&self.name, &plan.configuration()).await?;
                self.add_route(plan.networks.tunnel).await?;
            }
        }
        forwarding::update().await?;
        self.applied = Some(plan.clone());
        Ok(())
    }

    /// A whole configuration would set the port again. `wireguard-go` then forgets that it must reply from
    /// the floating address, which stalls the downloads of all devices.
    async fn change_peers(&self, old: &Plan, new: &Plan) -> io::Result<()> {
        let mut set = command("wg", ["set", &self.name]);
        for key in old.peers.keys().filter(|key| !new.peers.contains_key(*key)) {
            set.args(["peer", key, "remove"]);
        }
        for (key, address) in &new.peers {
            if old.peers.get(key) != Some(address) {
                set.args(["peer", key, "allowed-ips", &format!("{address}/32")]);
            }
        }
        output(&mut set, "").await.map(drop)
    }

    async fn add_route(&self, tunnel: Ipv4Net) -> io::Result<()> {
        let (name, label, server) = (&self.name, &self.label, server_address(tunnel));
        ip(&format!(
            "address replace {server}/32 dev lo label {label}\n\
             link set {name} mtu {MTU} up\n\
             route replace {tunnel} dev {name} src {server}"
        ))
        .await
    }

    /// Removes everything, the firewall last.
    pub async fn remove(&mut self) -> io::Result<()> {
        self.applied = None;
        if !self.is_clean {
            wireguard::delete(&self.name).await?;
            ip(&format!("address flush dev lo label {}", self.label)).await?;
            forwarding::update().await?;
            nft(&firewall::delete(&self.name)).await?;
            self.is_clean = true;
        }
        Ok(())
    }
}

async fn nft(script: &str) -> io::Result<()> {
    output(&mut command("nft", ["-f", "-"]), script).await.map(drop)
}
