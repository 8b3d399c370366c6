//! Lists and deletes the kernel's connection tracking entries over netlink. The constants are those of
//! `linux/netfilter/nfnetlink_conntrack.h`.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use stead_engine::netlink::{ACKNOWLEDGE, NESTED, Netlink, attribute, encode};
use stead_workload::Protocol;

const GET: u16 = 0x101;
const DELETE: u16 = 0x102;
const DUMP: u16 = 0x300;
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
pub struct Conntrack(Netlink);

impl Conntrack {
    pub fn open() -> io::Result<Self> {
        Netlink::open(rustix::net::netlink::NETFILTER).map(Self)
    }

    /// The IPv4 flows that pass `filter`.
    pub fn list(&self, mut filter: impl FnMut(&Flow) -> bool) -> io::Result<Vec<Flow>> {
        let mut flows = Vec::new();
        self.0.request(GET, DUMP, &IPV4_HEADER, |message| {
            flows.extend(parse_flow(message).filter(&mut filter))
        })?;
        Ok(flows)
    }

    pub fn delete(&self, flow: &Flow) -> io::Result<()> {
        let payload = [IPV4_HEADER.to_vec(), encode(ORIGINAL | NESTED, &flow.key)].concat();
        match self.0.request(DELETE, ACKNOWLEDGE, &payload, |_| ()) {
            // It has just expired.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }
}
