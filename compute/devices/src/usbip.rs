//! Controls the kernel's USB/IP drivers through sysfs. All functions but [`load`] block.

use crate::sysfs::{Found, Machine, attribute, driver, file_name};
use serde::{Deserialize, Serialize};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use stead_engine::{context, list, programs};

const CONTROLLER: &str = "/sys/devices/platform/vhci_hcd.0";
const EXPORT_DRIVER: &str = "/sys/bus/usb/drivers/usbip-host";
const PROBE: &str = "/sys/bus/usb/drivers_probe";
/// Values of `enum usbip_device_status`.
const EXPORT_USED: &str = "2";
const PORT_FREE: &str = "004";
const PORT_USED: &str = "006";
/// The value of `enum usb_device_speed` for USB 3.
const SUPER_SPEED: u32 = 5;

/// A kernel module.
#[derive(Clone, Copy)]
pub struct Driver {
    name: &'static str,
    /// Exists while it is loaded.
    directory: &'static str,
}

pub const EXPORTER: Driver = Driver { name: "usbip-host", directory: EXPORT_DRIVER };
pub const IMPORTER: Driver = Driver { name: "vhci-hcd", directory: CONTROLLER };

/// The facts that the importer's kernel needs about an exported device.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Address {
    device: u32,
    speed: u32,
}

/// Why this node cannot use a driver. It completes "node NAME ...".
pub fn problem(machine: &Machine, Driver { name, directory }: Driver) -> Option<String> {
    if machine.path(directory).exists() {
        return programs::missing(&[]);
    }
    let release = rustix::system::uname().release().to_string_lossy().into_owned();
    let modules = list(&machine.path(&format!("/lib/modules/{release}/kernel/drivers/usb/usbip")));
    match modules.iter().any(|file| file.starts_with(&format!("{name}.ko"))) {
        true => programs::missing(&[("modprobe", "kmod")]),
        false => Some(format!("lacks the kernel module {name}")),
    }
}

/// Loads a driver if necessary. The error completes "node NAME ...".
pub async fn load(machine: &Machine, driver: Driver) -> Result<(), String> {
    problem(machine, driver).map_or(Ok(()), Err)?;
    if !machine.path(driver.directory).exists() {
        let loaded = programs::run("modprobe", &[&driver.name]).await;
        loaded.map_err(|error| format!("cannot load the kernel module {}: {error}", driver.name))?;
    }
    Ok(())
}

fn write(file: PathBuf, text: &str) -> io::Result<()> {
    std::fs::write(&file, text).map_err(context(file.display()))
}

/// Fails if the node has mounted one of the device's disks, or has it in an array or a volume group.
pub fn check_disks(machine: &Machine, found: &Found) -> io::Result<()> {
    use rustix::fs::{Mode, OFlags, open};
    let flags = OFlags::RDONLY | OFlags::EXCL | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let is_busy = |disk: &&String| {
        open(machine.path(disk), flags, Mode::empty()).err() == Some(rustix::io::Errno::BUSY)
    };
    match found.disks.iter().find(is_busy) {
        Some(disk) => Err(io::Error::other(format!("the node is using {disk}"))),
        None => Ok(()),
    }
}

/// Takes a device from its driver, and serves it on the returned socket.
pub fn export(machine: &Machine, found: &Found) -> io::Result<(UnixStream, Address)> {
    let (directory, port, exporter) = (&found.directory, &found.device.port, machine.path(EXPORT_DRIVER));
    check_disks(machine, found)?;
    write(exporter.join("match_busid"), &format!("add {port}"))?;
    if driver(directory).is_some() {
        write(directory.join("driver/unbind"), port)?;
    }
    write(exporter.join("bind"), port)?;
    let number = |name| attribute(directory, name).parse::<u32>().map_err(io::Error::other);
    let address = Address {
        device: (number("busnum")? << 16) | number("devnum")?,
        speed: match attribute(directory, "speed").as_str() {
            "1.5" => 1,
            "12" => 2,
            "480" => 3,
            _ => SUPER_SPEED,
        },
    };
    let (own, kernel) = UnixStream::pair()?;
    write(directory.join("usbip_sockfd"), &kernel.as_raw_fd().to_string())?;
    Ok((own, address))
}

/// Whether the kernel still serves a device. It resets the device after the socket closes.
pub fn is_serving(directory: &Path) -> bool {
    attribute(directory, "usbip_status") == EXPORT_USED
}

/// Returns the device at a port to its own driver.
pub fn unexport(machine: &Machine, port: &str) -> io::Result<()> {
    let (directory, exporter) =
        (machine.path("/sys/bus/usb/devices").join(port), machine.path(EXPORT_DRIVER));
    // The kernel's `rebind` uses the last device that it exported at this port, so that must still exist.
    if driver(&directory).is_some_and(|name| name == EXPORTER.name) {
        write(exporter.join("unbind"), port)?;
        write(exporter.join("match_busid"), &format!("del {port}"))?;
        write(exporter.join("rebind"), port)?;
    }
    match directory.exists() && driver(&directory).is_none() {
        true => write(machine.path(PROBE), port),
        false => Ok(()),
    }
}

/// Binds the drivers that a killed program, such as QEMU, has left detached from a device's interfaces.
pub fn restore_drivers(machine: &Machine, directory: &Path) -> io::Result<()> {
    let prefix = format!("{}:", file_name(directory));
    let interfaces = stead_engine::try_list(directory)?.into_iter().filter(|name| name.starts_with(&prefix));
    interfaces
        .filter(|name| driver(&directory.join(name)).is_none())
        .try_for_each(|name| write(machine.path(PROBE), &name))
}

/// The hub, number, state and device of each virtual port.
fn ports(machine: &Machine) -> Vec<[String; 4]> {
    let port = |line: &str| match Vec::from_iter(line.split_whitespace())[..] {
        [hub, number, state, _, _, _, device] => Some([hub, number, state, device].map(str::to_owned)),
        _ => None,
    };
    let status = attribute(&machine.path(CONTROLLER), "status");
    status.lines().filter_map(port).collect()
}

/// Plugs an exported device into a virtual port, and returns that. Closing the socket unplugs it.
pub fn import(machine: &Machine, Address { device, speed }: Address) -> io::Result<(UnixStream, String)> {
    let wanted = if speed == SUPER_SPEED { "ss" } else { "hs" };
    let mut ports = ports(machine).into_iter();
    let free = ports.find(|[hub, _, state, _]| hub == wanted && state == PORT_FREE);
    let [_, port, ..] = free.ok_or_else(|| io::Error::other("all virtual USB ports are in use"))?;
    let (own, kernel) = UnixStream::pair()?;
    let request = format!("{port} {} {device} {speed}", kernel.as_raw_fd());
    write(machine.path(CONTROLLER).join("attach"), &request)?;
    Ok((own, port))
}

/// The directory of the device at a virtual port, once the kernel has configured it.
pub fn imported(machine: &Machine, port: &str) -> Option<PathBuf> {
    let mut ports = ports(machine).into_iter();
    let [.., name] = ports.find(|[_, number, state, _]| number == port && state == PORT_USED)?;
    let directory = machine.path("/sys/bus/usb/devices").join(name).canonicalize().ok()?;
    (!attribute(&directory, "bConfigurationValue").is_empty()).then_some(directory)
}
