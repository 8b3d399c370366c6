//! The network mode, ingress rules and host names of a service.

mod membership;
mod ports;
#[cfg(test)]
mod tests;

pub use membership::DEFAULT_ADDRESS;
pub use ports::parse_ports;

use crate::document::{Item, Result};
use crate::project::Context;
use stead_workload::{Definition, Location, Route};

/// Services that are compared with each other. More than an app may run, because some may be in inactive profiles.
const MAX_COMPARED: usize = 200;
/// The longest chain of services that join each other's network.
const MAX_CHAIN: usize = 8;

#[derive(PartialEq)]
enum Mode {
    Bridge,
    Host,
    None,
    Service(String),
}

fn mode(service: &Item<'_>) -> Result<Mode> {
    let mode = service.get("network_mode").parse(|text| {
        match (text.to_ascii_lowercase().as_str(), text.split_once(':')) {
            ("" | "bridge" | "default", _) => Ok(Mode::Bridge),
            ("host", _) => Ok(Mode::Host),
            ("none", _) => Ok(Mode::None),
            (_, Some(("service", name))) => Ok(Mode::Service(name.to_owned())),
            (_, Some(("container", _))) => {
                Err("a container cannot be named; define both services in this app, and write service:NAME"
                    .into())
            }
            _ => Err("expected bridge, host, none or service:NAME".into()),
        }
    });
    Ok(mode?.unwrap_or(Mode::Bridge))
}

fn services<'a>(context: &Context<'a>) -> impl Iterator<Item = Item<'a>> + use<'a> {
    let all = context.root.get("services");
    let names = all.value.as_object().into_iter().flat_map(|all| all.keys());
    names.take(MAX_COMPARED).map(move |name| all.get(name))
}

/// The mode after following `service:` to the service that has the namespace.
fn effective_mode(context: &Context<'_>, service: &Item<'_>) -> Result<Mode> {
    let mut current = mode(service)?;
    for _ in 0..MAX_CHAIN {
        let Mode::Service(name) = &current else {
            return Ok(current);
        };
        if context.root.value["services"].get(name).is_none() {
            let problem = format!("the service {name:?} does not exist");
            return service.get("network_mode").error(problem);
        }
        match mode(&context.root.get("services").get(name))? {
            Mode::Bridge | Mode::None => return Ok(current),
            next => current = next,
        }
    }
    service.get("network_mode").error("the services join each other's network in a cycle")
}

/// Reads all network settings of a service.
pub fn configure(context: &Context<'_>, item: &Item<'_>, definition: &mut Definition) -> Result<()> {
    let (ports, ingress) = (item.get("ports"), item.section("x-stead")?.get("ingress"));
    names(item, definition)?;
    let (Definition { service, task }, mode) = (definition, effective_mode(context, item)?);
    (service.ports, service.routes) = (ports::parse(&ports)?, routes(&ingress)?);
    membership::configure(context, item, mode == Mode::Bridge, &mut task.options, &mut service.ports)?;
    // Every port is reachable within the app.
    item.get("expose");
    let ignores_ports = match mode {
        Mode::Bridge => task.options.internal.then_some("its networks are internal"),
        Mode::Host => {
            task.host_network = true;
            Some("with network_mode: host, the service listens on its node directly")
        }
        Mode::None if ingress.exists() => return ingress.error("network_mode: none cannot have an ingress"),
        Mode::None => {
            task.options.no_network = true;
            Some("it has network_mode: none")
        }
        Mode::Service(owner) => {
            service.join_network_of(&owner);
            if task.options.dns.is_empty() {
                task.options.dns = name_servers(&context.root.get("services").get(&owner))?;
            }
            None
        }
    };
    if let Some(reason) = ignores_ports.filter(|_| !service.ports.is_empty()) {
        ports.warn(&format!("ignored, because {reason}"));
        service.ports.clear();
    }
    // Two instances cannot listen on one port of a namespace, and a VPN usually allows one session.
    let is_own = |name: &str| item.path.strip_prefix("services.") == Some(name);
    service.stop_first |= service.network_owner().is_some()
        || services(context)
            .any(|other| matches!(self::mode(&other), Ok(Mode::Service(name)) if is_own(&name)));
    Ok(())
}

fn routes(list: &Item<'_>) -> Result<Vec<Route>> {
    let route = |item: Item<'_>| {
        let host = item.get("host").required()?;
        let path = item.get("path").text()?.unwrap_or_default();
        let location = Location::new(&host, &path, item.get("strip_path").flag()?);
        Ok(Route {
            location: location.or_else(|problem| item.error(problem))?,
            port: item.get("port").number()?.unwrap_or(80),
            sign_in: item.get("sign_in").text()?,
        })
    };
    list.items().into_iter().map(route).collect()
}

fn name_servers(service: &Item<'_>) -> Result<Vec<std::net::IpAddr>> {
    let list = service.get("dns");
    let addresses = list.texts()?.into_iter().filter(|text| !text.is_empty());
    addresses.map(|text| text.parse().or_else(|_| list.error("expected IP addresses"))).collect()
}

/// Reads the service's own names, and its settings for resolving others.
fn names(item: &Item<'_>, Definition { service, task }: &mut Definition) -> Result<()> {
    for key in ["container_name", "hostname"] {
        service.aliases.extend(item.get(key).texts()?);
    }
    for (_, network) in item.get("networks").entries().unwrap_or_default() {
        service.aliases.extend(network.get("aliases").texts()?);
    }
    task.options.dns = name_servers(item)?;
    task.options.dns_search = item.get("dns_search").texts()?;
    task.options.dns_search.retain(|domain| !["", "."].contains(&domain.as_str()));
    // Otherwise it would count as a misspelling of `dns`.
    if item.get("uts").exists() {
        item.get("uts").warn("not supported");
    }
    let mut link = |alias: &str, name: &str| {
        task.options.links.insert(alias.to_ascii_lowercase(), name.to_ascii_lowercase())
    };
    for key in ["links", "external_links"] {
        for text in item.get(key).texts()? {
            let (name, alias) = text.split_once(':').unwrap_or((&text, &text));
            if key == "links" {
                service.depends_on.entry(name.to_owned()).or_default();
            }
            if alias != name {
                link(alias, name);
            }
        }
    }
    let hosts = item.get("extra_hosts");
    for (key, value) in hosts.pairs()? {
        let pair = value.as_deref().map(|address| (key.as_str(), address));
        match pair.or(key.split_once(':')) {
            Some((name, "host-gateway")) => _ = link(name, "host.internal"),
            Some((name, address)) => {
                let address = address.trim_matches(['[', ']']);
                task.extra_hosts.insert(name.to_owned(), address.to_owned());
            }
            None => return hosts.error("expected NAME=ADDRESS"),
        }
    }
    Ok(())
}
