//! Turns the ids and paths in a deployment into leases.

use super::{Device, Inventory, NodeDevices, unleased_paths};
use crate::{Definition, Deployment, Lease, Service, Workload, is_device_id, leases_of};
use std::collections::BTreeSet;

/// Why a deployment cannot have its devices.
#[derive(Debug, PartialEq, Eq)]
pub enum LeaseError {
    /// Another workload holds one.
    InUse(String),
    /// A name matches no device, or several.
    NotFound(String),
    /// The deployment uses one in an unsupported way.
    Invalid(String),
}

/// A device that a name may mean, as one node sees it.
struct Candidate<'a> {
    node: &'a NodeDevices,
    device: &'a Device,
    role: &'a str,
}

/// Keeps the preferred candidates, if there are any.
fn prefer<'a>(candidates: &mut Vec<Candidate<'a>>, is_preferred: impl Fn(&Candidate<'a>) -> bool) {
    if candidates.iter().any(&is_preferred) {
        candidates.retain(is_preferred);
    }
}

fn in_use(device: &str, workload: &Workload, service: &str) -> LeaseError {
    let (kind, name) = (workload.kind, &workload.name);
    LeaseError::InUse(format!("device {device} is in use by {kind} {name} (service {service})"))
}

fn sources(Definition { task, .. }: &Definition) -> BTreeSet<&String> {
    match task.machine {
        Some(_) => task.options.hardware.usb.iter().collect(),
        None => task.devices.values().collect(),
    }
}

impl Deployment {
    /// The ids and paths that may name a device.
    pub fn device_names(&self) -> BTreeSet<String> {
        let services = self.services.values();
        let names = services.flat_map(|one| sources(one).into_iter().chain(unleased_paths(&one.service)));
        names.cloned().collect()
    }

    /// The services that open a device without a lease in `previous`, and whose containers this deployment replaces.
    /// The hashes must be filled in.
    pub fn replaced_without_lease(&self, previous: &Workload) -> BTreeSet<String> {
        let is_replaced = |(name, old): &(&String, &Service)| {
            self.services.get(*name).is_some_and(|new| {
                let is_unleased = |source: &&String| old.needs.paths.contains(*source);
                new.service.hash != old.hash && sources(new).iter().any(is_unleased)
            })
        };
        let services = previous.services().filter(is_replaced);
        services.map(|(name, _)| name.clone()).collect()
    }
}

struct Resolver<'a> {
    inventory: &'a Inventory,
    others: &'a [&'a Workload],
}

impl<'a> Resolver<'a> {
    fn candidates(&self, source: &str) -> Vec<Candidate<'a>> {
        let inventory = self.inventory;
        let by_id = inventory
            .devices()
            .filter(|(_, device)| device.id == source || device.location == source)
            .map(|(node, device)| (node, device, ""));
        let by_path = inventory.nodes.iter().filter_map(|node| {
            let (location, role) = node.paths.get(source)?;
            let (_, device) = inventory.devices().find(|(_, one)| one.location == *location)?;
            Some((node, device, role.as_str()))
        });
        let all = by_id.chain(by_path);
        all.map(|(node, device, role)| Candidate { node, device, role }).collect()
    }

    fn check_free(&self, device: &Device) -> Result<(), LeaseError> {
        match self.inventory.holder(device, self.others) {
            Some((workload, service)) => Err(in_use(self.inventory.unique_id(device), workload, service)),
            None => Ok(()),
        }
    }

    /// An exported or unplugged device has no files, but the name that its holder used is still taken.
    fn check_name_free(&self, source: &str) -> Result<(), LeaseError> {
        for workload in self.others {
            for (name, service) in workload.services_in_use() {
                let is_taken = |one: &&Lease| one.excludes(one) && (one.source == source || one.id == source);
                if let Some(lease) = service.needs.leases.iter().find(is_taken) {
                    return Err(in_use(&lease.id, workload, name));
                }
            }
        }
        Ok(())
    }

    /// `None` for a path that leads to no exclusive device.
    fn lease(&self, source: &str, service: &Service) -> Result<Option<Lease>, LeaseError> {
        let (mut found, is_id) = (self.candidates(source), is_device_id(source));
        if !is_id {
            prefer(&mut found, |one| service.needs.named_node() == Some(one.node.name.as_str()));
            prefer(&mut found, |one| self.check_free(one.device).is_ok());
        }
        let Some(Candidate { device, role, .. }) = found.first() else {
            self.check_name_free(source)?;
            let missing = format!("device {source} is not connected to any online node");
            return if is_id { Err(LeaseError::NotFound(missing)) } else { Ok(None) };
        };
        if found.iter().all(|one| self.check_free(one.device).is_err()) {
            self.check_free(device)?;
        }
        if found.iter().any(|one| one.device != *device) {
            let describe = |one: &Candidate<'_>| {
                format!("{} on {}", self.inventory.unique_id(one.device), one.node.name)
            };
            let all = Vec::from_iter(found.iter().map(describe)).join(", ");
            return Err(LeaseError::NotFound(format!("{source} matches several devices: {all}")));
        }
        let id = if is_id { source } else { self.inventory.unique_id(device) };
        Ok(Some(Lease {
            id: id.to_owned(),
            location: device.location.clone(),
            role: (*role).to_owned(),
            source: source.to_owned(),
        }))
    }
}

