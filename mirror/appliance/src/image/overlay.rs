//! The files that turn the base system into one node's appliance.

use super::{Appliance, network};
use std::io::Result;
use stead_debian::{Overlay, public_keys};
use stead_mirror_fleet::options::Bond;

const FILES: &[(&str, &str)] = &[
    ("etc/systemd/system/stead-edge.service", include_str!("stead-edge.service")),
    ("etc/repart.d/data.conf", "[Partition]\nType=srv\nLabel=stead-data\nFormat=ext4\nNoAuto=yes\n"),
    ("etc/sysctl.d/stead.conf", "net.core.default_qdisc = fq\nnet.ipv4.tcp_congestion_control = bbr\n"),
];

pub fn write(appliance: &Appliance, bond: Option<&Bond>, overlay: &Overlay) -> Result<()> {
    let add = |path: &str, text: &str| overlay.add(path, text, 0o644);
    for (path, text) in FILES {
        add(path, text)?;
    }
    add("etc/hostname", &format!("{}\n", appliance.name.replace('_', "-")))?;
    for (name, text) in network::files(&appliance.node.network, bond) {
        add(&format!("etc/systemd/network/{name}"), &text)?;
    }
    if let Some(keys) = &appliance.upgrade_keys {
        add("etc/stead/upgrade.asc", &public_keys(keys, "BEGIN PGP PUBLIC KEY", "armored OpenPGP")?)?;
        add("etc/stead/edge.env", "OPTIONS=--upgrade-key=/etc/stead/upgrade.asc\n")?;
    }
    overlay.add_executable("usr/local/bin/stead", &appliance.binary)
}
