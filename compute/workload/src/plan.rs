//! One step of reconciliation: failover, draining, rolling updates and rollback.

mod gang;
mod moves;
mod placement;
mod status;

pub use gang::plan_gang;
pub use moves::plan_move;

use crate::workload::ONE_OFF_INDEX;
use crate::{
    AppData, Change, Condition, DataSnapshot, FIRST_INSTANCE_ADDRESS, Instance, Node, Observed, Phase,
    Placement, Service, State, Usage, Workload,
};

struct Planner<'a> {
    before: &'a Workload,
    after: Workload,
    nodes: &'a [Node],
    others: &'a Usage,
    /// `None` if the cluster cannot take snapshots for this workload.
    data: Option<&'a AppData>,
    /// The first thing that the workload is waiting for.
    waiting: Option<String>,
    decision: Decision,
}

/// The next step for a workload.
#[derive(Debug, Default)]
pub struct Decision {
    /// The change to its instances and status.
    pub change: Option<Change>,
    /// The rollout has failed, and the stable revision needs this data. It must be committed with the change.
    pub restore: Option<DataSnapshot>,
    /// All that had to stop for a snapshot or a restore has stopped.
    pub is_data_step_due: bool,
}

/// Decides the next change, if any. `others` has the reservations of all other workloads, and `overdue` says that the
/// rollout has exceeded its time limit. With `data`, an update protects the app's volumes and databases.
pub fn plan(
    workload: &Workload,
    nodes: &[Node],
    others: &Usage,
    overdue: bool,
    data: Option<&AppData>,
) -> Decision {
    if workload.is_finished() {
        return Decision::default();
    }
    let mut planner = Planner { data, ..Planner::new(workload, nodes, others) };
    planner.observe();
    planner.expire_destinations();
    planner.evict();
    planner.stop_surplus();
    match workload.status.phase {
        Phase::Removing => {}
        _ if data.is_some_and(|data| data.restore.is_some()) => planner.stop_for_restore(),
        _ => {
            let needs_snapshot = data.is_some_and(|data| data.needs_snapshot(workload));
            if needs_snapshot {
                planner.stop_for_snapshot();
            }
            for (name, service) in workload.services() {
                if !needs_snapshot || !workload.changes(name, service) {
                    (0..service.replicas).for_each(|index| planner.converge(name, service, index));
                }
            }
            planner.update_status(overdue);
        }
    }
    planner.finish()
}

/// Adds an instance that runs one command with a service's settings.
pub fn plan_one_off(
    workload: &Workload,
    nodes: &[Node],
    others: &Usage,
    name: &str,
    service: &Service,
) -> Result<Change, String> {
    let mut planner = Planner::new(workload, nodes, others);
    let placement = planner.place(name, service, |_| false)?;
    planner.add_instance(name, service, ONE_OFF_INDEX, placement)?;
    Ok(planner.finish().change.unwrap_or_default())
}

/// Why an instance could not start elsewhere if its node failed now.
pub fn obstacle_to_move(
    workload: &Workload,
    nodes: &[Node],
    others: &Usage,
    instance: &Instance,
) -> Option<String> {
    let mut nodes = nodes.to_vec();
    nodes.iter_mut().filter(|node| node.id == instance.node).for_each(|node| node.capacity = None);
    Planner::new(workload, &nodes, others).place_elsewhere(instance).err()
}

fn difference(workload: &Workload, after: Workload) -> Option<Change> {
    let Workload { instances, status, .. } = after;
    let is_gone = |old: &&Instance| !instances.iter().any(|new| new.serial == old.serial);
    let remove: Vec<_> = workload.instances.iter().filter(is_gone).map(|old| old.serial).collect();
    let put: Vec<_> = instances.into_iter().filter(|new| !workload.instances.contains(new)).collect();
    (!put.is_empty() || !remove.is_empty() || status != workload.status).then_some(Change {
        put,
        remove,
        status,
    })
}

impl<'a> Planner<'a> {
    fn new(workload: &'a Workload, nodes: &'a [Node], others: &'a Usage) -> Self {
        Self {
            before: workload,
            after: workload.clone(),
            nodes,
            others,
            data: None,
            waiting: None,
            decision: Decision::default(),
        }
    }

    fn finish(self) -> Decision {
        Decision { change: difference(self.before, self.after), ..self.decision }
    }

