//! Generates Samba's configuration. Every value in it has been validated or is a number.

use crate::Server;
use crate::settings::{Floating, Listener, Settings};
use crate::shares::Share;
use ipnet::IpNet;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use stead_module::Failure;

/// Everything that Samba reads and writes, in a file system that exists only in its namespace.
pub const ROOT: &str = "/run/stead";

/// The part of the configuration whose change restarts Samba.
#[derive(Clone, PartialEq)]
pub struct Global {
    pub listen: SocketAddr,
    pub floating: Option<Ipv4Addr>,
    pub settings: Settings,
    allow: Vec<String>,
}

/// The directory where all users find a bucket. Samba identifies open files by their paths, so there must be only one.
pub fn mount_point(bucket_id: u64) -> String {
    format!("{ROOT}/shares/{bucket_id}")
}

/// The options that depend on Samba's version, given the output of `smbd --version`.
pub fn version_options(output: &str) -> Option<&'static str> {
    let mut numbers = output.strip_prefix("Version ")?.split('.');
    let major: u32 = numbers.next()?.parse().ok()?;
    let minor: u32 = numbers.next()?.parse().ok()?;
    if (major, minor) < (4, 22) {
        return Some("");
    }
    // Other protocols cannot break a directory lease, and the veto of `._NAME` stops Samba itself from opening resource forks.
    Some("[global]\nsmb3 directory leases = no\nfruit:veto_appledouble = no\n")
}

impl Global {
    pub fn read(server: &Server) -> Result<Self, Failure> {
        Ok(Self {
            listen: server.address,
            floating: server.host.settings::<Floating>()?.address,
            settings: server.host.settings()?,
            allow: server.host.settings::<Listener>()?.allow,
        })
    }

    /// The address that clients should use. It is unspecified if any address of the node will do.
    pub fn public_address(&self) -> IpAddr {
        let floating = self.floating.filter(|_| !self.listen.ip().is_loopback());
        floating.map_or(self.listen.ip(), IpAddr::V4)
    }

    fn interfaces(&self) -> String {
        if self.listen.ip().is_unspecified() {
            return String::new();
        }
        // With a prefix length, Samba also accepts the address of a point-to-point interface. The length has no other effect.
        let addresses = BTreeSet::from([self.listen.ip(), self.public_address()]);
        let addresses = String::from_iter(addresses.iter().map(|address| format!(" {address}/8")));
        format!("interfaces ={addresses}\nbind interfaces only = yes")
    }

    fn hosts(&self) -> String {
        let mut allowed = Vec::from_iter(self.allow.iter().filter_map(|network| with_netmask(network)));
        // Samba cannot listen on all IPv4 addresses without all IPv6 addresses, so it must refuse those clients.
        if self.listen.ip() == Ipv4Addr::UNSPECIFIED {
            allowed.extend(self.allow.is_empty().then(|| "0.0.0.0/0".to_owned()));
            allowed.retain(|network| !network.contains(':'));
        } else if self.allow.is_empty() {
            return String::new();
        }
        format!("hosts allow = {}\nhosts deny = ALL", allowed.join(" "))
    }

    pub fn render(&self, shares: &[Share]) -> String {
        let (name, port, interfaces) = (&self.settings.name, self.listen.port(), self.interfaces());
        let encryption = if self.settings.require_encryption { "required" } else { "desired" };
        let hosts = self.hosts();
        let posix_locking = self.settings.posix_locking;
        let global = format!(
            "[global]
netbios name = {name}
smb ports = {port}
server smb encrypt = {encryption}
posix locking = {posix_locking}
{interfaces}
{hosts}
"
        );
        let sections = shares.iter().map(section);
        [global, include_str!("smb.conf").to_owned()].into_iter().chain(sections).collect()
    }
}

/// Samba misreads a prefix length of three digits as an address.
fn with_netmask(network: &str) -> Option<String> {
    let (address, length) = network.split_once('/').unzip();
    let address = address.unwrap_or(network).parse::<IpAddr>().ok()?.to_canonical();
    let network = match length {
        Some(length) => IpNet::new(address, length.parse().ok()?).ok()?,
        None => address.into(),
    };
    Some(format!("{}/{}", network.network(), network.netmask()))
}

fn section(share: &Share) -> String {
    let Share { name, id, read_only, case_sensitive, time_machine, .. } = share;
    format!(
        "
[{name}]
path = {}
root preexec = {ROOT}/program smb connect %d %u %I {id}
vfs objects = shadow_copy2 fruit streams_xattr acl_xattr
read only = {read_only}
case sensitive = {case_sensitive}
fruit:time machine = {time_machine}
fruit:time machine max size = {}
",
        mount_point(*id),
        share.max_bytes.unwrap_or(0),
    )
}

#[cfg(test)]
mod tests {
    use super::version_options;

    #[test]
    fn directory_leases_are_disabled_where_they_exist() {
        assert_eq!(version_options("Version 4.17.12-Debian\n"), Some(""));
        for output in ["Version 4.22.6-Debian-4.22.6+dfsg\n", "Version 5.0.0\n"] {
            assert!(version_options(output).unwrap().contains("directory leases = no"));
        }
        assert_eq!(version_options(""), None);
    }
}
