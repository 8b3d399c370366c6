//! Puts a guest on the LAN. QEMU gets only a tap device in its own network namespace, where nftables forwards frames
//! between the tap and an uplink: a veth port of a bridge, or a macvlan of any other interface. Both vanish with the
//! namespace.
//!
//! Forwarding needs a lease that this process renews. If it dies and the machine starts elsewhere, the abandoned
//! guest leaves the LAN, where it would compete with its successor for the same addresses.

use serde_json::Value;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use stead_engine::programs::{command, output, run};
use stead_engine::{Container, Engine};
use tokio::time::sleep;

pub const TUN: &str = "/dev/net/tun";
pub const TAP: &str = "guest";
const UPLINK: &str = "lan";
/// Longer than a restart of the node.
const LEASE: Duration = Duration::from_secs(30);
const RENEW_INTERVAL: Duration = Duration::from_secs(5);
/// The kernel removes a previous namespace, and with it a macvlan that has the same address, in the background.
const UPLINK_ATTEMPTS: u32 = 10;
const UPLINK_RETRY: Duration = Duration::from_millis(500);

/// A link to the network namespace of a container that is on the LAN.
fn marker(container: &Container) -> PathBuf {
    container.directory.join("lan")
}

async fn inside(container: &Container, program: [&str; 3], script: &str) -> io::Result<()> {
    let mut nsenter = command("nsenter", [format!("--net={}", marker(container).display())]);
    output(nsenter.args(program), script).await.map(drop)
}

async fn ip(container: &Container, script: &str) -> io::Result<()> {
    inside(container, ["ip", "-batch", "-"], script).await
}

async fn nft(container: &Container, script: &str) -> io::Result<()> {
    inside(container, ["nft", "-f", "-"], script).await
}

/// Adds the uplink to the container's namespace, and returns its MTU.
async fn add_uplink(container: &Container, interface: &str, mac: &str) -> io::Result<u64> {
    let details = run("ip", &[&"-json", &"-details", &"link", &"show", &"dev", &interface]).await?;
    let details = &serde_json::from_str::<Value>(&details)?[0];
    let mtu = details["mtu"].as_u64().unwrap_or(1500);
    let refuse =
        |problem: String| Err(io::Error::other(format!("cannot put the guest on {interface}: {problem}")));
    let script = match details["master"].as_str() {
        // A bridge adopts the lowest address and MTU of its ports, so this port must not lower them.
        _ if details["linkinfo"]["info_kind"] == "bridge" => format!(
            "link add name stlan%d address fe{} mtu {mtu} master {interface} up type veth peer name {UPLINK} mtu {mtu} netns ./lan",
            mac.get(2..).unwrap_or_default()
        ),
        Some(master) => return refuse(format!("it is a port of {master}; use that instead")),
        None if details["link_type"] != "ether" => return refuse("it is not an Ethernet interface".into()),
        None => format!(
            "link add link {interface} name {UPLINK} address {mac} netns ./lan type macvlan mode bridge"
        ),
    };
    output(command("ip", ["-batch", "-"]).current_dir(&container.directory), &script).await?;
    Ok(mtu)
}

fn lease() -> String {
    format!("flush set netdev lan lease\nadd element netdev lan lease {{ \"{UPLINK}\", \"{TAP}\" }}\n")
}

fn forwarding() -> String {
    let chain = |from: &str, to: &str| {
        format!(
            "chain from_{from} {{ type filter hook ingress device \"{from}\" priority 0; policy drop; iifname @lease fwd to \"{to}\"; }}"
        )
    };
    format!(
        "table netdev lan {{\nset lease {{ type ifname; timeout {}s; }}\n{}\n{}\n}}\n{}",
        LEASE.as_secs(),
        chain(UPLINK, TAP),
        chain(TAP, UPLINK),
        lease()
    )
}

/// Creates [`TAP`] in a container's new network namespace, and connects it to one of the node's interfaces.
pub async fn connect(
    container: &Container,
    namespace: Option<&Path>,
    interface: &str,
    mac: &str,
) -> io::Result<()> {
    let namespace = namespace.ok_or_else(|| io::Error::other("a bridge needs a network namespace"))?;
    stead_engine::ignore_missing(std::fs::remove_file(marker(container)))?;
    std::os::unix::fs::symlink(namespace, marker(container))?;
    let mtu = add_uplink(container, interface, mac).await?;
    // The owner of a tap device needs no capability to open it.
    let devices = format!(
        "tuntap add dev {TAP} mode tap user 0\nlink set {TAP} addrgenmode none mtu {mtu}\nlink set {TAP} up\n\
         link set {UPLINK} addrgenmode none allmulticast on"
    );
    ip(container, &devices).await?;
    nft(container, &forwarding()).await?;
    let activate = format!("link set {UPLINK} up");
    for _ in 1..UPLINK_ATTEMPTS {
        if ip(container, &activate).await.is_ok() {
            return Ok(());
        }
        sleep(UPLINK_RETRY).await;
    }
    ip(container, &activate).await
}

/// Keeps this node's guests on the LAN. It needs no quorum, because the cluster may depend on a guest for its network.
pub async fn renew_leases(engine: Engine) {
    let mut containers: Vec<String> = Vec::new();
    loop {
        match engine.containers() {
            Ok(ids) => containers = ids,
            // The previous list stays in use, because a guest loses the LAN when its lease expires.
            Err(error) => tracing::warn!(%error, "cannot list the containers"),
        }
        for id in &containers {
            let container = engine.container(id);
            if marker(&container).exists()
                && container.is_running()
                && let Err(error) = nft(&container, &lease()).await
            {
                tracing::warn!(%error, instance = id.as_str(), "cannot renew a guest's connection to the LAN");
            }
        }
        sleep(RENEW_INTERVAL).await;
    }
}
