//! Reads this machine's devices from sysfs. All functions block.

use crate::id;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use stead_engine::list;
use stead_workload::{Device, DeviceKind, PORT_SUFFIX};

/// Deep enough for a partition of a USB disk.
const MAX_DEPTH: usize = 8;
const HUB_CLASS: &str = "09";
/// Drivers share these device files between programs, so they need no lease.
const SHARED_DIRECTORIES: [&str; 2] = ["/dev/dri/", "/dev/snd/"];

/// A device with its place in sysfs.
#[derive(Clone)]
pub struct Found {
    pub device: Device,
    pub directory: PathBuf,
    /// The paths of its block devices.
    pub disks: Vec<String>,
    /// The number of each of its device files.
    numbers: BTreeMap<String, u64>,
}

/// A device file.
struct File {
    path: String,
    number: u64,
    is_disk: bool,
}

/// The content of a sysfs file. A missing one is empty.
pub fn attribute(directory: &Path, name: &str) -> String {
    let bytes = std::fs::read(directory.join(name)).unwrap_or_default();
    String::from_utf8_lossy(&bytes).trim().to_owned()
}

/// The name of the driver that is bound to a device.
pub fn driver(directory: &Path) -> Option<String> {
    let link = directory.join("driver").read_link().ok()?;
    Some(file_name(&link))
}

pub fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().display().to_string()
}

/// Whether a device belongs to another machine, and is attached through USB/IP.
pub fn is_imported(directory: &Path) -> bool {
    directory.iter().any(|part| part.to_string_lossy().starts_with("vhci_hcd"))
}

/// Identifies one connection of a device. A replug gives it a new directory and a new address.
pub fn token(directory: &Path) -> Option<String> {
    let (inode, address) = (directory.metadata().ok()?.ino(), attribute(directory, "devnum"));
    Some(format!("{inode}:{address} {}", directory.display()))
}

/// The directory of a token's device, if that is still connected.
pub fn connected(token: &str) -> Option<&Path> {
    let directory = Path::new(token.split_once(' ')?.1);
    (self::token(directory)? == token).then_some(directory)
}

/// Adds the device files in and below a directory, in the order of their interfaces.
fn collect_files(directory: &Path, depth: usize, files: &mut Vec<File>) {
    let file = || {
        let (major, minor) = attribute(directory, "dev")
            .split_once(':')
            .and_then(|(major, minor)| major.parse().ok().zip(minor.parse().ok()))?;
        let event = attribute(directory, "uevent");
        let name = event.lines().find_map(|line| line.strip_prefix("DEVNAME="))?;
        Some(File {
            path: format!("/dev/{name}"),
            number: rustix::fs::makedev(major, minor),
            is_disk: event.contains("DEVTYPE=disk") || event.contains("DEVTYPE=partition"),
        })
    };
    files.extend(file());
    let entries = directory.read_dir().into_iter().flatten().flatten();
    let children = entries.filter(|entry| depth > 0 && entry.file_type().is_ok_and(|kind| kind.is_dir()));
    // Shorter paths come first, so that ttyUSB9 precedes ttyUSB10.
    let children = children.map(|entry| (entry.file_name().len(), entry.path()));
    for (_, child) in BTreeSet::from_iter(children) {
        collect_files(&child, depth - 1, files);
    }
}

impl Found {
    /// A device with the files in and below `files_in`, and no id yet.
    fn new(directory: &Path, files_in: &Path) -> Self {
        let mut all = Vec::new();
        collect_files(files_in, MAX_DEPTH, &mut all);
        let (disks, files): (Vec<_>, Vec<_>) = all.into_iter().partition(|file| file.is_disk);
        let device = Device {
            port: file_name(directory),
            files: files.iter().map(|file| file.path.clone()).collect(),
            ..Device::default()
        };
        Self {
            device,
            directory: directory.to_owned(),
            disks: disks.into_iter().map(|disk| disk.path).collect(),
            numbers: files.into_iter().map(|file| (file.path, file.number)).collect(),
        }
    }

    /// The USB device in this directory, which must be canonical.
    pub fn usb(directory: &Path, node: &str) -> Self {
        let (mut found, read) = (Self::new(directory, directory), |name| attribute(directory, name));
        let device = &mut found.device;
        let prefix = format!("usb-{}-{}", read("idVendor"), read("idProduct"));
        // Bus numbers follow the order in which controllers appear, so the port starts at its controller.
        let mut ancestors = directory.ancestors();
        ancestors.find(|hub| file_name(hub).starts_with("usb") && hub.join("busnum").exists());
        let controller = ancestors.next().map(file_name).unwrap_or_default();
        let is_super_speed = read("speed").parse::<u32>().is_ok_and(|speed| speed > 480);
        let port = format!("{controller} {} {is_super_speed}", read("devpath"));
        device.location = id::by_location(&prefix, node, &port);
        device.id = id::by_serial(&prefix, &read("serial")).unwrap_or_else(|| device.location.clone());
        device.description = id::description(&format!("{} {}", read("manufacturer"), read("product")));
        let has = |prefix: &str| device.files.iter().any(|file| file.starts_with(prefix));
        device.kind = match (has("/dev/tty"), has("/dev/snd/") && !has("/dev/video")) {
            (true, _) => DeviceKind::Serial,
            (false, true) => DeviceKind::Audio,
            (false, false) => DeviceKind::Usb,
        };
        found
    }

