//! Places a service with those that share its data.

use super::Planner;
use crate::place::remote_devices;
use crate::sharing::{are_tied, reachable};
use crate::{Instance, Kind, Needs, Placement, Service, place};
use std::collections::BTreeSet;

impl Planner<'_> {
    /// The node that has a pinned service's data, unless it has left the cluster.
    fn home_of(&self, name: &str, service: &Service) -> Option<&String> {
        let home = self.after.status.affinity.homes.get(name);
        home.filter(|home| service.pinned && self.nodes.iter().any(|node| node.id == **home))
    }

    /// Keeps a service from starting on an empty directory after the node with its data has left the cluster.
    fn check_home(&self, name: &str, service: &Service) -> Result<(), String> {
        let had_home = service.pinned && self.after.status.affinity.homes.contains_key(name);
        if self.after.kind == Kind::App && had_home && self.home_of(name, service).is_none() {
            return Err(format!(
                "its host data is on a node that is no longer a member; once a member has the data, run \
                 `stead app update {0} --no-pull`; to start without it, run `stead app down {0}` \
                 and deploy the app again",
                self.after.name
            ));
        }
        Ok(())
    }

    /// The services that share a volume or a network namespace with this one, directly or through others.
    pub(super) fn group(&self, name: &str) -> Vec<(&str, &Service)> {
        let Some((all, (name, _))) =
            self.before.current().and_then(|one| Some((&one.services, one.services.get_key_value(name)?)))
        else {
            return Vec::new();
        };
        reachable(all, [name.as_str()], are_tied).into_iter().map(|name| (name, &all[name])).collect()
    }

    /// Chooses a node as if the instances that match `without` did not exist.
    pub(super) fn place(
        &self,
        name: &str,
        service: &Service,
        without: impl Fn(&Instance) -> bool,
    ) -> Result<Placement, String> {
        self.place_near_layer(name, service, None, without)
    }

    /// Like [`Self::place`], but prefers the node that has the replica's writable layer.
    pub(super) fn place_near_layer(
        &self,
        name: &str,
        service: &Service,
        layer_node: Option<&str>,
        without: impl Fn(&Instance) -> bool,
    ) -> Result<Placement, String> {
        self.check_home(name, service)?;
        let others = self.select(|instance| instance.is_live() && !without(instance));
        let mut usage = self.others.clone();
        usage.add(&self.after, &others);
        let holders = others.iter().filter(|other| {
            other.leases.keys().any(|volume| service.volumes.contains(volume))
                || (service.network_owner() == Some(&other.service) && !other.stopping)
        });
        let homes =
            BTreeSet::from_iter(holders.map(|holder| &holder.node).chain(self.home_of(name, service)));
        if homes.len() > 1 {
            return Err("its volumes are in use on different nodes; run `down`, then `up`".into());
        }
        if let Some(node) = self.destination(name)
            && self.check_destination(node).is_ok()
        {
            if homes.iter().any(|home| home.as_str() != node) {
                return Err("waiting for the services that move with it".into());
            }
            let kind = self.after.kind;
            let mut placement = place(kind, &service.needs, self.nodes, &usage, &[], Some(node))?;
            placement.reason = "chosen with `stead app move`".into();
            return Ok(placement);
        }
        let replicas = others.iter().filter(|other| other.service == name && !other.stopping);
        let replicas: Vec<_> = replicas.map(|other| other.node.as_str()).collect();
        let place = |needs: &Needs, home: Option<&String>| -> Result<Placement, String> {
            let place_on =
                |node: Option<&str>| place(self.after.kind, needs, self.nodes, &usage, &replicas, node);
            let best = place_on(home.map(String::as_str))?;

            // An instance follows its devices, so it would leave a node with fewer of them again.
            let remote = |id: &str| {
                self.nodes.iter().find(|node| node.id == id).map(|node| remote_devices(needs, node))
            };
            let preferred = layer_node
                .filter(|node| home.is_none() && *node != best.node && remote(node) <= remote(&best.node));
            Ok(match preferred.map(|node| place_on(Some(node))) {
                Some(Ok(near)) => Placement { reason: "its writable layer is on this node".into(), ..near },
                _ => best,
            })
        };
        let group = self.group(name);
        if !homes.is_empty() || group.len() < 2 {
            return place(&service.needs, homes.first().copied());
        }
        // The first service of a group decides for all of them.
        if let Some(home) = group.iter().find_map(|(name, member)| self.home_of(name, member)) {
            return place(&service.needs, Some(home));
        }
        let is_member = |other: &&Instance| {
            !other.stopping && other.service != name && group.iter().any(|(name, _)| *name == other.service)
        };
        let combined = Needs::combine(group.iter().map(|(_, member)| &member.needs));
        let preferred = match others.iter().find(is_member) {
            Some(member) => place(&service.needs, Some(&member.node)),
            None => place(&combined, None),
        };
        preferred.or_else(|_| place(&service.needs, None))
    }

    /// Whether a replacement would run on a node that has more of the instance's devices.
    pub(super) fn should_follow_device(&self, instance: &Instance) -> bool {
        let mut services = self.before.services();
        let Some((name, service)) = services.find(|(name, _)| **name == instance.service) else {
            return false;
        };
        let remote = |id: &str| {
            let node = self.nodes.iter().find(|node| node.id == id && node.capacity.is_some());
            node.map(|node| remote_devices(&service.needs, node))
        };
        remote(&instance.node).is_some_and(|now| {
            let placement = || self.place(name, service, |other| other.serial == instance.serial);
            now > 0 && placement().is_ok_and(|new| remote(&new.node).is_some_and(|then| then < now))
        })
    }

    /// Checks that the instance's service could run elsewhere once its node is empty.
    pub(super) fn place_elsewhere(&self, instance: &Instance) -> Result<(), String> {
        let service = self.before.current().and_then(|revision| revision.services.get(&instance.service));
        service.map_or(Ok(()), |service| {
            self.place(&instance.service, service, |other| other.node == instance.node).map(drop)
        })
    }
}
