//! Attaches an export with the kernel's NBD driver, which then talks to the node directly. A device's backend
//! identifier is the lease's directory. The constants are those of `linux/nbd-netlink.h` and `linux/genetlink.h`.

use super::log;
use crate::netlink::{ACKNOWLEDGE, NESTED, Netlink, attribute, encode};
use crate::try_list;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream;
use std::path::Path;

const CONTROLLER: u16 = 16;
const GET_FAMILY: u8 = 3;
const FAMILY_ID: u16 = 1;
const FAMILY_NAME: u16 = 2;

const CONNECT: u8 = 1;
const DISCONNECT: u8 = 2;
const RECONFIGURE: u8 = 3;
const INDEX: u16 = 1;
const SIZE_BYTES: u16 = 2;
const BLOCK_SIZE_BYTES: u16 = 3;
const SERVER_FLAGS: u16 = 5;
const CLIENT_FLAGS: u16 = 6;
const SOCKETS: u16 = 7;
const DEAD_CONN_TIMEOUT: u16 = 8;
const BACKEND_IDENTIFIER: u16 = 10;
const SOCK_ITEM: u16 = 1;
const SOCK_FD: u16 = 1;
const DISCONNECT_ON_CLOSE: u64 = 2;
/// `HAS_FLAGS`, `SEND_TRIM` and `SEND_WRITE_ZEROES`. Replies are durable, so a flush would only add a round trip.
const FEATURES: u64 = 1 | (1 << 5) | (1 << 6);

/// Leaves `/dev/nbd0` and its neighbours to the administrator.
const INDEXES: std::ops::Range<u32> = 1000..4096;
const QUEUE_SETTINGS: [(&str, &str); 3] = [
    // The kernel resends a request of a lost connection after this many milliseconds. The netlink timeout would also
    // close a connection that is only slow.
    ("io_timeout", "5000"),
    // A scheduler can change the tag of a request that a signal has interrupted halfway.
    ("scheduler", "none"),
    ("max_sectors_kb", "1024"),
];

/// The indexes of the devices that belong to a lease.
pub fn devices(directory: &Path) -> io::Result<Vec<u32>> {
    let mut indexes = Vec::new();
    for name in try_list("/sys/block".as_ref())? {
        let Some(index) = name.strip_prefix("nbd").and_then(|index| index.parse().ok()) else {
            continue;
        };
        let path = Path::new("/sys/block").join(name).join("backend");
        match fs::read(&path) {
            Ok(backend) if backend.trim_ascii_end() == directory.as_os_str().as_bytes() => {
                indexes.push(index)
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound && path.exists() => return Err(error),
            _ => {}
        }
    }
    Ok(indexes)
}

fn sockets(stream: &UnixStream) -> Vec<u8> {
    let descriptor = encode(SOCK_FD, &stream.as_raw_fd().to_ne_bytes());
    encode(SOCKETS | NESTED, &encode(SOCK_ITEM | NESTED, &descriptor))
}

/// Controls the devices of one lease.
pub struct Driver<'a> {
    netlink: Netlink,
    family: u16,
    directory: &'a Path,
}

impl<'a> Driver<'a> {
    pub fn open(directory: &'a Path) -> io::Result<Self> {
        let netlink = Netlink::open(rustix::net::netlink::GENERIC)?;
        let request = [vec![GET_FAMILY, 1, 0, 0], encode(FAMILY_NAME, b"nbd\0")].concat();
        let mut family = None;
        netlink.request(CONTROLLER, ACKNOWLEDGE, &request, |message| {
            family =
                message.get(4..).and_then(|rest| attribute(rest, &[FAMILY_ID])?.first_chunk::<2>().copied());
        })?;
        let family = u16::from_ne_bytes(family.ok_or(io::ErrorKind::InvalidData)?);
        Ok(Self { netlink, family, directory })
    }

    fn request(&self, command: u8, index: u32, attributes: &[Vec<u8>]) -> io::Result<()> {
        let mut request = vec![command, 1, 0, 0];
        request.extend(encode(INDEX, &index.to_ne_bytes()));
        request.extend(encode(BACKEND_IDENTIFIER, self.directory.as_os_str().as_bytes()));
        request.extend(attributes.concat());
        self.netlink.request(self.family, ACKNOWLEDGE, &request, |_| ())
    }

    /// `DISCONNECT` ignores the identifier, so no other lease may take an index between its lookup and that request.
    fn lock(&self) -> io::Result<File> {
        let leases = File::open(self.directory.join(".."))?;
        rustix::fs::flock(&leases, rustix::fs::FlockOperation::LockExclusive)?;
        Ok(leases)
    }

    fn allocate(&self, stream: &UnixStream, size: u64) -> io::Result<u32> {
        let attributes = [
            encode(SIZE_BYTES, &size.to_ne_bytes()),
            encode(BLOCK_SIZE_BYTES, &512_u64.to_ne_bytes()),
            encode(SERVER_FLAGS, &FEATURES.to_ne_bytes()),
            encode(DEAD_CONN_TIMEOUT, &u64::from(u32::MAX).to_ne_bytes()),
            sockets(stream),
        ];
        let _lock = self.lock()?;
        for index in INDEXES.filter(|index| !Path::new(&format!("/sys/block/nbd{index}/pid")).exists()) {
            match self.request(CONNECT, index, &attributes) {
                Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {}
                result => return result.map(|()| index),
            }
        }
        Err(io::Error::other("all devices are in use"))
    }

    /// Returns a new device's index, and an open file that keeps the device connected while it is not mounted.
    pub fn connect(&self, stream: &UnixStream, size: u64) -> io::Result<(u32, File)> {
        let index = self.allocate(stream, size)?;
        match self.configure(index) {
            Ok(device) => Ok((index, device)),
            Err(error) => self.request(DISCONNECT, index, &[]).and(Err(error)),
        }
    }

    fn configure(&self, index: u32) -> io::Result<File> {
        if !devices(self.directory)?.contains(&index) {
            return Err(io::Error::other("Linux 5.14 or later is required"));
        }
        for (name, value) in QUEUE_SETTINGS {
            if let Err(error) = fs::write(format!("/sys/block/nbd{index}/queue/{name}"), value) {
                log(format_args!("cannot set {name}: {error}"));
            }
        }
        let device = File::open(format!("/dev/nbd{index}"))?;
        // If this flag were set earlier, udev's probe would disconnect the device.
        let flags = encode(CLIENT_FLAGS, &DISCONNECT_ON_CLOSE.to_ne_bytes());
        self.request(RECONFIGURE, index, &[flags])?;
        Ok(device)
    }

    /// Replaces the device's connection if the kernel has marked it dead. It reports success either way.
    pub fn offer(&self, index: u32, stream: &UnixStream) -> io::Result<()> {
        self.request(RECONFIGURE, index, &[sockets(stream)])
    }

    /// Fails all waiting and future I/O.
    pub fn disconnect(&self) -> io::Result<()> {
        let _lock = self.lock()?;
        for index in devices(self.directory)? {
            self.request(DISCONNECT, index, &[])?;
        }
        Ok(())
    }
}
