//! Which services may reach each other.

use crate::Snapshot;
use std::collections::BTreeSet;
use stead_workload::Workload;

/// In a snapshot, the names of an app's own networks start with this.
const OWN_PREFIX: char = '/';

/// A group of services that may reach each other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Network<'a> {
    /// All services of a workload that does not separate them.
    Flat(u64),
    /// One of a workload's own networks.
    Own(u64, &'a str),
    Shared(&'a str),
}

#[derive(Clone, Copy)]
pub struct Topology<'a>(pub &'a Snapshot);

impl<'a> Topology<'a> {
    /// Whether all services of a workload may reach each other.
    pub fn is_flat(self, workload: &Workload) -> bool {
        let services = self.0.networks.get(&workload.id).into_iter();
        let mut names = services.flat_map(|services| services.values()).flatten();
        !names.any(|name| name.starts_with(OWN_PREFIX))
    }

    /// The networks of a service. One that joins another's namespace is on that service's networks.
    pub fn networks(self, workload: &Workload, service: &str) -> BTreeSet<Network<'a>> {
        let definition = workload.current().and_then(|revision| revision.services.get(service));
        let service = definition.and_then(|own| own.network_owner()).unwrap_or(service);
        let names = self.0.networks.get(&workload.id).and_then(|all| all.get(service));
        let named = names.into_iter().flatten().map(|name| match name.starts_with(OWN_PREFIX) {
            true => Network::Own(workload.id, name),
            false => Network::Shared(name),
        });
        named.chain(self.is_flat(workload).then_some(Network::Flat(workload.id))).collect()
    }

    /// Whether two services have a network in common.
    pub fn connects(self, one: (&Workload, &str), other: (&Workload, &str)) -> bool {
        !self.networks(one.0, one.1).is_disjoint(&self.networks(other.0, other.1))
    }
}
