//! Identifies the user at the other end of a loopback TCP connection.

use std::net::{IpAddr, SocketAddr};

/// The state of an established connection in `/proc/net/tcp`. A closed one no longer shows its owner.
const ESTABLISHED: &str = "01";
/// The kernel does not list sockets atomically, so a pass can miss one while others close.
const PASSES: usize = 3;

/// The id of the user who owns the client's socket. `None` unless the client is on loopback. Blocking.
pub fn local_user(client: SocketAddr, server: SocketAddr) -> Option<u32> {
    if !client.ip().to_canonical().is_loopback() {
        return None;
    }

    let tables = std::iter::repeat_n([("tcp", false), ("tcp6", true)], PASSES);
    tables.flatten().find_map(|(file, is_ipv6)| {
        let client = column(client, is_ipv6)?;
        let server = column(server, is_ipv6)?;
        let table = std::fs::read_to_string(format!("/proc/net/{file}")).ok()?;

        table.lines().find_map(|line| match Vec::from_iter(line.split_whitespace())[..] {
            [_, from, to, ESTABLISHED, _, _, _, uid, ..] if from == client && to == server => {
                uid.parse().ok()
            }
            _ => None,
        })
    })
}

/// An address as a table prints it. An IPv6 socket has IPv4-mapped addresses.
fn column(address: SocketAddr, is_ipv6: bool) -> Option<String> {
    let octets = match (address.ip().to_canonical(), is_ipv6) {
        (IpAddr::V4(ip), false) => ip.octets().to_vec(),
        (IpAddr::V4(ip), true) => ip.to_ipv6_mapped().octets().to_vec(),
        (IpAddr::V6(ip), true) => ip.octets().to_vec(),
        (IpAddr::V6(_), false) => return None,
    };

    let (words, _) = octets.as_chunks::<4>();
    let words: Vec<_> = words.iter().map(|word| format!("{:08X}", u32::from_ne_bytes(*word))).collect();
    Some(format!("{}:{:04X}", words.concat(), address.port()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_open_connection_has_a_user() {
        let (client, accepted) = crate::listen::loopback().unwrap();
        let from = accepted.peer_addr().unwrap();
        let to = accepted.local_addr().unwrap();
        assert_eq!(local_user(from, to), Some(rustix::process::geteuid().as_raw()));

        // The kernel lists a closed socket as root's.
        drop(client);
        assert_eq!(local_user(from, to), None);
    }
}
