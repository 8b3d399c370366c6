//! Trusted reverse proxies: recovers the client's address, scheme and host before any gateway sees a request.
//!
//! Only the `X-Forwarded-*` headers count. A proxy that sets one family of headers passes the others (`Forwarded`,
//! `X-Real-IP`) through from the client, so reading several would let clients choose their address.

use super::Peer;
use crate::cidr::Network;
use http::header::{AUTHORIZATION, HOST};
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Once};

/// Marks a request that the client sent over TLS. The listener removes it from all incoming requests.
pub const SECURE_TRANSPORT: HeaderName = HeaderName::from_static("x-stead-secure-transport");

/// Headers that some clients sign and proxies remove, with the values that those clients send.
const REMOVED_BY_PROXIES: [(&str, &str); 4] = [
    ("accept-encoding", "identity"),
    ("connection", "keep-alive"),
    ("expect", "100-continue"),
    ("transfer-encoding", "chunked"),
];

/// Whether the client used TLS. The headers must come from [`serve`](super::serve).
pub fn is_secure(headers: &HeaderMap) -> bool {
    headers.contains_key(SECURE_TRANSPORT)
}

/// The client's URL scheme: `http` or `https`.
pub fn scheme(headers: &HeaderMap) -> &'static str {
    if is_secure(headers) { "https" } else { "http" }
}

/// The networks whose forwarding headers are believed. Empty by default; cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct TrustedProxies(Arc<[Network]>);

impl TrustedProxies {
    /// Parses addresses and CIDR networks. The error names the first invalid entry.
    pub fn parse(entries: &[String]) -> Result<Self, String> {
        Network::parse_list(entries).map(|networks| Self(networks.into()))
    }

    /// Whether an address belongs to a trusted proxy.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(address))
    }

    /// Returns the client behind `peer` and restores the headers that it sent.
    ///
    /// # Errors
    /// A trusted proxy sent an invalid header. Using the proxy's own address instead could grant access.
    pub fn resolve(&self, peer: Peer, headers: &mut HeaderMap) -> Result<Peer, &'static str> {
        headers.remove(SECURE_TRANSPORT);
        let trusted = peer.remote.filter(|remote| self.contains(remote.ip()));
        if trusted.is_some() != headers.contains_key("x-forwarded-for") {
            warn_once(peer, trusted.is_some());
        }
        let Some(mut client) = trusted else {
            return Ok(peer);
        };
        // Each proxy appends its own peer. Entries left of the first untrusted one come from the client.
        for hop in right_to_left(headers, "x-forwarded-for") {
            client = address(hop).ok_or("X-Forwarded-For must be a list of IP addresses")?;
            if !self.contains(client.ip()) {
                break;
            }
        }
        let scheme = right_to_left(headers, "x-forwarded-proto").next();
        if scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"https")) {
            headers.insert(SECURE_TRANSPORT, HeaderValue::from_static("true"));
        }
        restore_host(headers).ok_or("X-Forwarded-Host must be a host name with an optional port")?;
        restore_signed(headers);
        Ok(Peer { remote: Some(client) })
    }

    /// Marks a request from a TLS connection as secure, unless a trusted proxy reports the client's own scheme.
    pub(super) fn mark_secure(&self, peer: Peer, headers: &mut HeaderMap) {
        let trusted = peer.remote.is_some_and(|remote| self.contains(remote.ip()));
        if !(trusted && headers.contains_key("x-forwarded-proto")) {
            headers.insert(SECURE_TRANSPORT, HeaderValue::from_static("true"));
        }
    }
}

/// Reports the first request that suggests a misconfigured proxy.
fn warn_once(peer: Peer, trusted: bool) {
    static WARNED: [Once; 2] = [Once::new(), Once::new()];
    let problem = match trusted {
        true => "a request from an address in proxy.trusted has no X-Forwarded-For header",
        false => "ignoring X-Forwarded-For from an address that is not in proxy.trusted",
    };
    WARNED[usize::from(trusted)].call_once(|| {
        tracing::warn!(peer = ?peer.remote, "{problem}; if this is a proxy, policies see its address instead of the client's");
    });
}

