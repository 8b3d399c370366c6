//! Ports, ingress rules and host names of a service.

use crate::document::{Item, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use stead_workload::{Definition, Options, Port, Protocol, Route};

/// Reads all network settings of a service.
pub fn configure(
    _: &crate::project::Context<'_>,
    item: &Item<'_>,
    Definition { service, task }: &mut Definition,
    _: &mut Options,
) -> Result<()> {
    service.ports = ports(&item.get("ports"))?;
    service.routes = routes(&item.section("x-stead")?.get("ingress"))?;
    service.aliases = aliases(item)?;
    let mode = item
        .get("network_mode")
        .choice(&[("host", true), ("bridge", false)])?;
    task.host_network = mode.unwrap_or(false);
    task.extra_hosts = extra_hosts(&item.get("extra_hosts"))?;
    // Every port is reachable within the app.
    item.get("expose");
    Ok(())
}

fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.parse().ok()?..=last.parse().ok()?).filter(|range| (1..=1000).contains(&range.len()))
}

/// Parses `[ADDRESS:]PUBLISHED:TARGET[/PROTOCOL]`, where the ports may be ranges. Without a published port, the
/// result is empty.
pub fn parse_ports(text: &str) -> Result<Vec<Port>> {
    let parse = || {
        let (ports, protocol) = match text.rsplit_once('/') {
            Some((ports, "udp")) => (ports, Protocol::Udp),
            Some((ports, "tcp")) => (ports, Protocol::Tcp),
            _ => (text, Protocol::Tcp),
        };
        let mut parts = ports.rsplitn(3, ':');
        let targets = range(parts.next()?)?;
        let Some(published) = parts.next().filter(|published| !published.is_empty()) else {
            return Some(Vec::new());
        };
        let published = range(published).filter(|published| published.len() == targets.len())?;
        let address = parts
            .next()
            .filter(|address| !address.is_empty())
            .map(str::parse::<Ipv4Addr>)
            .transpose()
            .ok()?;
        let address = address.filter(|address| !address.is_unspecified());
        Some(
            published
                .zip(targets)
                .map(|(published, target)| Port {
                    address,
                    published,
                    target,
                    protocol,
                })
                .collect(),
        )
    };
    parse().ok_or_else(|| "expected [IPV4_ADDRESS:]PUBLISHED:TARGET[/udp], with ports from 1 to 65535 or equally long ranges".into())
}

pub fn ports(list: &Item<'_>) -> Result<Vec<Port>> {
    let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
    for item in list.items().into_iter().take(1000) {
        let text = match item.value.is_object() {
            true => {
                let [address, published, protocol] =
                    ["host_ip", "published", "protocol"].map(|key| item.get(key).text());
                let (address, published) = (address?.unwrap_or_default(), published?.unwrap_or_default());
                format!(
                    "{address}:{published}:{}/{}",
                    item.get("target").required()?,
                    protocol?.as_deref().unwrap_or("tcp")
                )
            }
            false => item.required()?,
        };
        let ports = parse_ports(&text).or_else(|problem| item.error(problem))?;
        if ports.is_empty() {
            item.warn("random published ports are not supported; write PUBLISHED:TARGET");
        }
        // Merged files can name one port in two notations.
        all.extend(ports.into_iter().filter(|port| {
            seen.insert((
                port.address,
                port.published,
                port.target,
                port.protocol == Protocol::Udp,
            ))
        }));
    }
    Ok(all)
}

pub fn routes(list: &Item<'_>) -> Result<Vec<Route>> {
    let route = |item: Item<'_>| {
        Ok(Route {
            host: item.get("host").required()?.to_ascii_lowercase(),
            port: item.get("port").number()?.unwrap_or(80),
            sign_in: item.get("sign_in").text()?,
        })
    };
    list.items().into_iter().map(route).collect()
}

/// The container name, host name and network aliases, all of which Docker resolves.
pub fn aliases(service: &Item<'_>) -> Result<Vec<String>> {
    let mut aliases = [
        service.get("container_name").texts()?,
        service.get("hostname").texts()?,
    ]
    .concat();
    let networks = service.get("networks");
    let names = if networks.value.is_object() {
        networks.entries()?.into_iter().map(|(name, _)| name).collect()
    } else {
        networks.texts()?
    };
    if names.iter().any(|name| name != "default") {
        networks.warn("separate networks are not supported; the app's services share one");
    }
    for (_, network) in networks.entries().unwrap_or_default() {
        aliases.extend(network.get("aliases").texts()?);
    }
    Ok(aliases)
}

pub fn extra_hosts(item: &Item<'_>) -> Result<BTreeMap<String, String>> {
    let mut hosts = BTreeMap::new();
    for (key, value) in item.pairs()? {
        match value
            .as_deref()
            .map(|address| (key.as_str(), address))
            .or(key.split_once(':'))
        {
            Some((_, "host-gateway")) => {
                item.warn("host-gateway is not supported; use the name host.internal")
            }
            Some((name, address)) => {
                _ = hosts.insert(name.to_owned(), address.trim_matches(['[', ']']).to_owned())
            }
            None => return item.error("expected NAME=ADDRESS"),
        }
    }
    Ok(hosts)
}
