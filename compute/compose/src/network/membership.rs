//! The networks that a service is on.

use super::{Mode, mode, services};
use crate::document::{Item, Result};
use crate::project::Context;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use stead_workload::{Options, Port};

/// The driver option that gives the ports without an address a default one.
pub const DEFAULT_ADDRESS: &str = "com.docker.network.bridge.host_binding_ipv4";

/// An entry of the top-level `networks`.
#[derive(Default)]
struct Network {
    /// The name under which other apps can join it.
    shared_name: Option<String>,
    is_internal: bool,
    /// A driver that puts containers on the LAN, or comes from a plugin.
    unsupported_driver: Option<String>,
    default_address: Option<Ipv4Addr>,
}

fn network(key: &str, item: &Item<'_>) -> Result<Network> {
    item.entries()?;
    item.get("attachable");
    let (name, external) = (item.get("name").text()?, item.get("external"));
    let external_name = match external.value.is_object() {
        true => Some(external.get("name").required()?),
        false => external.flag()?.then(|| key.to_owned()),
    };
    let driver = item.get("driver").text()?;

    let option = item.get("driver_opts").get(DEFAULT_ADDRESS);
    let default_address = match option.text()?.map(|text| text.parse::<Ipv4Addr>()) {
        Some(Err(_)) => return option.error("expected an IPv4 address"),
        Some(Ok(address)) if !address.is_unspecified() => Some(address),
        _ => None,
    };

    Ok(Network {
        default_address,
        shared_name: name.filter(|name| !name.is_empty()).or(external_name),
        is_internal: item.get("internal").flag()?,
        unsupported_driver: driver.filter(|driver| !["bridge", "overlay"].contains(&driver.as_str())),
    })
}

/// The keys of a service's networks.
fn keys(service: &Item<'_>) -> Result<BTreeSet<String>> {
    let list = service.get("networks");
    let mut keys = match list.value.as_object() {
        Some(entries) => BTreeSet::from_iter(entries.keys().cloned()),
        None => BTreeSet::from_iter(list.texts()?),
    };
    if keys.is_empty() {
        keys.insert("default".into());
    }
    Ok(keys)
}

/// Whether any two services have no network in common.
fn is_segmented(context: &Context<'_>) -> bool {
    let attached = services(context).filter(|service| mode(service) == Ok(Mode::Bridge));
    let all = BTreeSet::from_iter(attached.filter_map(|service| keys(&service).ok()));
    all.iter().any(|one| all.iter().any(|other| one.is_disjoint(other)))
}

/// `is_attached` says that the service has its own interface.
pub fn configure(
    context: &Context<'_>,
    service: &Item<'_>,
    is_attached: bool,
    options: &mut Options,
    ports: &mut [Port],
) -> Result<()> {
    let mut defined = BTreeMap::from([("default".to_owned(), Network::default())]);
    for (key, item) in context.root.get("networks").entries()? {
        defined.insert(key.clone(), network(&key, &item)?);
    }
    let (list, keys) = (service.get("networks"), keys(service)?);
    if !is_attached {
        if list.exists() {
            list.warn("ignored, because network_mode is set");
        }
        return Ok(());
    }
    options.internal = true;
    for key in &keys {
        let network = defined.remove(key).unwrap_or_else(|| {
            list.warn(&format!("the network {key} is not defined"));
            Network::default()
        });
        if let Some(driver) = network.unsupported_driver {
            list.warn(&format!(
                "the driver {driver} of network {key} is not supported; for an address in the LAN, use network_mode: host"
            ));
        }
        for port in &mut *ports {
            port.address = port.address.or(network.default_address);
        }
        options.networks.extend(network.shared_name);
        options.internal &= network.is_internal;
    }
    if is_segmented(context) {
        options.app_networks = keys;
    }
    Ok(())
}
