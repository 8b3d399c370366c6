//! Moves services to a node that the user has chosen.
//!
//! A destination is a preference. A service ignores one that cannot run it, so failover and draining work as
//! usual, and it does not return there afterwards.

use super::Planner;
use crate::place::remote_devices;
use crate::{Change, Instance, Node, Phase, Usage, Workload, place};
use std::collections::BTreeSet;

/// Starts to move the named services and those that must share their node. Returns all of their names.
pub fn plan_move(
    workload: &Workload,
    others: &Usage,
    names: &[&str],
    node: &Node,
) -> Result<(Change, BTreeSet<String>), String> {
    let status = &workload.status;
    let is_rolling_back = status.phase == Phase::Pending && status.rollback.is_some();
    if is_rolling_back || status.stable.is_some_and(|stable| stable != status.current) {
        return Err("its update is not complete".into());
    }
    // Such a command keeps its volumes on the old node.
    if workload.instances.iter().any(Instance::is_one_off) {
        return Err("a command of `stead app run` is still running".into());
    }
    let mut planner = Planner::new(workload, std::slice::from_ref(node), others);
    let members = names.iter().flat_map(|name| planner.group(name));
    let moved = BTreeSet::from_iter(members.map(|(name, _)| name.to_owned()));
    for name in &moved {
        let destinations = &mut planner.after.status.affinity.destinations;
        destinations.insert(name.clone(), node.id.clone());
    }
    planner.check_destination(&node.id)?;
    let mut change = Change { status: planner.after.status, ..Change::default() };
    change.status.phase = Phase::Pending;
    change.status.rollback = None;
    Ok((change, moved))
}

impl Planner<'_> {
    pub(super) fn destination(&self, service: &str) -> Option<&str> {
        self.after.status.affinity.destinations.get(service).map(String::as_str)
    }

    pub(super) fn is_misplaced(&self, instance: &Instance) -> bool {
        let destination = self.destination(&instance.service);
        instance.is_live() && destination.is_some_and(|node| node != instance.node)
    }

    /// Checks that a node can run all services that have it as their destination, together.
    pub(super) fn check_destination(&self, id: &str) -> Result<(), String> {
        let node = self.nodes.iter().find(|node| node.id == id);
        let node = node.ok_or("the node is not a member")?;
        let is_included = |name: &str| self.destination(name) == Some(id);
        let mut usage = self.others.clone();
        usage.add(&self.after, &self.select(|one| !is_included(&one.service)));
        for (name, service) in self.before.services().filter(|(name, _)| is_included(name)) {
            let refuse = |reason: &str| format!("service {name}: {reason}");
            if service.pinned && self.after.status.affinity.homes.get(name) != Some(&node.id) {
                return Err(refuse("its host data is on another node"));
            }
            if self.group(name).iter().any(|(member, _)| !is_included(member)) {
                return Err(refuse("it must share a node with a service that stays"));
            }
            let only = std::slice::from_ref(node);
            for _ in 0..service.replicas.max(1) {
                place(self.after.kind, &service.needs, only, &usage, &[], None)
                    .map_err(|reason| refuse(reason.trim_start_matches("no node fits: ")))?;
                usage.reserve(id, &service.needs);
            }
            if remote_devices(&service.needs, node) > 0 {
                return Err(refuse("its device is plugged into another node"));
            }
        }
        Ok(())
    }

    fn keeps_destination(&self, name: &str, node: &str) -> bool {
        let live = self.select(|one| one.service == name && one.is_live());
        if live.iter().any(|one| one.node != node) {
            return self.check_destination(node).is_ok();
        }
        match self.group(name)[..] {
            [] => false,
            // Once replicas have arrived, later ones spread over the failure domains again.
            [(_, service)] => service.replicas <= 1 || live.is_empty(),
            _ => true,
        }
    }

    pub(super) fn expire_destinations(&mut self) {
        let mut destinations = self.after.status.affinity.destinations.clone();
        destinations.retain(|name, node| self.keeps_destination(name, node));
        self.after.status.affinity.destinations = destinations;
    }
}
