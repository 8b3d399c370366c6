//! Builds the installer, which is also the system that it installs.

use crate::state::FILES;
use std::fs;
use std::io::{Error, Result};
use std::path::{Path, PathBuf, absolute};
use stead_debian::{Base, Overlay, check_tools, public_keys, run, script};

const ASSEMBLE_SCRIPT: &str = include_str!("assemble.sh");
const TOOLS: [(&str, &str); 2] = [("mksquashfs", "squashfs-tools"), ("cpio", "cpio")];

#[rustfmt::skip]
const PACKAGES: [&str; 17] = [
    // Network boot and installation. systemd-cryptsetup is a separate package since Debian 13.
    "cryptsetup-bin", "tpm2-tools", "?exact-name(systemd-cryptsetup)?not(?virtual)",
    "fdisk", "mtools", "squashfs-tools", "ipxe",
    // Workloads, so that an installation needs no internet access.
    "runc", "nftables", "wireguard-tools", "usbip", "iputils-arping", "kmod", "smartmontools",
    // These are installed if the sources include non-free-firmware. Otherwise apt knows them only as virtual names.
    "?exact-name(intel-microcode)?not(?virtual)", "?exact-name(amd64-microcode)?not(?virtual)",
    "?exact-name(firmware-realtek)?not(?virtual)",
];

const SYSTEM_FILES: [(&str, &str); 7] = [
    ("etc/hostname", "stead-installer\n"),
    ("etc/systemd/system/stead-installer.service", include_str!("stead-installer.service")),
    ("etc/systemd/system/stead-installer@.service", include_str!("stead-installer@.service")),
    ("etc/systemd/system/stead-welcome.service", include_str!("stead-welcome.service")),
    // Only physical ports, not those of containers. With the MAC address as its DHCP identity, a machine keeps its lease.
    (
        "etc/systemd/network/50-stead.network",
        "[Match]\nType=ether\nKind=!*\n\n[Network]\nDHCP=yes\n\n[DHCPv4]\nClientIdentifier=mac\n",
    ),
    (
        "etc/systemd/networkd.conf.d/stead.conf",
        "[Network]\nManageForeignRoutingPolicyRules=no\nManageForeignRoutes=no\n",
    ),
    // A port without a cable must not delay the start.
    (
        "etc/systemd/system/systemd-networkd-wait-online.service.d/stead.conf",
        "[Service]\nExecStart=\nExecStart=/lib/systemd/systemd-networkd-wait-online --any\n",
    ),
];

/// The installer's kernel options. `server` is a [`Server`](crate::channel::Server). Without one, it installs a first node.
pub fn kernel_options(server: Option<&str>) -> String {
    let server = server.map_or(String::new(), |server| format!(" stead.server={server}"));
    // Without a login prompt, the installer's messages stay on the screen.
    format!(
        "boot=stead{server} quiet printk.devkmsg=on systemd.mask=getty.target \
         console=ttyS0,115200 console=tty0"
    )
}

/// An image whose inputs are valid. Dropping it removes its temporary files.
pub struct Image {
    work: Overlay,
    usb: Option<PathBuf>,
}

impl Image {
    /// Validates the inputs, so that mistakes surface before the slow steps.
    pub fn prepare(binary: &Path, ssh_keys: Option<&str>, usb: Option<&Path>, cache: &Path) -> Result<Self> {
        let usb = usb.map(absolute).transpose()?;
        if let Some(usb) = usb.as_ref().filter(|usb| usb.symlink_metadata().is_ok()) {
            return Err(Error::other(format!("{} already exists", usb.display())));
        }
        check_tools(&TOOLS)?;
        fs::create_dir_all(cache).map_err(stead_debian::at(cache))?;
        // On the file system of the USB image, which is then moved into place.
        let parent = usb.as_deref().and_then(Path::parent).unwrap_or(cache);
        let work = Overlay::new(&absolute(parent)?, ssh_keys)?;
        for (path, text) in SYSTEM_FILES {
            work.add(path, text, 0o644)?;
        }
        work.add("usr/local/lib/stead-welcome", include_str!("welcome.sh"), 0o755)?;
        work.add_executable("usr/bin/stead", binary)?;
        Ok(Self { work, usb })
    }

    /// Lets the installed nodes accept the upgrades that these armored OpenPGP keys sign.
    pub fn trust(&self, keys: &str) -> Result<()> {
        let keys = public_keys(keys, "BEGIN PGP PUBLIC KEY", "armored OpenPGP")?;
        self.work.add("etc/stead/upgrade-keys/image.asc", keys, 0o644)
    }

    /// Names the installed nodes' release channel.
    pub fn follow(&self, channel: &str) -> Result<()> {
        self.work.add("etc/stead/upgrade-channel", format!("{channel}\n"), 0o644)
    }

    /// Returns the archive of the base system.
    pub fn base(mut base: Base, cache: &Path) -> Result<PathBuf> {
        base.packages.extend(PACKAGES.map(String::from));
        base.build(cache)
    }

    /// Writes the USB image, if one was requested, and returns the paths of the [`FILES`].
    pub fn assemble(&self, base: &Path, server: Option<&str>) -> Result<[PathBuf; 4]> {
        let directory = self.work.directory();
        let options = self.usb.as_ref().map(|_| kernel_options(server));
        run(script(ASSEMBLE_SCRIPT).arg(base).args(options).current_dir(directory))?;
        if let Some(usb) = &self.usb {
            fs::rename(directory.join("usb.img"), usb)?;
        }
        Ok(FILES.map(|name| directory.join(name)))
    }
}
