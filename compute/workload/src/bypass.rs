//! Finds the ways to reach a page without the sign-in that the ingress requires for it.

use crate::{Port, Protocol, Route, Service};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

type Services = BTreeMap<String, Service>;

/// A way around the sign-in of a route.
#[derive(Clone, Debug, PartialEq)]
pub struct Bypass {
    /// The service whose setting opens it.
    pub service: String,
    /// The host name and path of the route that has the sign-in.
    pub protected: String,
    /// The setting.
    pub opening: Opening,
}

/// A setting that serves the pages of a route without its sign-in.
#[derive(Clone, Debug, PartialEq)]
pub enum Opening {
    /// A published port.
    Port(u16),
    /// The service listens on its node.
    HostNetwork,
    /// Another route, with this host name and path.
    Route(String),
}

impl fmt::Display for Bypass {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let setting = match &self.opening {
            Opening::Port(port) => format!("the published port {port}"),
            Opening::HostNetwork => "network_mode: host".to_owned(),
            Opening::Route(location) => format!("the route {location}"),
        };
        write!(formatter, "service {}: {setting} bypasses the sign-in of {}", self.service, self.protected)
    }
}

impl Bypass {
    /// The change that closes it.
    pub fn remedy(&self) -> &'static str {
        match self.opening {
            Opening::Port(_) => "remove that entry from `ports`, or publish it only on 127.0.0.1",
            Opening::HostNetwork => "remove `network_mode: host`, and publish the other ports that it needs",
            Opening::Route(_) => {
                "give that route a `sign_in` too, or limit it to a `path` without `strip_path`"
            }
        }
    }
}

/// The routes to the services that have the same network namespace as `name`, and therefore the same ports.
fn routes_to<'a>(services: &'a Services, name: &'a str) -> impl Iterator<Item = &'a Route> {
    let namespace = services.get(name).and_then(Service::network_owner).unwrap_or(name);
    let sharing = services
        .iter()
        .filter(move |(other, service)| service.network_owner().unwrap_or(other.as_str()) == namespace);
    sharing.flat_map(|(_, service)| &service.routes)
}

/// The route with a sign-in whose server a port of the service `name` exposes.
fn exposed_by_port<'a>(services: &'a Services, name: &'a str, port: &Port) -> Option<&'a Route> {
    // Programs on a node reach every instance at its own address anyway.
    let is_local = port.address.is_some_and(|address| address.is_loopback());
    if is_local || port.protocol != Protocol::Tcp {
        return None;
    }

    routes_to(services, name).find(|route| route.sign_in.is_some() && route.port == port.target)
}

/// The route with a sign-in whose pages `open` also serves. Opening a single path below it is deliberate.
fn exposed_by_route<'a>(services: &'a Services, name: &'a str, open: &Route) -> Option<&'a Route> {
    if open.sign_in.is_some() {
        return None;
    }

    let all = services.values().flat_map(|service| &service.routes);
    let longer = Vec::from_iter(all.filter(|other| {
        other.location.host == open.location.host && other.location.path.len() > open.location.path.len()
    }));
    let serves = |path: &str| {
        open.location.strip
            || (open.location.matches(path) && !longer.iter().any(|other| other.location.matches(path)))
    };

    routes_to(services, name).find(|route| {
        // The server gets the requests of a route with `strip_path` at its root.
        let path = if route.location.strip { "" } else { route.location.path.as_str() };
        route.sign_in.is_some() && route.port == open.port && serves(path)
    })
}

/// Whether a published port of the service `name` serves pages that need a sign-in at the ingress.
pub fn bypasses_sign_in(services: &Services, name: &str, port: &Port) -> bool {
    exposed_by_port(services, name, port).is_some()
}

/// All ways around the sign-ins of a revision. `on_host` names the services with `network_mode: host`.
pub fn sign_in_bypasses(services: &Services, on_host: &BTreeSet<String>) -> Vec<Bypass> {
    let mut found = Vec::new();
    for (name, service) in services {
        let mut add = |opening: Opening, protected: Option<&Route>| {
            let protected = protected.map(|route| route.location.to_string());
            found.extend(protected.map(|protected| Bypass { service: name.clone(), protected, opening }));
        };

        if on_host.contains(name) {
            add(Opening::HostNetwork, service.routes.iter().find(|route| route.sign_in.is_some()));
        }
        for port in &service.ports {
            add(Opening::Port(port.published), exposed_by_port(services, name, port));
        }
        for route in &service.routes {
            add(Opening::Route(route.location.to_string()), exposed_by_route(services, name, route));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Location;
    use std::net::Ipv4Addr;

    /// A service with routes to port 80. Those that start with `!` have a sign-in.
    fn routed(locations: &[&str]) -> Service {
        let route = |text: &&str| Route {
            location: Location::parse(text.trim_start_matches('!')),
            port: 80,
            sign_in: text.starts_with('!').then(|| "client".to_owned()),
        };
        Service { routes: locations.iter().map(route).collect(), ..Service::default() }
    }

    fn openings(services: &Services) -> Vec<Opening> {
        sign_in_bypasses(services, &BTreeSet::new()).into_iter().map(|bypass| bypass.opening).collect()
    }

    #[test]
    fn only_a_remote_tcp_port_to_the_same_server_is_a_bypass() {
        let port = |published, target| Port { published, target, ..Port::default() };
        let mut web = routed(&["!a.test/admin"]);
        web.join_network_of("vpn");
        web.ports = vec![
            port(1, 80),
            port(2, 22),
            Port { protocol: Protocol::Udp, ..port(3, 80) },
            Port { address: Some(Ipv4Addr::LOCALHOST), ..port(4, 80) },
        ];
        let publishing = |published| Service { ports: vec![port(published, 80)], ..Service::default() };

        let services = [("other", publishing(5)), ("vpn", publishing(6)), ("web", web)];
        let services = Services::from(services.map(|(name, service)| (name.to_owned(), service)));
        assert_eq!(openings(&services), [Opening::Port(6), Opening::Port(1)]);
    }

    #[test]
    fn a_second_route_is_a_bypass_if_it_serves_the_protected_path() {
        let cases: [(&[&str], bool); 9] = [
            (&["!a.test", "b.test"], true),
            (&["!a.test/admin", "a.test", "b.test"], true),
            (&["!a.test", "b.test/open/"], true),
            (&["!a.test/app/", "b.test"], true),
            (&["!a.test", "!b.test"], false),
            (&["!a.test", "a.test/hooks"], false),
            (&["!a.test", "b.test/hooks"], false),
            (&["!a.test/admin", "a.test"], false),
            (&["!a.test/admin", "a.test", "!b.test/admin", "b.test"], false),
        ];
        for (locations, expected) in cases {
            let services = Services::from([("web".to_owned(), routed(locations))]);
            assert_eq!(!openings(&services).is_empty(), expected, "{locations:?}");
        }
    }
}
