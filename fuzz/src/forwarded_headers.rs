//! Arbitrary forwarding headers never panic, and never turn a TCP client into the socket's owner.

use http::{HeaderMap, HeaderValue};
use stead_net::listen::{Peer, TrustedProxies};

const NAMES: [&str; 5] =
    ["x-forwarded-for", "x-forwarded-proto", "x-forwarded-host", "host", "authorization"];

pub fn run(data: &[u8]) {
    let mut headers = HeaderMap::new();
    for (name, line) in NAMES.iter().cycle().zip(data.split(|byte| *byte == b'\n')).take(256) {
        if let Ok(value) = HeaderValue::from_bytes(line) {
            headers.append(*name, value);
        }
    }
    let trusted = TrustedProxies::parse(&["10.0.0.0/8".into()]).expect("a valid network");
    let remote = Some(([10, 0, 0, 1], 1).into());
    if let Ok(client) = trusted.resolve(Peer { remote }, &mut headers) {
        assert!(!client.is_local());
    }
}
