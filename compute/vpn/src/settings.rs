//! The module's settings, and those of other modules that it reads.

use ipnet::Ipv4Net;
use std::net::{Ipv4Addr, SocketAddr};

const MAX_ROUTES: usize = 32;

stead_module::settings! {
    /// Remote access.
    pub struct Settings in "vpn" {
        /// The public address that devices connect to ([networking.md](networking.md#remote-access)).
        live endpoint: Option<String> = None, format("`HOST:PORT`");
        /// The UDP port that each node listens on.
        live port: u16 = 51_820, range(1, 65_535);
        /// The addresses of devices. After a change, existing devices must be added again.
        live network: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 214, 0, 0), 22), format("private IPv4 network, /16 to /28");
        /// Networks that devices may reach besides the nodes and the floating address
        /// ([networking.md](networking.md#reachable-networks)).
        live routes: Vec<Ipv4Net> = Vec::new(), format("list of up to 32 IPv4 networks");
    }
    check Self::validate;
}

stead_module::settings! {
    /// The `floating-ip` module declares this setting.
    pub struct Floating in "floating-ip" {
        /// The address that moves between nodes.
        live address: Option<Ipv4Addr> = None;
    }
}

stead_module::settings! {
    /// The `compute` module declares this setting.
    pub struct Overlay in "compute" {
        /// The /16 of the overlay network.
        shared network: Ipv4Addr = Ipv4Addr::new(10, 213, 0, 0);
    }
}

impl Settings {
    fn validate(&self) -> Result<(), String> {
        let network = self.network;
        if !self.endpoint.as_deref().is_none_or(is_endpoint) {
            return Err("vpn.endpoint must be HOST:PORT, such as home.example.org:51820".into());
        }
        if network != network.trunc()
            || !(16..=28).contains(&network.prefix_len())
            || !is_private(network.addr())
        {
            return Err("vpn.network must be a private network from /16 to /28, such as 10.214.0.0/22".into());
        }
        if let Some(route) = self.routes.iter().find(|route| **route != route.trunc()) {
            return Err(format!("vpn.routes has {route}, which is not a network; use {}", route.trunc()));
        }
        match self.routes.len() <= MAX_ROUTES {
            true => Ok(()),
            false => Err(format!("vpn.routes can have at most {MAX_ROUTES} networks")),
        }
    }
}

/// Whether an address is in the private or the carrier-grade NAT ranges.
pub fn is_private(address: Ipv4Addr) -> bool {
    address.is_private() || matches!(address.octets(), [100, 64..=127, ..])
}

/// The text becomes part of a file that `wg-quick` runs as root, so only these characters may pass.
fn is_endpoint(text: &str) -> bool {
    if let Ok(address) = text.parse::<SocketAddr>() {
        return address.port() != 0 && !address.ip().is_unspecified();
    }
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    text.split_once(':').is_some_and(|(host, port)| {
        host.len() <= 253
            && host.split('.').all(is_label)
            && host.bytes().any(|byte| byte.is_ascii_alphabetic())
            && port.parse::<u16>().is_ok_and(|number| number != 0 && number.to_string() == port)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_host_and_a_port() {
        for text in ["home.example.org:51820", "203.0.113.1:1", "[2001:db8::1]:443"] {
            assert!(is_endpoint(text), "{text}");
        }
        for text in
            ["", "home", "home:0", "home:+1", ":1", "a..b:1", "1.2.3:1", "0.0.0.0:1", "a:1\nb", "a b:1"]
        {
            assert!(!is_endpoint(text), "{text}");
        }
    }
}
