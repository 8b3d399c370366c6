//! Published ports.

use crate::document::{Item, Result};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;
use stead_workload::{Port, Protocol};

const EXPECTED: &str =
    "expected [ADDRESS:]PUBLISHED:TARGET[/udp], with ports from 1 to 65535 or equally long ranges";

fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.parse().ok()?..=last.parse().ok()?).filter(|range| (1..=1000).contains(&range.len()))
}

/// Returns the ports, and a warning if they differ from Docker's.
fn parse_entry(text: &str) -> Option<(Vec<Port>, Option<&'static str>)> {
    let (ports, protocol) = text.rsplit_once('/').unwrap_or((text, "tcp"));
    let protocol = match protocol.to_ascii_lowercase().as_str() {
        "tcp" => Protocol::Tcp,
        "udp" => Protocol::Udp,
        _ => return None,
    };
    let mut parts = ports.rsplitn(3, ':');
    let targets = range(parts.next()?)?;
    let Some(published) = parts.next().filter(|published| !["", "0"].contains(published)) else {
        let warning = "not published, because it names no port on the nodes; write PUBLISHED:TARGET";
        return Some((Vec::new(), Some(warning)));
    };
    // Of a range for one target, Docker publishes the first free port.
    let published = range(published).filter(|published| [1, published.len()].contains(&targets.len()))?;
    let address = match parts.next().unwrap_or_default() {
        "" => IpAddr::from(Ipv4Addr::UNSPECIFIED),
        text => text.trim_matches(['[', ']']).parse().ok()?,
    };
    let warning = address.is_ipv6().then_some("published on IPv4 only");
    let address = match address {
        _ if address.is_unspecified() => None,
        IpAddr::V4(address) => Some(address),
        _ if address.is_loopback() => Some(Ipv4Addr::LOCALHOST),
        _ => return Some((Vec::new(), Some("not published, because the address is IPv6"))),
    };
    let ports =
        published.zip(targets).map(|(published, target)| Port { address, published, target, protocol });
    Some((ports.collect(), warning))
}

/// Parses `[ADDRESS:]PUBLISHED:TARGET[/PROTOCOL]`, where the ports may be ranges. Without a published port, the
/// result is empty. `[::]` and `[::1]` stand for their IPv4 counterparts, and other IPv6 addresses publish nothing.
pub fn parse_ports(text: &str) -> Result<Vec<Port>> {
    Ok(parse_entry(text).ok_or(EXPECTED)?.0)
}

fn short_form(item: &Item<'_>) -> Result<String> {
    if !item.value.is_object() {
        return item.required();
    }
    // Every node publishes every port, which satisfies both modes. The other two keys are documentation.
    item.get("mode").choice(&[("host", ()), ("ingress", ())])?;
    item.get("name");
    item.get("app_protocol");
    let [address, published, protocol] = ["host_ip", "published", "protocol"].map(|key| item.get(key).text());
    Ok(format!(
        "{}:{}:{}/{}",
        address?.unwrap_or_default(),
        published?.unwrap_or_default(),
        item.get("target").required()?,
        protocol?.as_deref().unwrap_or("tcp")
    ))
}

pub fn parse(list: &Item<'_>) -> Result<Vec<Port>> {
    let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
    for item in list.items().into_iter().take(1000) {
        let (ports, warning) = parse_entry(&short_form(&item)?).map_or_else(|| item.error(EXPECTED), Ok)?;
        if let Some(warning) = warning {
            item.warn(warning);
        }
        // A file can name one port in two notations, or for both IP versions.
        let is_new = |port: &Port| seen.insert((port.address, port.published, port.target, port.protocol));
        all.extend(ports.into_iter().filter(is_new));
    }
    Ok(all)
}
