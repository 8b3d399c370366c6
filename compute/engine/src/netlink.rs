//! Requests to the kernel over netlink.

use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{
    AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType, recv, send, socket_with,
};
use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

const ERROR: u16 = 2;
const DONE: u16 = 3;
const REQUEST: u16 = 1;
const HEADER_BYTES: usize = 16;
/// The request flag that asks for a result.
pub const ACKNOWLEDGE: u16 = 4;
/// Marks an attribute that contains attributes.
pub const NESTED: u16 = 0x8000;

/// Encodes an attribute, with its padding.
pub fn encode(kind: u16, content: &[u8]) -> Vec<u8> {
    let length = (4 + content.len()) as u16;
    let mut bytes = [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), content].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// The content of a nested attribute.
pub fn attribute<'a>(mut bytes: &'a [u8], path: &[u16]) -> Option<&'a [u8]> {
    let Some((wanted, rest)) = path.split_first() else {
        return Some(bytes);
    };
    loop {
        let &[a, b, c, d] = bytes.first_chunk()?;
        let length = usize::from(u16::from_ne_bytes([a, b]));
        let content = bytes.get(4..length)?;
        if u16::from_ne_bytes([c, d]) & 0x3fff == *wanted {
            return attribute(content, rest);
        }
        bytes = bytes.get(length.next_multiple_of(4)..)?;
    }
}

/// A blocking connection to the kernel.
pub struct Netlink(OwnedFd);

impl Netlink {
    /// Opens a socket for one netlink protocol.
    pub fn open(protocol: Protocol) -> io::Result<Self> {
        let socket =
            socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, Some(protocol))?;
        set_socket_timeout(&socket, Timeout::Recv, Some(Duration::from_secs(10)))?;
        Ok(Self(socket))
    }

    /// Sends a request, and passes each message of the response to `receive`.
    pub fn request(
        &self,
        kind: u16,
        flags: u16,
        payload: &[u8],
        mut receive: impl FnMut(&[u8]),
    ) -> io::Result<()> {
        let length = (HEADER_BYTES + payload.len()) as u32;
        let (kind, flags) = (kind.to_ne_bytes(), (flags | REQUEST).to_ne_bytes());
        let request = [&length.to_ne_bytes()[..], &kind, &flags, &[0; 8], payload].concat();
        send(&self.0, &request, SendFlags::empty())?;
        let mut buffer = vec![0; 32 << 10];
        loop {
            let (received, _) =
                rustix::io::retry_on_intr(|| recv(&self.0, &mut buffer[..], RecvFlags::empty()))?;
            let mut rest = &buffer[..received];
            while let Some(&[a, b, c, d, e, f]) = rest.first_chunk() {
                let length = u32::from_ne_bytes([a, b, c, d]) as usize;
                let message = rest.get(HEADER_BYTES..length).ok_or(io::ErrorKind::InvalidData)?;
                if matches!(u16::from_ne_bytes([e, f]), ERROR | DONE) {
                    return match message.first_chunk().map_or(0, |code| i32::from_ne_bytes(*code)) {
                        0 => Ok(()),
                        code => Err(io::Error::from_raw_os_error(-code)),
                    };
                }
                receive(message);
                rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
            }
        }
    }
}