impl Inventory {
    /// Adds the leases of a normalized deployment that has none. `previous` is the workload that it updates.
    ///
    /// The inventory must cover [`Deployment::device_names`] and the [`unleased_paths`] of `others`.
    /// A path that has no lease in `previous` gets one only if its service is in `replaced`.
    pub fn lease(
        &self,
        deployment: &mut Deployment,
        previous: Option<&Workload>,
        others: &[&Workload],
        replaced: &BTreeSet<String>,
    ) -> Result<(), LeaseError> {
        let leases = leases_of(others.iter().copied().chain(previous));
        let resolver = Resolver { inventory: self, others };
        for (name, definition) in &mut deployment.services {
            let old = previous.and_then(|workload| workload.current()?.services.get(name));
            let service = &definition.service;
            let sources = sources(definition);
            let mut granted = BTreeSet::new();
            for source in BTreeSet::from_iter(sources.iter().copied().chain(unleased_paths(service))) {
                // A lease changes the service's hash, which would replace a container that is otherwise unchanged.
                if !replaced.contains(name) && old.is_some_and(|old| old.needs.paths.contains(source)) {
                    continue;
                }
                // After renumbering, the path may lead to another device. The service keeps its own.
                let kept = old.and_then(|old| old.needs.leases.iter().find(|lease| lease.source == *source));
                let lease = match kept.cloned() {
                    Some(kept) if self.find(&kept, &leases).is_ok() => Some(kept),
                    kept => match resolver.lease(source, service) {
                        // A path that gets no lease may mean another device on each node.
                        Err(LeaseError::NotFound(_)) if !sources.contains(source) => None,
                        Ok(Some(found)) if kept.as_ref().is_some_and(|kept| kept.id != found.id) => {
                            let (own, other) = (kept.unwrap_or_default().id, found.id);
                            return Err(LeaseError::NotFound(format!(
                                "service {name} holds device {own}, which is not connected, and {source} \
                                 is now device {other}; reconnect the first, or name the second by its id"
                            )));
                        }
                        result => result?.or(kept),
                    },
                };
                let is_usb =
                    |lease: &Lease| lease.id.starts_with("usb-") && !lease.id.contains(crate::PORT_SUFFIX);
                if definition.task.machine.is_some() && sources.contains(source) && !lease.iter().any(is_usb)
                {
                    return Err(LeaseError::NotFound(format!("{source} is not a whole USB device")));
                }
                granted.extend(lease.filter(|_| sources.contains(source)));
            }
            definition.task.options.leases = granted;
        }
        deployment.normalize().map_err(LeaseError::Invalid)
    }
}