    fn node(&self, instance: &Instance) -> Option<&'a Node> {
        self.nodes.iter().find(|node| node.id == instance.node)
    }

    fn observed(&self, instance: &Instance) -> Option<&'a Observed> {
        self.node(instance)?.instances.get(&self.before.instance_id(instance))
    }

    fn is_lost(&self, instance: &Instance) -> bool {
        instance.is_live()
            && self.node(instance).is_none_or(|node| node.lost.contains(self.before.kind.module()))
    }

    fn select(&self, matches: impl Fn(&Instance) -> bool) -> Vec<Instance> {
        self.after.instances.iter().filter(|instance| matches(instance)).cloned().collect()
    }

    fn stop(&mut self, serial: u32) {
        self.after.instances.retain(|instance| instance.serial != serial || instance.is_live());
        if let Some(instance) = self.after.instances.iter_mut().find(|instance| instance.serial == serial) {
            (instance.stopping, instance.ready) = (true, false);
        }
    }

    fn observe(&mut self) {
        let mut instances = std::mem::take(&mut self.after.instances);
        instances.retain_mut(|instance| {
            let is_lost = self.is_lost(instance);
            instance.ready &= !is_lost;
            let Some(observed) = self.observed(instance).filter(|_| instance.is_live() && !is_lost) else {
                return !(is_lost && instance.stopping);
            };
            if instance.stopping {
                return !matches!(observed.state, State::Stopped | State::Exited);
            }
            instance.ready = observed.state == State::Ready;
            instance.started |=
                matches!(observed.state, State::Starting | State::Ready | State::Unhealthy | State::Exited);
            instance.exit = observed.exit.filter(|_| observed.state == State::Exited);
            instance.is_live() || !instance.is_one_off()
        });
        self.after.instances = instances;
    }

    /// Gives up the instances of a lost node together, so that none of its leases survives. If none can run elsewhere,
    /// they stay, and continue when the node returns.
    fn evict(&mut self) {
        for instance in self.select(|instance| self.is_lost(instance)) {
            if self.node(&instance).is_none() || self.place_elsewhere(&instance).is_ok() {
                self.after.instances.retain(|other| other.node != instance.node || !other.is_live());
            }
        }
        // Services that share a volume must all stop before any of them can start elsewhere.
        let is_exclusive =
            |instance: &Instance| self.before.service_of(instance).is_some_and(|service| service.stop_first);
        for instance in self.select(|instance| is_exclusive(instance) && self.should_move(instance)) {
            self.stop(instance.serial);
        }
    }

    /// Jobs finish on a draining node.
    fn should_move(&self, instance: &Instance) -> bool {
        let is_draining = self.node(instance).is_some_and(|node| node.draining);
        instance.is_live()
            && !self.before.kind.is_batch()
            && !instance.is_one_off()
            && ((is_draining && self.place_elsewhere(instance).is_ok())
                || self.is_misplaced(instance)
                || self.should_follow_device(instance))
    }

    /// Stops the matching instances, each after those of them that depend on it. Returns whether none is left.
    fn stop_in_order(&mut self, matches: impl Fn(&Instance) -> bool) -> bool {
        let (workload, all) = (self.before, self.select(matches));
        let is_needed = |name: &String| {
            let live = all.iter().filter(|other| other.is_live());
            let mut services = live.filter_map(|other| workload.current()?.services.get(&other.service));
            services.any(|service| service.depends_on.contains_key(name))
        };
        for instance in all.iter().filter(|instance| !is_needed(&instance.service)) {
            self.stop(instance.serial);
        }
        all.is_empty()
    }

    /// Stops the instances that are no longer wanted.
    fn stop_surplus(&mut self) {
        let workload = self.before;
        let is_wanted = |instance: &Instance| {
            instance.is_one_off()
                || workload
                    .services()
                    .any(|(name, service)| *name == instance.service && instance.index < service.replicas)
        };
        self.stop_in_order(|instance| workload.status.phase == Phase::Removing || !is_wanted(instance));
    }

    /// Stops the services that the update would stop anyway, so that the snapshot has their last writes.
    fn stop_for_snapshot(&mut self) {
        let workload = self.before;
        let is_replaced = |(name, service): &(&String, &Service)| {
            workload.changes(name, service)
                && service.stop_first
                && service.replicas <= 1
                && self.place(name, service, |other| other.service == **name).is_ok()
        };
        let names: Vec<_> = workload.services().filter(is_replaced).map(|(name, _)| name).collect();
        let are_stopped = self.stop_in_order(|instance| names.contains(&&instance.service));

        // A service that the update removes can also write until it has exited.
        let is_leaving = |instance: &Instance| {
            let is_removed = !workload.services().any(|(name, _)| *name == instance.service);
            is_removed && !instance.is_one_off()
        };
        self.decision.is_data_step_due = are_stopped && !self.after.instances.iter().any(is_leaving);
        self.waiting = Some("waiting for a snapshot of its volumes".into());
    }

    fn stop_for_restore(&mut self) {
        self.decision.is_data_step_due = self.stop_in_order(|_| true);
        let status = &mut self.after.status;
        (status.phase, status.message) = (Phase::Pending, "restoring its volumes".into());
    }

    fn is_current(&self, instance: &Instance, service: &Service) -> bool {
        let is_same = self.before.service_of(instance).is_some_and(|own| own.hash == service.hash);
        // A rollback runs a failed one-time service again.
        let has_failed_before =
            instance.exit.is_some_and(|code| code != 0) && instance.revision > self.before.status.current;
        is_same && !instance.stopping && !has_failed_before && !instance.is_one_off()
    }

    /// Whether every replica of a service has an up-to-date instance that passes `test`.
    fn all_replicas(&self, name: &str, service: &Service, test: impl Fn(&Instance) -> bool) -> bool {
        let passing = self.select(|instance| {
            instance.service == name && self.is_current(instance, service) && test(instance)
        });
        let placed = passing.iter().filter(|instance| !self.is_misplaced(instance));
        (0..service.replicas).all(|index| placed.clone().any(|instance| instance.index == index))
    }

    fn unmet_dependency(&self, service: &Service) -> Option<String> {
        self.before.services().find_map(|(name, other)| {
            let condition = service.depends_on.get(name)?;
            let is_met = self.all_replicas(name, other, |instance| match condition {
                Condition::Started => instance.started,
                Condition::Healthy => instance.ready,
                Condition::Completed => instance.exit == Some(0),
            });
            (!is_met).then(|| format!("waiting for {name} to be {condition}"))
        })
    }

    /// Takes one replica a step towards the current revision.
    fn converge(&mut self, name: &str, service: &Service, index: u32) {
        let instances = self.select(|instance| instance.service == name && instance.index == index);
        let (current, outdated): (Vec<&Instance>, Vec<_>) = instances
            .iter()
            .partition(|instance| self.is_current(instance, service) && !self.should_move(instance));
        let is_replaced = current.iter().any(|instance| is_done(instance));
        for old in outdated.iter().filter(|old| !old.ready || is_replaced) {
            self.stop(old.serial);
        }
        // A cancelled move leaves the replacement beside the original.
        if let [original, replacement] = current[..] {
            let surplus = if original.ready { replacement } else { original };
            self.stop(surplus.serial);
        }
        if current.is_empty()
            && let Err(reason) =
                self.start(name, service, index, outdated.iter().find(|old| old.ready).copied())
        {
            self.waiting.get_or_insert(format!("{name}: {reason}"));
        }
    }

    /// Starts a replica, or stops its `serving` predecessor to make room.
    fn start(
        &mut self,
        name: &str,
        service: &Service,
        index: u32,
        serving: Option<&Instance>,
    ) -> Result<(), String> {
        let siblings =
            self.select(|instance| instance.service == name && instance.is_live() && !instance.is_one_off());
        let is_updating = siblings.iter().any(|other| !other.ready);
        // Only one instance at a time can have the writable layer.
        let layer_node = self.before.layer_node(name, index);
        let is_blocked = (service.stop_first || layer_node.is_some())
            && siblings.iter().any(|other| other.index == index && other.stopping);
        if (serving.is_some() && is_updating)
            || is_blocked
            || service.parallel.is_some_and(|limit| siblings.len() >= limit as usize)
        {
            return Ok(());
        }
        self.unmet_dependency(service).map_or(Ok(()), Err)?;
        let placement = self.place_near_layer(name, service, layer_node, |_| false);
        if let Some(old) = serving.filter(|_| service.stop_first || placement.is_err()) {
            self.place(name, service, |other| other.serial == old.serial)?;
            self.stop(old.serial);
            return Ok(());
        }
        self.add_instance(name, service, index, placement?)
    }

    fn add_instance(
        &mut self,
        name: &str,
        service: &Service,
        index: u32,
        Placement { node, reason }: Placement,
    ) -> Result<(), String> {
        let (live, serial) = (self.select(Instance::is_live), self.after.last_serial + 1);
        let mut usage = self.others.clone();
        usage.add(&self.after, &live);
        if let Some(id) = usage.held_device(&service.needs) {
            return Err(format!("another instance has device {id} open"));
        }
        // At the address of a lost instance, the replacement resets its clients' connections, which would otherwise hang.
        let previous = self.before.instances.iter().filter(|old| old.service == name && old.index == index);
        let reserved =
            |address: &u8| self.before.instances.iter().any(|old| old.is_live() && old.address == *address);
        let mut addresses = previous
            .map(|old| old.address)
            .chain((FIRST_INSTANCE_ADDRESS..u8::MAX).filter(|address| !reserved(address)));
        let address = addresses
            .find(|address| !live.iter().any(|other| other.address == *address))
            .ok_or("no address is free")?;
        let lease = |volume: &String| {
            live.iter().find_map(|other| other.leases.get(volume).copied()).unwrap_or(serial)
        };
        let leases = service.volumes.iter().map(|volume| (volume.clone(), lease(volume))).collect();
        if service.pinned {
            self.after.status.affinity.homes.insert(name.to_owned(), node.clone());
        }
        let revision = self.after.status.current;
        self.after.last_serial = serial;
        self.after.instances.push(Instance {
            serial,
            service: name.to_owned(),
            index,
            revision,
            node,
            reason,
            address,
            leases,
            ..Instance::default()
        });
        Ok(())
    }
}

fn is_done(instance: &Instance) -> bool {
    instance.ready || instance.exit == Some(0)
}
