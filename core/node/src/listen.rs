//! Chooses and binds the addresses of listeners.

use crate::config::{Listening, Live};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use stead_module::{Failure, Manifest, Port, codes};
use stead_net::Listener;
use stead_net::tls::{Certificate, ServerTls};

/// The name of the listener for other members.
pub(crate) const MESH: &str = "mesh";
/// Default ports in this range keep their distance to the base address.
const OWN_PORTS: std::ops::Range<u16> = 7300..7400;
const MESH_PORT: u16 = 7305;

/// Addresses that override the settings.
#[derive(Clone, Debug, Default)]
pub(crate) struct Addresses {
    pub base: Option<SocketAddr>,
    pub by_name: BTreeMap<String, SocketAddr>,
}

impl Addresses {
    /// The override for the mesh.
    pub fn mesh(&self) -> Option<SocketAddr> {
        self.by_name.get(MESH).copied().or(self.derived(MESH_PORT))
    }

    fn derived(&self, default_port: u16) -> Option<SocketAddr> {
        let base = self.base?;
        let port = match base.port() {
            0 => 0,
            port if OWN_PORTS.contains(&default_port) => {
                port.checked_add(default_port - OWN_PORTS.start).unwrap_or(0)
            }
            _ => default_port,
        };
        Some(SocketAddr::new(base.ip(), port))
    }

    /// The address of a module's listener, and whether an option of this start overrides its settings.
    pub fn of(&self, module: &Manifest, port: Port, live: &Live) -> (SocketAddr, bool) {
        let setting = format!("{}.listen", module.name);
        // An optional module has no flag of its own, so its setting takes precedence over the base address.
        let derived = self.derived(port.number).filter(|_| module.always_on || !live.is_set(&setting));
        let overridden = self.by_name.get(module.name).copied().or(derived);
        let everywhere = live.initial().cluster.listen_address.filter(|_| !live.is_set(&setting));
        let address = overridden
            .or(everywhere.map(|ip| (ip, port.number).into()))
            .or_else(|| live.value(&setting))
            .unwrap_or((Ipv4Addr::LOCALHOST, port.number).into());

        (address, overridden.is_some())
    }

    /// Binds the module's listener, if it declares one.
    pub async fn bind(&self, module: &Manifest, live: &Live) -> Result<Option<Listener>, Failure> {
        let Some(port) = module.port else {
            return Ok(None);
        };
        let (address, is_overridden) = self.of(module, port, live);

        let proxies = live.initial().proxy.networks().map_err(|why| Failure::new(codes::SETTINGS, why))?;
        let listener = Listener::bind(address).await.map_err(|error| {
            Failure::new(codes::LISTEN, format!("cannot listen on {address} for {}: {error}", module.name))
        })?;
        live.listens(Listening {
            setting: format!("{}.listen", module.name),
            at: listener.address().unwrap_or(address),
            said: is_overridden,
        });
        Ok(Some(listener.behind(proxies)))
    }
}

/// A URL that works on this machine: loopback replaces an unspecified address.
pub(crate) fn url(scheme: &str, mut address: SocketAddr, tls: Option<&ServerTls>) -> String {
    match address {
        _ if !address.ip().is_unspecified() => {}
        SocketAddr::V4(_) => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        SocketAddr::V6(_) => address.set_ip(Ipv6Addr::LOCALHOST.into()),
    }
    let Some(tls) = tls else {
        return format!("{scheme}://{address}");
    };
    let scheme = match scheme {
        "http" => "https",
        "tcp" => "tls",
        "redis" => "rediss",
        // Its clients negotiate TLS.
        "postgres" => "postgres",

        other => &format!("{other}+tls"),
    };
    let url = match tls.certificate().as_ref().and_then(required_name) {
        Some(name) => format!("{scheme}://{name}:{}", address.port()),
        None => format!("{scheme}://{address}"),
    };
    // Browsers omit the default port from `Host`, which share links sign.
    url.strip_suffix(":443").filter(|_| scheme == "https").unwrap_or(&url).to_owned()
}

/// The host name that clients must use, if the certificate has no IP address.
fn required_name(certificate: &Certificate) -> Option<&String> {
    let names = certificate.names();
    let has_address = names.iter().any(|name| name.parse::<IpAddr>().is_ok());
    names.iter().find(|name| !has_address && !name.starts_with('*'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_follow_the_base_address() {
        for (base, default, expected) in
            [(9000, 7302, 9002), (9000, 5432, 5432), (0, 7302, 0), (0, 5432, 0), (65535, 7301, 0)]
        {
            let addresses =
                Addresses { base: Some((Ipv4Addr::UNSPECIFIED, base).into()), ..Addresses::default() };
            assert_eq!(addresses.derived(default), Some((Ipv4Addr::UNSPECIFIED, expected).into()));
        }
    }
}
