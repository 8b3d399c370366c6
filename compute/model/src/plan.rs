//! One step of reconciliation: failover, draining, rolling updates and rollback.

use crate::{
    Change, Condition, FIRST_INSTANCE_ADDRESS, Instance, Node, Observed, Phase, Placement, Service, State,
    Usage, Workload, place,
};

/// A rollout fails when a new instance has restarted this often.
const MAX_ROLLOUT_RESTARTS: u32 = 2;

struct Planner<'a> {
    before: &'a Workload,
    after: Workload,
    nodes: &'a [Node],
    others: &'a Usage,
    /// The first thing that the workload is waiting for.
    waiting: Option<String>,
}

/// Decides the next change, if any. `others` has the reservations of all other workloads, and `overdue` says that the
/// rollout has exceeded its time limit.
pub fn plan(workload: &Workload, nodes: &[Node], others: &Usage, overdue: bool) -> Option<Change> {
    if workload.is_finished() {
        return None;
    }
    let mut planner = Planner {
        before: workload,
        after: workload.clone(),
        nodes,
        others,
        waiting: None,
    };
    planner.observe();
    planner.evict();
    planner.stop_surplus();
    if workload.status.phase != Phase::Removing {
        for (name, service) in workload.services() {
            (0..service.replicas).for_each(|index| planner.converge(name, service, index));
        }
        planner.update_status(overdue);
    }
    let Workload {
        instances, status, ..
    } = planner.after;
    let is_gone = |old: &&Instance| !instances.iter().any(|new| new.serial == old.serial);
    let remove: Vec<_> = workload
        .instances
        .iter()
        .filter(is_gone)
        .map(|old| old.serial)
        .collect();
    let put: Vec<_> = instances
        .into_iter()
        .filter(|new| !workload.instances.contains(new))
        .collect();
    (!put.is_empty() || !remove.is_empty() || status != workload.status).then_some(Change {
        put,
        remove,
        status,
    })
}

