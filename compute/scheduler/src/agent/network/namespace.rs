//! Creates and removes the network namespace and the link of a container.

use crate::agent::Agent;
use crate::agent::dns::DOCKER_RESOLVER;
use crate::agent::firewall::LINK_PREFIX;
use crate::agent::overlay::{MTU, allow_loopback};
use sha2::{Digest, Sha256};
use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use stead_engine::programs::{command, ip, output, run};
use stead_engine::{Container, forwarding};
use stead_workload::Options;

/// Holds the overlay address of a container that uses the node's network.
const LOCAL_ADDRESS: &str = "local-address";

fn link(container: &Container) -> String {
    format!("{LINK_PREFIX}{:.12}", hex::encode(Sha256::digest(container.name())))
}

/// The mount point of a container's namespace.
fn path(container: &Container) -> PathBuf {
    container.directory.join("network")
}

fn option(namespace: &Path) -> String {
    format!("--net={}", namespace.display())
}

/// Whether two containers have the same namespace. A mount keeps its number from being reused.
pub fn is_shared(one: &Container, other: &Container) -> bool {
    let [one, other] =
        [one, other].map(|container| path(container).metadata().map(|file| (file.dev(), file.ino())));
    matches!((one, other), (Ok(one), Ok(other)) if one == other)
}

impl Agent {
    /// Gives a container a new network namespace, and returns its path.
    pub(super) async fn connect(
        &self,
        container: &Container,
        address: Ipv4Addr,
        options: &Options,
    ) -> io::Result<PathBuf> {
        let (namespace, link, addresses) = (path(container), link(container), self.scheduler.addresses);
        fs::write(&namespace, "")?;
        run("unshare", &[&option(&namespace), &"true"]).await?;
        let (gateway, mut inside) = (addresses.gateway(), "link set lo up".to_owned());
        let mut script = "exec ip -batch -";
        if !options.no_network {
            let outside = format!(
                "link add {link} mtu {MTU} type veth peer name eth0 mtu {MTU} netns ./network\naddress add {gateway}/32 dev {link}\nlink set {link} addrgenmode none\nlink set {link} up\nroute replace {address}/32 dev {link} src {}",
                self.node_address()
            );
            output(command("ip", ["-batch", "-"]).current_dir(&container.directory), &outside).await?;
            allow_loopback(&link)?;
            forwarding::update().await?;
            let destination = match options.internal {
                true => format!("{}/16", addresses.0),
                false => "default".to_owned(),
            };
            // VPN clients add a route to their server through the gateway, which needs a route of its own.
            inside += &format!(
                "\naddress add {address}/32 dev eth0\nlink set eth0 up\nroute add {gateway}/32 dev eth0\nroute add {destination} via {gateway} dev eth0"
            );
            // The node translates this address, so the namespace needs no NAT or connection tracking.
            inside += &format!("\nroute add {DOCKER_RESOLVER} via {gateway} src {address} table local");
            script = "echo 1 > /proc/sys/net/ipv4/conf/eth0/route_localnet && exec ip -batch -";
        }
        output(&mut command("nsenter", [&option(&namespace), "sh", "-c", script]), &inside).await?;
        Ok(namespace)
    }

    /// Gives a container the namespace of `owner`, and returns its path.
    pub(super) async fn connect_through(
        &self,
        container: &Container,
        owner: &Container,
    ) -> io::Result<PathBuf> {
        let namespace = path(container);
        fs::write(&namespace, "")?;
        // Unlike a bind mount of the owner's file, this fails if the namespace has just been removed.
        let enter = option(&path(owner));
        run(
            "nsenter",
            &[&enter, &"mount", &"--no-canonicalize", &"--bind", &"/proc/self/ns/net", &namespace],
        )
        .await?;
        Ok(namespace)
    }

    /// Delivers an instance's address to the node itself, so that the ingress and other services reach it as usual.
    pub(super) async fn connect_to_host(&self, container: &Container, address: Ipv4Addr) -> io::Result<()> {
        fs::write(container.directory.join(LOCAL_ADDRESS), address.to_string())?;
        ip(&format!("route replace local {address} dev lo src {}", self.node_address())).await
    }

    /// Undoes any of the above.
    pub(in crate::agent) async fn disconnect(&self, container: &Container) -> io::Result<()> {
        let (namespace, link) = (path(container), link(container));
        if fs::metadata(format!("/proc/sys/net/ipv4/conf/{link}")).is_ok() {
            ip(&format!("link delete {link}")).await?;
        }
        let address = fs::read_to_string(container.directory.join(LOCAL_ADDRESS)).unwrap_or_default();
        if let Ok(address) = address.parse::<Ipv4Addr>() {
            // Unlike `delete`, this succeeds if the route is missing, as it is after a reboot.
            ip(&format!("route flush table local exact {address}/32")).await?;
        }
        if stead_engine::is_mount_point(&namespace) {
            run("umount", &[&"--lazy", &namespace]).await?;
        }
        Ok(())
    }
}