/// The elements of a comma-separated header, over all of its lines.
fn right_to_left<'a>(headers: &'a HeaderMap, name: &'static str) -> impl Iterator<Item = &'a [u8]> {
    let lines = headers.get_all(name).into_iter().rev();
    lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b',')).map(<[u8]>::trim_ascii)
}

/// An address with or without a port. An unknown port is 0.
fn address(text: &[u8]) -> Option<SocketAddr> {
    let text = str::from_utf8(text).ok()?;
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    bare.parse().map(|ip| SocketAddr::new(ip, 0)).or_else(|_| text.parse()).ok()
}

fn restore_host(headers: &mut HeaderMap) -> Option<()> {
    let Some(text) = right_to_left(headers, "x-forwarded-host").next() else {
        return Some(());
    };
    let forwarded = Authority::try_from(text).ok().filter(|_| !text.contains(&b'@'))?;
    let current = headers.get(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    // nginx's `$host` drops the port, which is part of the signature.
    if !current.is_some_and(|host| host.host().eq_ignore_ascii_case(forwarded.as_str())) {
        headers.insert(HOST, forwarded.as_str().parse().ok()?);
    }
    Some(())
}

/// Puts back signed headers that the proxy removed. If the client sent another value, the signature check fails.
fn restore_signed(headers: &mut HeaderMap) {
    let authorization = headers.get(AUTHORIZATION).cloned();
    let signed = authorization
        .as_ref()
        .and_then(|value| value.to_str().ok()?.split_once("SignedHeaders=")?.1.split(',').next());
    for (name, value) in REMOVED_BY_PROXIES {
        if signed.is_some_and(|names| names.split(';').any(|signed| signed == name)) {
            headers.entry(name).or_insert(HeaderValue::from_static(value));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn resolve(from: &str, lines: &[(&'static str, &str)]) -> Option<(String, HeaderMap)> {
        let trusted = TrustedProxies::parse(&["10.0.0.0/24".into()]).unwrap();
        let mut headers = HeaderMap::new();
        for (name, value) in lines {
            headers.append(*name, value.parse().unwrap());
        }
        let peer = Peer { remote: address(from.as_bytes()) };
        let client = trusted.resolve(peer, &mut headers).ok()?;
        Some((client.remote.unwrap().ip().to_string(), headers))
    }

    #[test]
    fn the_client_is_the_last_untrusted_hop() {
        for (chain, client) in [
            ("192.0.2.1, 192.0.2.2, 10.0.0.7", Some("192.0.2.2")),
            ("10.0.0.8, 10.0.0.7", Some("10.0.0.8")),
            ("192.0.2.1:443", Some("192.0.2.1")),
            ("[2001:db8::1]", Some("2001:db8::1")),
            ("192.0.2.1, unknown", None),
            ("", None),
        ] {
            let found = resolve("::ffff:10.0.0.1", &[("x-forwarded-for", chain)]);
            assert_eq!(found.map(|(ip, _)| ip).as_deref(), client, "{chain}");
        }
    }

    #[test]
    fn the_forwarded_host_replaces_host_but_never_drops_its_port() {
        for (forwarded, host) in [("b.test", "b.test"), ("a.test:2", "a.test:2"), ("a.test", "a.test:1")] {
            let lines = [("host", "a.test:1"), ("x-forwarded-host", forwarded)];
            assert_eq!(resolve("10.0.0.1", &lines).unwrap().1[HOST], host);
            assert_eq!(resolve("10.0.1.1", &lines).unwrap().1[HOST], "a.test:1");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn client_input_never_changes_the_result(input in "([ -~é]{0,9}|10\\.0\\.0\\.2|https|,){0,4}") {
            let appended = format!("{input}, 192.0.2.1");
            let lines = [
                ("x-forwarded-for", input.as_str()),
                ("x-forwarded-for", &appended),
                ("x-forwarded-proto", &input),
                ("x-forwarded-proto", "http"),
                ("x-stead-secure-transport", "true"),
            ];
            for (from, client) in [("10.0.0.1", "192.0.2.1"), ("192.0.2.9", "192.0.2.9")] {
                let (ip, headers) = resolve(from, &lines).unwrap();
                prop_assert_eq!((ip.as_str(), is_secure(&headers)), (client, false));
            }
        }
    }
}
