//! Announces the server with multicast DNS for macOS and Linux, and with WS-Discovery for Windows.

use crate::config::Global;
use crate::shares::Share;
use crate::{Server, process};
use mdns_sd::{IfKind, ServiceDaemon, ServiceInfo};
use std::net::IpAddr;
use std::sync::Arc;
use stead_module::Host;

/// WS-Discovery cannot name another port.
const STANDARD_PORT: u16 = 445;

fn is_wanted(host: &Host, global: &Global) -> bool {
    global.settings.discovery && !global.listen.ip().is_loopback() && !host.registry().is_drill()
}

stead_module::requests! {
    /// The server's mDNS host name if it has one, and the address that Samba listens on while it runs on this node.
    SmbServer -> (Option<String>, Option<IpAddr>);
}

fn host_name(global: &Global) -> String {
    format!("{}.local", global.settings.name.to_ascii_lowercase())
}

/// Lets the `dns` module lead the cluster's name to the server, and keep the server's host name free.
pub fn share_host_name(server: &Arc<Server>) {
    server.host.handle(server, |server, SmbServer| async move {
        let global = Global::read(&server).map_err(|failure| failure.message)?;
        let is_serving = server.metrics.serving.get() == 1;
        let name = is_wanted(&server.host, &global).then(|| host_name(&global));
        Ok((name, is_serving.then_some(global.listen.ip())))
    });
}

/// The command line of wsdd, or nothing if it is not installed or not wanted.
pub fn wsdd_command(host: &Host, global: &Global) -> Vec<String> {
    if !is_wanted(host, global) || global.listen.port() != STANDARD_PORT || process::find("wsdd").is_none() {
        return Vec::new();
    }
    let (name, address) = (&global.settings.name, global.public_address());
    let id = host.context().secrets.sign("smb discovery id", name.as_bytes());
    let mut line =
        format!("wsdd --shortlog --user _guest:_guest --hostname {name} --uuid {}", hex::encode(&id[..16]));
    match address.is_unspecified() {
        true => line += " --ipv4only",
        false => line += &format!(" --interface {address}"),
    }
    line.split(' ').map(String::from).collect()
}

/// The DNS-SD records, until it is dropped.
pub struct Announcement(ServiceDaemon);

impl Drop for Announcement {
    fn drop(&mut self) {
        // The daemon withdraws its records. It can fail only if it has already stopped.
        let _ = self.0.shutdown();
    }
}

/// Clients can connect without discovery, so a failure is only logged.
pub fn announce(host: &Host, global: &Global, shares: &[Share]) -> Option<Announcement> {
    let result = is_wanted(host, global).then(|| register(host, global, shares))?;
    result.inspect_err(|error| tracing::warn!(%error, "cannot announce the SMB server")).ok()
}

/// The address for a host name that is also the cluster's, and so must lead to the console too.
fn shared_address(host: &Host, global: &Global) -> IpAddr {
    let samba = global.listen.ip();
    let console = host.registry().listener_address("web").map(|console| console.ip());

    // A console that listens on one address is not reachable at the floating one.
    let console = console.filter(|console| !console.is_unspecified() && !console.is_loopback());
    let accepts = |address: &IpAddr| {
        *address == samba || (samba.is_unspecified() && (samba.is_ipv6() || address.is_ipv4()))
    };
    console.filter(accepts).unwrap_or_else(|| global.public_address())
}

fn register(host: &Host, global: &Global, shares: &[Share]) -> mdns_sd::Result<Announcement> {
    let name = &global.settings.name;
    let registry = host.registry();
    let is_cluster_name = registry.cluster_name() == Some(host_name(global));
    let address = if is_cluster_name { shared_address(host, global) } else { global.public_address() };

    let announcement = Announcement(ServiceDaemon::new()?);
    let daemon = &announcement.0;
    // A link-local IPv6 address would attract clients that cannot be served.
    if address.is_ipv4() || address.is_unspecified() {
        daemon.disable_interface(IfKind::IPv6)?;
    }
    let backups = shares.iter().filter(|share| share.time_machine).enumerate();
    // 0x82 marks an SMB volume for Time Machine, and 0x100 makes macOS ask for a user name.
    let mut disks = Vec::from_iter(
        backups.map(|(index, share)| (format!("dk{index}"), format!("adVN={},adVF=0x82", share.name))),
    );
    let mut services = vec![
        ("_smb", global.listen.port(), Vec::new()),
        ("_device-info", 0, vec![("model".to_owned(), "MacSamba".to_owned())]),
    ];
    if !disks.is_empty() {
        disks.push(("sys".into(), "adVF=0x100".into()));
        services.push(("_adisk", 0, disks));
    }
    let addresses = Vec::from_iter(Some(address).filter(|address| !address.is_unspecified()));
    // The `dns` module announces the cluster's name too. A probe would take its records for a conflict.
    let is_handed_over = is_cluster_name && registry.is_running("dns");
    for (service, port, text) in services {
        let (kind, host_name) = (format!("{service}._tcp.local."), format!("{name}.local."));
        let mut info = ServiceInfo::new(&kind, name, &host_name, &addresses[..], port, &text[..])?;
        info.set_requires_probe(!is_handed_over);
        daemon.register(if addresses.is_empty() { info.enable_addr_auto() } else { info })?;
    }
    Ok(announcement)
}
