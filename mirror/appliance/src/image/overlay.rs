//! The files that turn the base system into one node's appliance.

use super::{Appliance, at, network};
use std::fs::{self, Permissions};
use std::io::{Error, Result};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use stead_mirror_fleet::options::Bond;

const FILES: &[(&str, &str)] = &[
    (
        "etc/systemd/system/stead-edge.service",
        include_str!("stead-edge.service"),
    ),
    // systemd generates an id at the first boot, without running its interactive setup.
    ("etc/machine-id", ""),
    ("etc/hosts", "127.0.0.1 localhost\n::1 localhost\n"),
    (
        "etc/repart.d/data.conf",
        "[Partition]\nType=srv\nLabel=stead-data\nFormat=ext4\nNoAuto=yes\n",
    ),
    (
        "etc/sysctl.d/stead.conf",
        "net.core.default_qdisc = fq\nnet.ipv4.tcp_congestion_control = bbr\n",
    ),
    (
        "etc/systemd/system.conf.d/stead.conf",
        "[Manager]\nRuntimeWatchdogSec=2min\n",
    ),
    (
        "etc/systemd/resolved.conf.d/stead.conf",
        "[Resolve]\nLLMNR=no\nMulticastDNS=no\n",
    ),
    (
        "etc/ssh/sshd_config.d/stead.conf",
        "AuthenticationMethods publickey\n",
    ),
    (
        "etc/systemd/system/ssh.service.d/stead.conf",
        "[Unit]\nConditionPathExists=/root/.ssh/authorized_keys\n\n\
         [Service]\nExecStartPre=\nExecStartPre=/usr/bin/ssh-keygen -A\n",
    ),
];

pub fn write(appliance: &Appliance, bond: Option<&Bond>, root: &Path) -> Result<()> {
    let add = |path: &str, text: &str| write_file(root, path, text, 0o644);
    for (path, text) in FILES {
        add(path, text)?;
    }
    add("etc/hostname", &format!("{}\n", appliance.name.replace('_', "-")))?;
    for (name, text) in network::files(&appliance.node.network, bond) {
        add(&format!("etc/systemd/network/{name}"), &text)?;
    }
    if let Some(keys) = &appliance.ssh_keys {
        add("root/.ssh/authorized_keys", &public_keys(keys, " AAAA", "SSH")?)?;
    }
    if let Some(keys) = &appliance.upgrade_keys {
        add(
            "etc/stead/upgrade.asc",
            &public_keys(keys, "BEGIN PGP PUBLIC KEY", "armored OpenPGP")?,
        )?;
        add(
            "etc/stead/edge.env",
            "OPTIONS=--upgrade-key=/etc/stead/upgrade.asc\n",
        )?;
    }
    let binary = fs::read(&appliance.binary).map_err(at(&appliance.binary))?;
    if !binary.starts_with(b"\x7fELF") || binary.get(18) != Some(&0x3e) {
        return Err(at(&appliance.binary)(Error::other(
            "not an x86-64 Linux executable",
        )));
    }
    write_file(root, "usr/local/bin/stead", binary, 0o755)
}

/// Sets all modes explicitly, so that the image does not depend on the umask.
pub fn write_file(root: &Path, path: &str, content: impl AsRef<[u8]>, mode: u32) -> Result<()> {
    for parent in Path::new(path).ancestors().skip(1) {
        fs::create_dir_all(root.join(parent))?;
        fs::set_permissions(root.join(parent), Permissions::from_mode(0o755))?;
    }
    fs::write(root.join(path), content)?;
    fs::set_permissions(root.join(path), Permissions::from_mode(mode))
}

/// Normalizes a key file, and keeps private keys out of the image.
fn public_keys(text: &str, marker: &str, kind: &str) -> Result<String> {
    if text.contains("PRIVATE KEY") || !text.contains(marker) {
        return Err(Error::other(format!(
            "the key file must contain only {kind} public keys"
        )));
    }
    Ok(text.trim_start_matches('\u{feff}').replace("\r\n", "\n"))
}
