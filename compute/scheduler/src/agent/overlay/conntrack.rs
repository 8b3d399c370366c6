//! Lists and deletes the kernel's connection tracking entries over netlink. The constants are those of
//! `linux/netfilter/nfnetlink_conntrack.h`.

use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send, socket_with,
};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::OwnedFd;
use std::time::Duration;
use stead_workload::Protocol;

const GET: u16 = 0x101;
const DELETE: u16 = 0x102;
const ERROR: u16 = 2;
const DONE: u16 = 3;
const REQUEST: u16 = 1;
const ACKNOWLEDGE: u16 = 4;
const DUMP: u16 = 0x300;
const NESTED: u16 = 0x8000;
const HEADER_BYTES: usize = 16;
/// The address family IPv4, the version and a resource id.
const IPV4_HEADER: [u8; 4] = [2, 0, 0, 0];

const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const TCP_STATE: [u16; 3] = [4, 1, 1];
const ESTABLISHED: u8 = 3;
/// The paths within a tuple.
const PROTOCOL: [u16; 2] = [2, 1];
const SOURCE: [[u16; 2]; 2] = [[1, 1], [2, 2]];
const DESTINATION: [[u16; 2]; 2] = [[1, 2], [2, 3]];

/// A tracked TCP connection or UDP flow.
pub struct Flow {
    pub protocol: Protocol,
    pub client: SocketAddrV4,
    /// The address that the client sends to.
    pub destination: SocketAddrV4,
    /// The destination after translation.
    pub server: SocketAddrV4,
    pub is_established: bool,
    /// The encoded tuple that identifies it.
    key: Vec<u8>,
}

/// The content of a nested attribute.
fn attribute<'a>(mut bytes: &'a [u8], path: &[u16]) -> Option<&'a [u8]> {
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

fn endpoint(tuple: &[u8], [address, port]: [[u16; 2]; 2]) -> Option<SocketAddrV4> {
    Some(SocketAddrV4::new(
        Ipv4Addr::from(*attribute(tuple, &address)?.first_chunk::<4>()?),
        u16::from_be_bytes(*attribute(tuple, &port)?.first_chunk()?),
    ))
}

fn parse_flow(message: &[u8]) -> Option<Flow> {
    let attributes = message.get(IPV4_HEADER.len()..)?;
    let original = attribute(attributes, &[ORIGINAL])?;
    Some(Flow {
        protocol: match attribute(original, &PROTOCOL)? {
            [6] => Protocol::Tcp,
            [17] => Protocol::Udp,
            _ => return None,
        },
        client: endpoint(original, SOURCE)?,
        destination: endpoint(original, DESTINATION)?,
        server: endpoint(attribute(attributes, &[REPLY])?, SOURCE)?,
        is_established: attribute(attributes, &TCP_STATE) == Some(&[ESTABLISHED]),
        key: original.to_vec(),
    })
}

/// A blocking connection to the kernel.
pub struct Conntrack(OwnedFd);

impl Conntrack {
    pub fn open() -> io::Result<Self> {
        let protocol = Some(netlink::NETFILTER);
        let socket = socket_with(
            AddressFamily::NETLINK,
            SocketType::RAW,
            SocketFlags::CLOEXEC,
            protocol,
        )?;
        set_socket_timeout(&socket, Timeout::Recv, Some(Duration::from_secs(10)))?;
        Ok(Self(socket))
    }

    /// Sends a request, and passes each message of the response to `receive`.
    fn request(
        &self,
        kind: u16,
        flags: u16,
        attributes: &[u8],
        mut receive: impl FnMut(&[u8]),
    ) -> io::Result<()> {
        let length = (HEADER_BYTES + IPV4_HEADER.len() + attributes.len()) as u32;
        let (kind, flags) = (kind.to_ne_bytes(), (flags | REQUEST).to_ne_bytes());
        let request = [
            &length.to_ne_bytes()[..],
            &kind,
            &flags,
            &[0; 8],
            &IPV4_HEADER,
            attributes,
        ]
        .concat();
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

    /// The IPv4 flows that pass `filter`.
    pub fn list(&self, mut filter: impl FnMut(&Flow) -> bool) -> io::Result<Vec<Flow>> {
        let mut flows = Vec::new();
        self.request(GET, DUMP, &[], |message| {
            flows.extend(parse_flow(message).filter(&mut filter))
        })?;
        Ok(flows)
    }

    pub fn delete(&self, flow: &Flow) -> io::Result<()> {
        let length = (4 + flow.key.len()) as u16;
        let tuple = [
            &length.to_ne_bytes()[..],
            &(ORIGINAL | NESTED).to_ne_bytes(),
            &flow.key,
        ]
        .concat();
        match self.request(DELETE, ACKNOWLEDGE, &tuple, |_| ()) {
            // It has just expired.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }
}
