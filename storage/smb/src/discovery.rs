//! Announces the server with multicast DNS for macOS and Linux, and with WS-Discovery for Windows.

use crate::config::Global;
use crate::shares::Share;
use crate::{Server, process};
use mdns_sd::{IfKind, ServiceDaemon, ServiceInfo};
use std::sync::Arc;
use stead_module::Host;

/// WS-Discovery cannot name another port.
const STANDARD_PORT: u16 = 445;

fn is_wanted(host: &Host, global: &Global) -> bool {
    global.settings.discovery && !global.listen.ip().is_loopback() && !host.registry().is_drill()
}

stead_module::requests! {
    /// The server's mDNS host name, and whether this node announces it now.
    SmbHostName -> Option<(String, bool)>;
}

fn host_name(global: &Global) -> String {
    format!("{}.local", global.settings.name.to_ascii_lowercase())
}

/// Lets the `dns` module avoid announcing the same name with another address.
pub fn share_host_name(server: &Arc<Server>) {
    server.host.handle(server, |server, SmbHostName| async move {
        let global = Global::read(&server).map_err(|failure| failure.message)?;
        let is_serving = server.metrics.serving.get() == 1;
        Ok(is_wanted(&server.host, &global).then(|| (host_name(&global), is_serving)))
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

fn register(host: &Host, global: &Global, shares: &[Share]) -> mdns_sd::Result<Announcement> {
    let (name, address) = (&global.settings.name, global.public_address());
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
    // The `dns` module hands the cluster's name over to this node. A probe would take its records for a
    // conflict.
    let registry = host.registry();
    let is_handed_over = registry.is_running("dns") && registry.cluster_name() == Some(host_name(global));
    for (service, port, text) in services {
        let (kind, host_name) = (format!("{service}._tcp.local."), format!("{name}.local."));
        let mut info = ServiceInfo::new(&kind, name, &host_name, &addresses[..], port, &text[..])?;
        info.set_requires_probe(!is_handed_over);
        daemon.register(if addresses.is_empty() { info.enable_addr_auto() } else { info })?;
    }
    Ok(announcement)
}
