//! Ports 443 and 80, which the console shares with the apps.

use crate::Registry;
use crate::api::Response;
use crate::settings::{Effective, Section};
use stead_net::listen::{self, Peer};

/// The port for HTTPS.
pub const HTTPS_PORT: u16 = 443;
/// The port for plain HTTP.
pub const HTTP_PORT: u16 = 80;

crate::settings! {
    /// The switch for both ports.
    pub struct StandardPorts in "web" {
        /// Also serves the console, links and apps on ports 443 and 80 ([setup.md](setup.md#ports-443-and-80)). The service turns it on for a new cluster.
        live standard_ports: bool = false;
    }
}

/// The ingress, as a service.
#[async_trait::async_trait]
pub trait AppProxy: Send + Sync {
    /// Whether an app has this host name.
    fn has_host(&self, name: &str) -> bool;

    /// Handles a request that arrived on another listener, under the ingress's own allow list.
    async fn forward(&self, peer: Peer, request: http::Request<listen::Body>) -> Response;
}

/// The standard port at which `web` or `ingress` is served, if any.
///
/// It follows the setting and not the socket, because the OIDC issuer must not change while a port is in use.
pub fn port_of(registry: &Registry, module: &str) -> Option<u16> {
    let settings = StandardPorts::read(&registry.service::<Effective>()?.values.get()).ok()?;
    // A listener on loopback is private, or behind a proxy that needs these ports.
    let is_public = |module| {
        let address = registry.listener_address(module);
        address.is_some_and(|address| !address.ip().is_loopback())
    };
    let is_shared = ["web", "ingress"].contains(&module) && is_public("web") && is_public(module);
    if !settings.standard_ports || !is_shared {
        return None;
    }
    let has_tls = registry.endpoints().get(module)?.starts_with("https:");
    Some(if has_tls { HTTPS_PORT } else { HTTP_PORT })
}

/// Removes the port from a URL that has no path.
pub fn without_port(url: &str) -> &str {
    match url.rsplit_once(':') {
        Some((origin, port)) if port.parse::<u16>().is_ok() => origin,
        _ => url,
    }
}

#[cfg(test)]
mod tests {
    use super::without_port;

    #[test]
    fn only_a_port_is_removed() {
        for origin in ["https://stead.local", "http://10.0.0.1", "https://[fd00::1]"] {
            assert_eq!(without_port(origin), origin);
            assert_eq!(without_port(&format!("{origin}:7302")), origin);
        }
    }
}
