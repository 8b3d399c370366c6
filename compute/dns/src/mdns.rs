//! Announces the node with multicast DNS, and the cluster's `.local` names that lead to this node.

use crate::zone::{self, Purpose, Zone};
use crate::{Server, members};
use mdns_sd::{ServiceDaemon, ServiceInfo};
use std::collections::BTreeMap;
use std::net::IpAddr;
use stead_module::standard_ports::port_of;

const MAX_INSTANCE_BYTES: usize = 63;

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
    fn new(server: &Server, module: &str, instance: String, addresses: &[IpAddr]) -> Option<Self> {
        let registry = server.host.registry();
        let has_tls = registry.endpoints().get(module)?.starts_with("https:");
        let addresses = Vec::from_iter(addresses.iter().copied().filter(|address| !address.is_loopback()));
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

/// The services that this node should announce, by host name.
async fn wanted(server: &Server, zone: &Zone) -> BTreeMap<String, Service> {
    let (own, mut services) = (&server.host.context().node, BTreeMap::new());
    let console = server.host.registry().listener_address("web");
    if !server.settings().mdns || console.is_none_or(|console| console.ip().is_loopback()) {
        return services;
    }
    let (smb_name, announces_smb) = members::smb_host_name(&server.host).await.unwrap_or_default();
    if let Some(label) = zone.labels.get(own) {
        let name = format!("{label}.local");
        let label = match name == smb_name || zone.apex.as_ref() == Some(&name) {
            true => zone::with_id(label, own),
            false => label.clone(),
        };
        let addresses = members::report(server).await.node;
        let service = Service::new(server, "web", format!("Stead on {label}"), &addresses);
        services.extend(service.map(|service| (format!("{label}.local"), service)));
    }
    let Some(apex) = zone.apex.as_ref().filter(|apex| apex.ends_with(".local")) else {
        return services;
    };
    for (name, record) in &zone.records {
        let module = match record.purpose {
            Purpose::Cluster | Purpose::Node => "web",
            Purpose::App => "ingress",
            Purpose::S3 => "s3",
        };
        let is_own = record.node.as_ref().is_some_and(|(node, _)| node == own);
        let is_announced_by_smb = announces_smb && *name == smb_name;
        if is_own && zone::is_within(name, apex) && !name.starts_with('*') && !is_announced_by_smb {
            let instance = name.strip_suffix(".local").unwrap_or(name).replace('.', " ");
            if let Some(mut service) = Service::new(server, module, instance, &record.addresses) {
                service.is_shared = true;
                services.insert(name.clone(), service);
            }
        }
    }
    services
}

#[derive(Default)]
pub struct Announcer {
    /// It starts with the first service.
    daemon: Option<ServiceDaemon>,
    /// The services and their full names, by host name.
    registered: BTreeMap<String, (Service, String)>,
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
        let wanted = wanted(server, &server.zone()).await;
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
        for (name, service) in wanted {
            if self.registered.contains_key(&name) {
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