impl<'a> Planner<'a> {
    fn node(&self, instance: &Instance) -> Option<&'a Node> {
        self.nodes.iter().find(|node| node.id == instance.node)
    }

    fn observed(&self, instance: &Instance) -> Option<&'a Observed> {
        self.node(instance)?
            .instances
            .get(&self.before.instance_id(instance))
    }

    fn is_lost(&self, instance: &Instance) -> bool {
        instance.is_live()
            && self
                .node(instance)
                .is_none_or(|node| node.lost.contains(self.before.kind.module()))
    }

    fn select(&self, matches: impl Fn(&Instance) -> bool) -> Vec<Instance> {
        self.after
            .instances
            .iter()
            .filter(|instance| matches(instance))
            .cloned()
            .collect()
    }

    fn stop(&mut self, serial: u32) {
        self.after
            .instances
            .retain(|instance| instance.serial != serial || instance.is_live());
        if let Some(instance) = self
            .after
            .instances
            .iter_mut()
            .find(|instance| instance.serial == serial)
        {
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
            instance.started |= matches!(
                observed.state,
                State::Starting | State::Ready | State::Unhealthy | State::Exited
            );
            instance.exit = observed.exit.filter(|_| observed.state == State::Exited);
            true
        });
        self.after.instances = instances;
    }

    /// Chooses a node as if the instances that match `without` did not exist.
    fn place(
        &self,
        name: &str,
        service: &Service,
        without: impl Fn(&Instance) -> bool,
    ) -> Result<Placement, String> {
        let others = self.select(|instance| instance.is_live() && !without(instance));
        let mut usage = self.others.clone();
        usage.add(&self.after, &others);
        let holders = others.iter().filter(|other| {
            other.leases.keys().any(|volume| service.volumes.contains(volume))
                || (service.network_owner() == Some(&other.service) && !other.stopping)
        });
        let pinned = self
            .after
            .status
            .homes
            .get(name)
            .filter(|home| service.pinned && self.nodes.iter().any(|node| node.id == **home));
        let mut homes = holders.map(|holder| &holder.node).chain(pinned);
        let home = homes.next();
        if homes.any(|other| Some(other) != home) {
            return Err("its volumes are in use on different nodes; run `down`, then `up`".into());
        }
        let replicas = others
            .iter()
            .filter(|other| other.service == name && !other.stopping);
        let replicas: Vec<_> = replicas.map(|other| other.node.as_str()).collect();
        place(
            self.after.kind,
            &service.needs,
            self.nodes,
            &usage,
            &replicas,
            home.map(String::as_str),
        )
    }

    /// Whether the instance's service could run elsewhere once its node is empty.
    fn can_move(&self, instance: &Instance) -> bool {
        let Some(service) = self
            .before
            .current()
            .and_then(|revision| revision.services.get(&instance.service))
        else {
            return true;
        };
        self.place(&instance.service, service, |other| other.node == instance.node)
            .is_ok()
    }

    /// Gives up the instances of a lost node together, so that none of its leases survives. If none can run elsewhere,
    /// they stay, and continue when the node returns.
    fn evict(&mut self) {
        for instance in self.select(|instance| self.is_lost(instance)) {
            if self.node(&instance).is_none() || self.can_move(&instance) {
                self.after
                    .instances
                    .retain(|other| other.node != instance.node || !other.is_live());
            }
        }
        // Services that share a volume must all stop before any of them can start elsewhere.
        let is_exclusive = |instance: &Instance| {
            self.before
                .service_of(instance)
                .is_some_and(|service| service.stop_first)
        };
        for instance in self.select(|instance| is_exclusive(instance) && self.should_move(instance)) {
            self.stop(instance.serial);
        }
    }

    /// Jobs finish on a draining node.
    fn should_move(&self, instance: &Instance) -> bool {
        let is_draining = self.node(instance).is_some_and(|node| node.draining);
        is_draining && instance.is_live() && !self.before.kind.is_batch() && self.can_move(instance)
    }

    /// Stops the instances that are no longer wanted. A removal stops dependent services first.
    fn stop_surplus(&mut self) {
        let (workload, is_removing) = (self.before, self.before.status.phase == Phase::Removing);
        let is_wanted = |instance: &Instance| {
            workload
                .services()
                .any(|(name, service)| *name == instance.service && instance.index < service.replicas)
        };
        let is_needed = |name: &String| {
            let mut services = workload
                .instances
                .iter()
                .filter(|other| other.is_live())
                .filter_map(|other| workload.current()?.services.get(&other.service));
            services.any(|service| service.depends_on.contains_key(name))
        };
        for instance in self.select(|instance| {
            if is_removing {
                !is_needed(&instance.service)
            } else {
                !is_wanted(instance)
            }
        }) {
            self.stop(instance.serial);
        }
    }

    fn is_current(&self, instance: &Instance, service: &Service) -> bool {
        let is_same = self
            .before
            .service_of(instance)
            .is_some_and(|own| own.hash == service.hash);
        // A rollback runs a failed one-time service again.
        let has_failed_before =
            instance.exit.is_some_and(|code| code != 0) && instance.revision > self.before.status.current;
        is_same && !instance.stopping && !has_failed_before
    }

    /// Whether every replica of a service has an up-to-date instance that passes `test`.
    fn all_replicas(&self, name: &str, service: &Service, test: impl Fn(&Instance) -> bool) -> bool {
        let passing = self.select(|instance| {
            instance.service == name && self.is_current(instance, service) && test(instance)
        });
        (0..service.replicas).all(|index| passing.iter().any(|instance| instance.index == index))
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
        let (current, outdated): (Vec<_>, Vec<_>) = instances
            .iter()
            .partition(|instance| self.is_current(instance, service) && !self.should_move(instance));
        let is_replaced = current.iter().any(|instance| is_done(instance));
        for old in outdated.iter().filter(|old| !old.ready || is_replaced) {
            self.stop(old.serial);
        }
        if current.is_empty()
            && let Err(reason) = self.start(
                name,
                service,
                index,
                outdated.iter().find(|old| old.ready).copied(),
            )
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
        let siblings = self.select(|instance| instance.service == name && instance.is_live());
        let is_updating = siblings.iter().any(|other| !other.ready);
        let is_blocked = service.stop_first
            && siblings
                .iter()
                .any(|other| other.index == index && other.stopping);
        if (serving.is_some() && is_updating)
            || is_blocked
            || service
                .parallel
                .is_some_and(|limit| siblings.len() >= limit as usize)
        {
            return Ok(());
        }
        self.unmet_dependency(service).map_or(Ok(()), Err)?;
        let placement = self.place(name, service, |_| false);
        if let Some(old) = serving.filter(|_| service.stop_first || placement.is_err()) {
            self.place(name, service, |other| other.serial == old.serial)?;
            self.stop(old.serial);
            return Ok(());
        }
        let Placement { node, reason } = placement?;
        let (live, serial) = (self.select(Instance::is_live), self.after.last_serial + 1);
        // At the address of a lost instance, the replacement resets its clients' connections, which would otherwise hang.
        let previous = self
            .before
            .instances
            .iter()
            .filter(|old| old.service == name && old.index == index);
        let reserved = |address: &u8| {
            self.before
                .instances
                .iter()
                .any(|old| old.is_live() && old.address == *address)
        };
        let mut addresses = previous
            .map(|old| old.address)
            .chain((FIRST_INSTANCE_ADDRESS..u8::MAX).filter(|address| !reserved(address)));
        let address = addresses
            .find(|address| !live.iter().any(|other| other.address == *address))
            .ok_or("no address is free")?;
        let lease = |volume: &String| {
            live.iter()
                .find_map(|other| other.leases.get(volume).copied())
                .unwrap_or(serial)
        };
        let leases = service
            .volumes
            .iter()
            .map(|volume| (volume.clone(), lease(volume)))
            .collect();
        if service.pinned {
            self.after.status.homes.insert(name.to_owned(), node.clone());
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

    /// The problem of an instance that will probably not become ready.
    fn problem(&self, instance: &Instance) -> Option<String> {
        let problem = match (instance.exit, self.observed(instance)) {
            (Some(0), _) => return None,
            (Some(_), Some(observed)) if !observed.message.is_empty() => observed.message.clone(),
            (Some(code), _) => format!("exited with code {code}"),
            _ if instance.ready || instance.stopping => return None,
            _ if self.is_lost(instance) => {
                let reason = self
                    .node(instance)
                    .and_then(|node| node.offer(self.before.kind).err());
                format!(
                    "its node {}, and no other node fits",
                    reason.as_deref().unwrap_or("is unavailable")
                )
            }
            (_, Some(observed))
                if observed.state == State::Unhealthy || observed.restarts >= MAX_ROLLOUT_RESTARTS =>
            {
                observed.message.clone()
            }
            _ => return None,
        };
        Some(format!("{}: {problem}", instance.label()))
    }

    fn update_status(&mut self, overdue: bool) {
        let (workload, instances) = (self.before, &self.after.instances);
        let all = |test: fn(&Instance) -> bool| {
            workload
                .services()
                .all(|(name, service)| self.all_replicas(name, service, test))
        };
        let (is_complete, has_ended) = (all(is_done), all(|instance| !instance.is_live()));
        let is_settled = is_complete && !instances.iter().any(|instance| instance.stopping);
        let is_current = |instance: &&Instance| {
            workload
                .services()
                .any(|(name, service)| *name == instance.service && self.is_current(instance, service))
        };
        let problem = instances
            .iter()
            .filter(is_current)
            .find_map(|instance| self.problem(instance));
        let (has_started, status) = (
            instances.iter().any(|instance| instance.started),
            &mut self.after.status,
        );
        let has_failed = problem.is_some() || (overdue && !is_complete);
        status.message = problem.or(self.waiting.take()).unwrap_or_default();
        status.phase = match status.phase {
            _ if workload.kind.is_batch() => match (has_ended, is_complete) {
                (true, true) => Phase::Succeeded,
                (true, false) => Phase::Failed,
                _ if has_started => Phase::Running,
                _ => Phase::Pending,
            },
            _ if is_settled => {
                status.stable = Some(status.current);
                if has_ended { Phase::Stopped } else { Phase::Running }
            }
            Phase::Pending if has_failed => {
                if status.message.is_empty() {
                    status.message = "the instances were not ready within the time limit".into();
                }
                match status.stable.filter(|stable| *stable != status.current) {
                    Some(stable) => {
                        status.rollback =
                            Some(format!("revision {} failed: {}", status.current, status.message));
                        status.current = stable;
                        Phase::Pending
                    }
                    None => Phase::Failed,
                }
            }
            // A crash loop has no problem to report while its process runs.
            Phase::Failed if status.message.is_empty() => {
                status.message.clone_from(&workload.status.message);
                Phase::Failed
            }
            Phase::Running | Phase::Stopped if !is_complete => Phase::Degraded,
            phase => phase,
        };
    }
}

fn is_done(instance: &Instance) -> bool {
    instance.ready || instance.exit == Some(0)
}
