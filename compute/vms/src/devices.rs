//! QEMU's arguments. PCI slots follow the order of the devices, and guests name their disks and interfaces after the
//! slots, so a new device must come last.

use crate::{lan, uefi};
use serde_json::{Value, json};
use stead_workload::{Hardware, Machine};

pub const IS_ARM: bool = cfg!(target_arch = "aarch64");
/// The firmware of Arm guests that keep no variables.
pub const ARM_FIRMWARE: &str = "/usr/share/qemu-efi-aarch64/QEMU_EFI.fd";
/// The directory that the guest sees as its cloud-init disk.
pub const SEED: &str = "/seed";
pub const NBD_SOCKET: &str = "/nbd/socket";

pub struct Devices<'a> {
    pub machine: &'a Machine,
    pub hardware: &'a Hardware,
    /// The export name of the disk.
    pub disk: &'a str,
    /// The export name of the ISO image.
    pub cdrom: Option<String>,
    pub has_kvm: bool,
}

/// A block node that holds its I/O while the node restarts.
fn nbd(name: &str, export: &str, read_only: bool) -> Value {
    json!({
        "driver": "nbd",
        "node-name": name,
        "server": { "type": "unix", "path": NBD_SOCKET },
        "export": export,
        "reconnect-delay": u32::MAX,
        "discard": "unmap",
        "read-only": read_only,
    })
}

impl Devices<'_> {
    fn board(&self) -> String {
        let board = if IS_ARM { "virt" } else { "q35" };
        let firmware = match (self.hardware.uefi, IS_ARM) {
            (true, _) => format!(
                ",pflash0=firmware,pflash1=variables -blockdev driver=file,node-name=firmware,filename={},read-only=on \
                 -blockdev driver=file,node-name=variables,filename={}",
                uefi::firmware().code,
                uefi::FILE
            ),
            (false, true) => format!(" -bios {ARM_FIRMWARE}"),
            (false, false) => String::new(),
        };
        let accelerators = match self.has_kvm {
            true => "-accel kvm -accel tcg",
            false => "-accel tcg,tb-size=64",
        };
        let (cpus, mebibytes) = (self.machine.cpus, self.machine.memory_bytes >> 20);
        format!("-machine {board}{firmware} {accelerators} -cpu max -smp {cpus} -m {mebibytes}M")
    }

    fn network(&self) -> String {
        let forward = |(protocol, port): &(String, u16)| format!(",hostfwd={protocol}::{port}-:{port}");
        let backend = match self.hardware.bridge {
            Some(_) => format!("tap,ifname={},script=no,downscript=no", lan::TAP),
            None => format!("user,ipv6=off{}", String::from_iter(self.machine.ports.iter().map(forward))),
        };
        let mac = String::from_iter(self.hardware.mac.iter().map(|mac| format!(",mac={mac}")));
        format!("-netdev {backend},id=network -device virtio-net-pci,netdev=network,romfile={mac}")
    }

    /// The disk boots first. The firmware skips an empty one, so an installer runs until it has made the disk bootable.
    fn cdrom(&self) -> &'static str {
        match (&self.cdrom, IS_ARM) {
            (None, _) => "",
            (_, true) => "-device virtio-scsi-pci -device scsi-cd,drive=cdrom,bootindex=1 -boot menu=on",
            (_, false) => "-device ide-cd,bus=ide.0,drive=cdrom,bootindex=1 -boot menu=on",
        }
    }

    /// The agent has replaced each id with the path of its device file. The first controller has too few ports.
    fn usb(&self) -> String {
        let (paths, mut words) = (&self.hardware.usb, String::new());
        if !paths.is_empty() {
            words += "-device qemu-xhci,id=passthrough,p2=8,p3=8";
        }
        words.extend(
            paths.iter().map(|path| format!(" -device usb-host,bus=passthrough.0,hostdevice={path}")),
        );
        words
    }

    pub fn arguments(&self) -> Vec<String> {
        let (vga, arm_devices) = match IS_ARM {
            true => ("", "-device usb-kbd -device virtio-gpu-pci"),
            false => ("-device VGA", ""),
        };
        let words = format!(
            "-nodefaults -no-user-config {} -display none -vnc unix:/sockets/screen -qmp unix:/sockets/qmp,server=on,wait=off \
             -chardev socket,id=serial,path=/sockets/serial,server=on,wait=off,logfile=/dev/stdout,logappend=on -serial chardev:serial \
             -blockdev driver=vvfat,node-name=seed,dir={SEED},label=CIDATA,read-only=on \
             {vga} {} -device virtio-rng-pci -device virtio-blk-pci,drive=disk,bootindex=0 -device virtio-blk-pci,drive=seed \
             -device qemu-xhci -device usb-tablet {arm_devices} {} {}",
            self.board(),
            self.network(),
            self.cdrom(),
            self.usb(),
        );
        let cdrom = self.cdrom.iter().map(|export| nbd("cdrom", export, true));
        let nodes = [nbd("disk", self.disk, false)].into_iter().chain(cdrom);
        let nodes = nodes.flat_map(|node| ["-blockdev".into(), node.to_string()]);
        words.split_whitespace().map(str::to_owned).chain(nodes).collect()
    }
}