    /// The serial ports of a USB device that has several. Different services can lease them.
    fn ports(&self) -> Vec<Self> {
        let files = Vec::from_iter(self.device.files.iter().filter(|file| file.starts_with("/dev/tty")));
        let port = |(index, file): (usize, &&String)| {
            let (mut port, suffix) = (self.clone(), format!("{PORT_SUFFIX}{index}"));
            port.device.id += &suffix;
            port.device.location += &suffix;
            port.device.files = vec![(*file).clone()];
            port
        };
        files.iter().enumerate().filter(|_| files.len() > 1).map(port).collect()
    }
}

/// The `sys` and `dev` of a node.
#[derive(Clone)]
pub struct Machine {
    pub root: PathBuf,
    pub node: String,
}

impl Machine {
    /// The actual place of an absolute path.
    pub fn path(&self, path: &str) -> PathBuf {
        self.root.join(path.trim_start_matches('/'))
    }

    /// The entries of a directory of links, resolved.
    fn links(&self, path: &str) -> impl Iterator<Item = PathBuf> + use<> {
        let directory = self.path(path);
        let names = BTreeSet::from_iter(list(&directory)).into_iter();
        names.filter_map(move |name| directory.join(name).canonicalize().ok())
    }

    /// All devices, including imported ones. Serial ports follow their USB device.
    pub fn scan(&self) -> Vec<Found> {
        let mut all = Vec::new();
        for directory in self.links("/sys/bus/usb/devices") {
            if !["", HUB_CLASS].contains(&attribute(&directory, "bDeviceClass").as_str()) {
                let found = Found::usb(&directory, &self.node);
                let ports = found.ports();
                all.extend([found].into_iter().chain(ports));
            }
        }
        let classes = [("tty", DeviceKind::Serial), ("drm", DeviceKind::Gpu), ("sound", DeviceKind::Audio)];
        for (class, kind) in classes {
            for entry in self.links(&format!("/sys/class/{class}")) {
                if !all.iter().any(|found| entry.starts_with(&found.directory)) {
                    all.extend(self.built_in(&entry, kind));
                }
            }
        }
        all
    }

    /// The serial port, graphics card or sound card of an entry in `/sys/class`.
    fn built_in(&self, entry: &Path, kind: DeviceKind) -> Option<Found> {
        let (name, parent) = (file_name(entry), entry.join("device").canonicalize().ok()?);
        let (mut found, prefix) = if kind == DeviceKind::Serial {
            // The kernel creates ports that have no hardware. Their type is 0.
            attribute(entry, "type").parse::<u32>().ok().filter(|uart| *uart > 0)?;
            (Found::new(entry, entry), format!("serial-{name}"))
        } else {
            name.strip_prefix("card")?.parse::<u32>().ok()?;
            let pci = ["vendor", "device"]
                .map(|name| u16::from_str_radix(attribute(&parent, name).trim_start_matches("0x"), 16));
            let model = match pci {
                [Ok(vendor), Ok(product)] => format!("{vendor:04x}-{product:04x}"),
                _ => "platform".to_owned(),
            };
            // A GPU's render node is beside its card, and a sound card's files are inside it.
            let files_in = if kind == DeviceKind::Gpu { entry.parent()? } else { entry };
            (Found::new(&parent, files_in), format!("{kind}-{model}"))
        };
        let device = &mut found.device;
        device.location = id::by_location(&prefix, &self.node, &device.port);
        (device.id, device.kind) = (device.location.clone(), kind);
        let driver = driver(&parent).unwrap_or_default();
        device.description = id::description(&format!("{driver} {}", attribute(entry, "id")));
        Some(found)
    }

    /// The exclusive device that a path leads to, by any link or copy of its file, and the role of that file.
    pub fn resolve<'a>(&self, path: &str, all: &'a [Found]) -> Option<(&'a Found, String)> {
        let metadata = self.path(path).metadata().ok();
        let number = metadata.filter(|file| file.file_type().is_char_device())?.rdev();
        all.iter().rev().find_map(|found| {
            let (role, file) =
                found.device.roles().find(|(_, file)| found.numbers.get(*file) == Some(&number))?;
            let is_shared = SHARED_DIRECTORIES.iter().any(|shared| file.starts_with(shared));
            (!is_shared).then_some((found, role))
        })
    }
}
