//! The hardware of a virtual machine, beyond its CPUs, memory and disk.

use crate::{Definition, Mount, POSTGRES_DIRECTORY, is_device_id, sparse_record};
use std::collections::BTreeSet;

/// Lists the interfaces of the reader's network namespace, which `/sys/class/net` need not do.
const INTERFACES: &str = "/proc/sys/net/ipv4/conf/";
const QEMU_IMG: &str = "/usr/bin/qemu-img";
const MAX_INTERFACE_BYTES: usize = 15;
const MAX_USB_DEVICES: usize = 8;

sparse_record! {
    /// Firmware and devices of a virtual machine.
    #[schemars(rename = "MachineHardware")]
    pub struct Hardware {
        /// Boots with UEFI instead of a BIOS. The volume `vm-NAME-UEFI` stores the firmware's variables.
        uefi: bool,
        /// Has a CD-ROM drive with the volume `vm-NAME-ISO`.
        cdrom: bool,
        /// Connects the guest to this bridge or interface of its node, instead of NAT.
        bridge: Option<String>,
        /// The guest's MAC address. A bridge requires one.
        mac: Option<String>,
        /// USB devices of the nodes that the guest gets, by id or path.
        usb: BTreeSet<String>,
    }
}

/// A volume that a machine may have besides its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MachineVolume {
    /// The UEFI variables.
    Variables,
    /// The content of the CD-ROM.
    Cdrom,
}

impl MachineVolume {
    /// All of them.
    pub const ALL: &[Self] = &[Self::Variables, Self::Cdrom];

    /// The end of its name. No workload's name has uppercase letters, so it cannot be taken for another's volume.
    pub fn suffix(self) -> &'static str {
        match self {
            Self::Variables => "-UEFI",
            Self::Cdrom => "-ISO",
        }
    }

    /// Its name, given that of the machine's disk.
    pub fn name(self, disk: &str) -> String {
        format!("{disk}{}", self.suffix())
    }

    /// The target of its mount.
    pub fn target(self) -> &'static str {
        match self {
            Self::Variables => "/uefi",
            Self::Cdrom => "/cdrom",
        }
    }
}

/// Debian's UEFI firmware for one architecture.
#[derive(Clone, Copy, Debug)]
pub struct Firmware {
    /// The path of its code.
    pub code: &'static str,
    /// The path of its initial variables.
    pub variables: &'static str,
    package: &'static str,
}

impl Firmware {
    const AMD64: Self = Self {
        code: "/usr/share/OVMF/OVMF_CODE_4M.fd",
        variables: "/usr/share/OVMF/OVMF_VARS_4M.fd",
        package: "ovmf",
    };
    const ARM64: Self = Self {
        code: "/usr/share/AAVMF/AAVMF_CODE.fd",
        variables: "/usr/share/AAVMF/AAVMF_VARS.fd",
        package: "qemu-efi-aarch64",
    };

    /// The firmware for an architecture, as images name it.
    pub fn of(architecture: &str) -> Self {
        match architecture {
            "arm64" => Self::ARM64,
            _ => Self::AMD64,
        }
    }
}

/// Names an entry of [`Needs::paths`](crate::Needs::paths) that a node lacks.
pub(crate) fn describe_missing(path: &str) -> String {
    let mut firmware = [Firmware::AMD64, Firmware::ARM64].into_iter();
    match (firmware.find(|one| one.code == path), path.strip_prefix(INTERFACES)) {
        (Some(firmware), _) => format!("UEFI firmware (run `apt install {}`)", firmware.package),
        (_, Some(name)) => format!("network interface {name}"),
        _ if path == QEMU_IMG => "qemu-img (run `apt install qemu-utils`)".into(),
        _ => match path.strip_prefix(POSTGRES_DIRECTORY).and_then(|rest| rest.split_once('/')) {
            Some((major, _)) => format!("PostgreSQL {major} (run `apt install postgresql-{major}`)"),
            None => path.into(),
        },
    }
}

fn is_interface(name: &str) -> bool {
    name.len() <= MAX_INTERFACE_BYTES
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
        && !["all", "default", "lo"].contains(&name)
}

fn is_unicast_mac(text: &str) -> bool {
    let byte = |part: &str| {
        let is_hex = part.len() == 2 && part.chars().all(|c| c.is_ascii_hexdigit());
        u8::from_str_radix(part, 16).ok().filter(|_| is_hex)
    };
    let bytes: Option<Vec<u8>> = text.split(':').map(byte).collect();
    bytes.is_some_and(|bytes| bytes.len() == 6 && bytes[0] & 1 == 0 && bytes != [0; 6])
}

impl Hardware {
    /// Checks the values that people choose.
    pub fn check(&self) -> Result<(), String> {
        let is_path = |name: &str| name.starts_with("/dev/") && name.len() <= 1024;
        if let Some(name) = self.usb.iter().find(|name| !is_device_id(name) && !is_path(name)) {
            return Err(format!("invalid USB device {name:?}: use an id from `stead device list`"));
        }
        if self.usb.len() > MAX_USB_DEVICES {
            return Err(format!("the limit is {MAX_USB_DEVICES} USB devices"));
        }
        match (&self.bridge, &self.mac) {
            (Some(name), _) if !is_interface(name) => Err(format!(
                "invalid bridge {name:?}: name a bridge or an Ethernet interface of the nodes, such as br0"
            )),
            (_, Some(mac)) if !is_unicast_mac(mac) => Err(format!(
                "invalid MAC address {mac:?}: expected a unicast address, such as 02:00:00:12:34:56"
            )),
            _ => Ok(()),
        }
    }

    /// Checks the hardware against a normalized service, and adds the volumes and paths that it needs.
    pub(crate) fn apply(&self, Definition { service, task }: &mut Definition) -> Result<(), String> {
        let Some(disk) = task.mounts.first().filter(|_| task.machine.is_some()) else {
            return match crate::is_default(self) {
                true => Ok(()),
                false => Err("only a virtual machine with a disk has `hardware`".into()),
            };
        };
        self.check()?;
        let (disk, needs) = (disk.source.clone(), &mut service.needs);
        needs.paths.extend(self.usb.iter().cloned());
        if self.uefi {
            let code = |architecture: &String| Firmware::of(architecture).code.to_owned();
            needs.paths.extend(needs.architectures.iter().map(code));
            needs.paths.insert(QEMU_IMG.into());
        }
        if let Some(bridge) = &self.bridge {
            needs.paths.extend([format!("{INTERFACES}{bridge}"), "/dev/net/tun".into()]);
            if self.mac.is_none() {
                return Err("a machine on a bridge needs a MAC address".into());
            }
            if service.claims().next().is_some() {
                return Err(
                    "a machine on a bridge has its own address, and cannot publish ports or host names"
                        .into(),
                );
            }
        }
        for (is_wanted, volume) in [(self.uefi, MachineVolume::Variables), (self.cdrom, MachineVolume::Cdrom)]
        {
            if is_wanted && !task.mounts.iter().any(|mount| mount.target == volume.target()) {
                service.volumes.insert(volume.name(&disk));
                task.mounts.push(Mount {
                    source: volume.name(&disk),
                    target: volume.target().into(),
                    read_only: volume == MachineVolume::Cdrom,
                    // The first start creates the variables.
                    external: volume == MachineVolume::Cdrom,
                    ..Mount::default()
                });
            }
        }
        Ok(())
    }
}
