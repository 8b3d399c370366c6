//! Parses listen addresses from the command line.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};

/// Parses `HOST:PORT`, `HOST` or `:PORT`, which means all IPv4 addresses. A name resolves to IPv4 if it can.
pub fn parse_address(text: &str, default_port: u16) -> Result<SocketAddr, String> {
    if let Ok(address) = text.parse() {
        return Ok(address);
    }
    let (host, port) = split(text, default_port)?;
    if host.is_empty() {
        return Ok((Ipv4Addr::UNSPECIFIED, port).into());
    }
    let addresses =
        (host, port).to_socket_addrs().map_err(|error| format!("cannot resolve {host}: {error}"))?;
    addresses.min_by_key(SocketAddr::is_ipv6).ok_or_else(|| format!("{host} has no address"))
}

fn split(text: &str, default_port: u16) -> Result<(&str, u16), String> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    if bare.parse::<IpAddr>().is_ok() {
        return Ok((bare, default_port));
    }
    let usage = "expected HOST:PORT, HOST or :PORT, such as localhost:9000, 10.0.0.1 or :9000";
    let (host, port) = match text.split_once(':') {
        Some((host, port)) => (host, port.parse().map_err(|_| usage)?),
        None => (text, default_port),
    };
    // The system resolver would read "9000" or "10.1" as an abbreviated IPv4 address.
    let is_name = host.contains(|c: char| c.is_ascii_alphabetic())
        && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    match is_name || text.starts_with(':') {
        true => Ok((host, port)),
        false => Err(usage.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_or_the_port_may_be_omitted() {
        for (text, expected) in [
            ("localhost:9000", "127.0.0.1:9000"),
            ("localhost", "127.0.0.1:7300"),
            (":9000", "0.0.0.0:9000"),
            ("10.0.0.1", "10.0.0.1:7300"),
            ("::1", "[::1]:7300"),
            ("[::]", "[::]:7300"),
            ("[::1]:1", "[::1]:1"),
        ] {
            assert_eq!(parse_address(text, 7300).unwrap().to_string(), expected);
        }
        for text in ["", ":", "9000", "10.1:80", ":65536", "http://localhost", "localhost\u{a0}:1"] {
            assert!(split(text, 7300).is_err(), "{text}");
        }
    }
}
