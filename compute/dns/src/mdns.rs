//! Announces the node with multicast DNS, and on each link the cluster's `.local` names that lead to this node there.

use crate::location::Location;
use crate::zone::{self, Record, Zone};
use crate::{Server, report};
use mdns_sd::{ServiceDaemon, ServiceInfo};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;
use stead_event::NodeId;
use stead_module::standard_ports::port_of;
use tokio::time::Instant;

const MAX_INSTANCE_BYTES: usize = 63;
/// The seconds after a change at which the shared names are announced. The library fixes the TTL at two minutes, so
/// a failover depends on announcements that flush the caches, and Wi-Fi loses some.
const REPEATS: [u64; 4] = [0, 3, 7, 15];

/// The library announces a host name only as the target of a service, so each name has one.
#[derive(Clone, PartialEq)]
struct Service {
    service_type: &'static str,
    instance: String,
    addresses: Vec<IpAddr>,
    port: u16,
    /// Whether the name moves between nodes. The library would rename it if the previous node still answered
    /// a probe.
    is_shared: bool,
}

impl Service {
    fn new(server: &Server, module: &str, instance: String, addresses: BTreeSet<IpAddr>) -> Option<Self> {
        let registry = server.host.registry();
        let has_tls = registry.endpoints().get(module)?.starts_with("https:");
        let addresses = Vec::from_iter(addresses.into_iter().filter(|address| !address.is_loopback()));
        let service = Self {
            service_type: if has_tls { "_https._tcp.local." } else { "_http._tcp.local." },
            instance: format!("{instance:.MAX_INSTANCE_BYTES$}"),
            addresses,
            port: port_of(registry, module).unwrap_or(registry.listener_address(module)?.port()),
            is_shared: false,
        };
        Some(service).filter(|service| !service.addresses.is_empty())
    }
}

/// This node's addresses on the links where a record leads to it.
fn own_addresses(zone: &Zone, record: &Record) -> BTreeSet<IpAddr> {
    let own = zone.own();
    let resolved =
        own.report.links.iter().filter_map(|link| zone.resolve(record, &Location::on_link(own, link)));
    resolved.filter(|(member, _)| member.id == own.id).flat_map(|(_, addresses)| addresses).collect()
}

/// The services that this node should announce, by host name.
async fn wanted(server: &Server, zone: &Zone) -> BTreeMap<String, Service> {
    let mut services = BTreeMap::new();
    let console = server.host.registry().listener_address(report::CONSOLE);
    if !server.settings().mdns || console.is_none_or(|console| console.ip().is_loopback()) {
        return services;
    }

    let own = &zone.own().id;
    let (smb_name, _) = report::smb_server(&server.host).await;
    let label = &zone.labels[own];
    let label = match [&smb_name, &zone.apex].contains(&&Some(format!("{label}.local"))) {
        true => zone::with_id(label, own),
        false => label.clone(),
    };
    let addresses = own_addresses(zone, &Record::Node(own.clone()));
    let service = Service::new(server, report::CONSOLE, format!("Stead on {label}"), addresses);
    services.extend(service.map(|service| (format!("{label}.local"), service)));

    let Some(apex) = zone.apex.as_ref().filter(|apex| apex.ends_with(".local")) else {
        return services;
    };
    for (name, record) in &zone.records {
        if zone::is_within(name, apex) && !name.starts_with('*') {
            let instance = name.strip_suffix(".local").unwrap_or(name).replace('.', " ");
            let service = Service::new(server, record.module(), instance, own_addresses(zone, record));
            services.extend(service.map(|service| (name.clone(), Service { is_shared: true, ..service })));
        }
    }
    services
}

/// The online members and their claims. After a change, caches may have another node's address for a name.
fn claims(zone: &Zone) -> Vec<(NodeId, Vec<Option<i64>>)> {
    let mut claims = Vec::new();
    for member in zone.members.iter().filter(|member| member.is_online) {
        let times = member.report.listeners.values().map(|listener| listener.held_since);
        claims.push((member.id.clone(), times.collect()));
    }
    claims
}

#[derive(Default)]
pub struct Announcer {
    /// It starts with the first service.
    daemon: Option<ServiceDaemon>,
    /// The services and their full names, by host name.
    registered: BTreeMap<String, (Service, String)>,
    claims: Vec<(NodeId, Vec<Option<i64>>)>,
    /// The times of the remaining [repeats](REPEATS).
    repeats: Vec<Instant>,
}

impl Drop for Announcer {
    fn drop(&mut self) {
        // The daemon withdraws its records. It can fail only if it has already stopped.
        let _ = self.daemon.as_ref().map(ServiceDaemon::shutdown);
    }
}

impl Announcer {
    /// Returns the host names that this node announces.
    pub async fn update(&mut self, server: &Server) -> Result<Vec<String>, String> {
        let zone = server.zone();
        let wanted = wanted(server, &zone).await;

        let claims = claims(&zone);
        let is_new = |(name, service): (&String, &Service)| {
            self.registered.get(name).is_none_or(|(old, _)| old != service)
        };
        if claims != self.claims || wanted.iter().any(is_new) {
            let now = Instant::now();
            self.repeats = REPEATS.iter().map(|secs| now + Duration::from_secs(*secs)).collect();
            self.claims = claims;
        }

        // The certificate already has the names below the cluster's.
        let own = wanted.iter().filter(|(_, service)| !service.is_shared);
        *server.certificate_names.0.lock() = own.map(|(name, _)| name.clone()).collect();
        match self.apply(wanted) {
            // If the daemon's queue is full, the next update continues.
            Ok(()) | Err(mdns_sd::Error::Again) => Ok(self.registered.keys().cloned().collect()),
            Err(error) => Err(error.to_string()),
        }
    }

    fn apply(&mut self, wanted: BTreeMap<String, Service>) -> mdns_sd::Result<()> {
        let daemon = match &mut self.daemon {
            Some(daemon) => daemon,
            None if wanted.is_empty() => return Ok(()),
            empty => empty.insert(ServiceDaemon::new()?),
        };
        for (name, (service, full_name)) in self.registered.clone() {
            if wanted.get(&name) != Some(&service) {
                daemon.unregister(&full_name)?;
                self.registered.remove(&name);
            }
        }

        let now = Instant::now();
        let is_due = self.repeats.iter().any(|time| *time <= now);
        self.repeats.retain(|time| *time > now);

        for (name, service) in wanted {
            // Registering a service again repeats its announcement.
            if self.registered.contains_key(&name) && !(is_due && service.is_shared) {
                continue;
            }
            let mut info = ServiceInfo::new(
                service.service_type,
                &service.instance,
                &format!("{name}."),
                &service.addresses[..],
                service.port,
                &[("path", "/")][..],
            )?;
            info.set_requires_probe(!service.is_shared);
            let full_name = info.get_fullname().to_owned();
            daemon.register(info)?;
            self.registered.insert(name, (service, full_name));
        }
        Ok(())
    }
}
