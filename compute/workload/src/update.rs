//! The data of an app across updates: its snapshots, and whether earlier code may run on it.
//!
//! An update takes a snapshot of all volumes before any new instance starts. Changing these functions changes the fold.

use crate::sharing::reachable;
use crate::{Instance, Phase, Service, Workload, sparse_record};
use std::collections::{BTreeMap, BTreeSet};

/// Snapshots that are kept for each app.
const KEPT_SNAPSHOTS: usize = 3;

sparse_record! {
    /// The stored state of an app's data. It outlives the app.
    pub struct AppData {
        /// The retained snapshots, oldest first.
        snapshots: Vec<DataSnapshot>,
        /// The rollout that has left the stable revision.
        update: Option<Update>,
        /// The restore that must finish before any instance starts.
        restore: Option<DataSnapshot>,
        /// The revision whose data that restore replaces.
        replaced: u32,
        /// The replicas that services had before they were stopped, by `REVISION/SERVICE`.
        stopped: BTreeMap<String, u32>,
        /// The host data of the app's earlier installations.
        homes: Vec<Home>,
    }

    /// Snapshots of an app's volumes that have one name.
    #[schemars(rename = "AppSnapshot")]
    pub struct DataSnapshot {
        /// The name in each volume.
        name: String,
        /// The revision whose data it holds.
        revision: u32,
        /// The volumes.
        volumes: BTreeSet<String>,
        /// It was restored, or was taken before a restore. A rollback uses it only if its revision is named.
        superseded: bool,
    }

    /// The progress of a rollout since its snapshot.
    pub struct Update {
        /// The stable revision.
        from: u32,
        /// The services that have had an instance with new settings.
        begun: BTreeSet<String>,
        /// Those of them whose instance has become ready, or has exited with code 0.
        finished: BTreeSet<String>,
        /// The services that have had a ready instance of any revision.
        served: BTreeSet<String>,
    }

    /// The node that has a service's host data.
    pub struct Home {
        /// The service.
        service: String,
        /// The host paths that it uses, and the text of its leases.
        paths: BTreeSet<String>,
        /// The node id.
        node: String,
    }
}

/// The response to a failed rollout.
#[derive(Debug, PartialEq)]
pub(crate) enum Recovery {
    /// No earlier code would start on data that the rollout may have changed.
    RollBack,
    /// No client has reached these volumes since the snapshot.
    Restore(DataSnapshot),
    /// Either choice could lose data, so the user decides.
    Hold,
}

type Services = BTreeMap<String, Service>;

fn has_data(service: &Service) -> bool {
    service.pinned || !service.volumes.is_empty()
}

/// Whether a service may connect to another. A service that nothing depends on may be used by all, unless it has
/// dependencies itself, as a front end or a worker does.
fn uses(all: &Services, (_, client): (&str, &Service), (name, server): (&str, &Service)) -> bool {
    client.depends_on.contains_key(name) || (!has_dependents(all, name) && server.depends_on.is_empty())
}

fn has_dependents(all: &Services, name: &str) -> bool {
    all.values().any(|other| other.depends_on.contains_key(name))
}

impl Workload {
    /// The services of the stable revision, while another revision is current.
    pub(crate) fn previous_services(&self) -> Option<&Services> {
        let stable = self.status.stable.filter(|stable| *stable != self.status.current)?;
        Some(&self.revision(stable)?.services)
    }

    /// Whether the rollout adds or changes a service.
    pub(crate) fn changes(&self, name: &str, service: &Service) -> bool {
        self.previous_services().is_some_and(|old| old.get(name).is_none_or(|old| old.hash != service.hash))
    }

    /// The services whose data one of `clients` can change.
    pub(crate) fn data_services<'a>(
        &'a self,
        clients: impl IntoIterator<Item = &'a str>,
    ) -> Vec<(&'a str, &'a Service)> {
        let Some(all) = self.current().map(|revision| &revision.services) else {
            return Vec::new();
        };
        let used = reachable(all, clients, |client, server| uses(all, client, server));
        used.into_iter().map(|name| (name, &all[name])).filter(|(_, service)| has_data(service)).collect()
    }

    /// The pinned services of all retained revisions, newest first.
    pub fn homes(&self) -> Vec<Home> {
        let services = self.revisions.iter().rev().flat_map(|revision| &revision.services);
        let home = |(name, service): (&String, &Service)| {
            Some(Home {
                service: name.clone(),
                paths: service.needs.stored_paths(),
                node: self.status.affinity.homes.get(name).filter(|_| service.pinned)?.clone(),
            })
        };
        services.filter_map(home).collect()
    }
}

impl AppData {
    /// Whether the rollout must wait for a snapshot.
    pub fn needs_snapshot(&self, workload: &Workload) -> bool {
        // A rollout that began without a snapshot may already have changed the data.
        let has_begun = workload.instances.iter().any(|instance| {
            instance.revision == workload.status.current
                && workload.service_of(instance).is_some_and(|own| workload.changes(&instance.service, own))
        });
        !has_begun
            && self.update.is_none()
            && self.restore.is_none()
            && workload.status.phase != Phase::Removing
            && workload.previous_services().is_some_and(|old| old.values().any(has_data))
            && workload.services().any(|(name, service)| workload.changes(name, service))
    }

    /// The snapshots that remain once `snapshot` is added.
    pub fn snapshots_with(&self, snapshot: &DataSnapshot) -> Vec<DataSnapshot> {
        let others = self.snapshots.iter().filter(|old| old.name != snapshot.name);
        let all = Vec::from_iter(others.chain([snapshot]).cloned());
        all[all.len().saturating_sub(KEPT_SNAPSHOTS)..].to_vec()
    }

    /// Records the snapshot of an update.
    pub fn begin(&mut self, workload: &Workload, snapshot: DataSnapshot) {
        self.update = Some(Update { from: snapshot.revision, ..Update::default() });
        self.snapshots = self.snapshots_with(&snapshot);
        self.observe(workload);
    }

    /// Records a restore, which has kept the data that it replaced as `saved`.
    pub fn restored(&mut self, saved: DataSnapshot) {
        let restored = self.restore.take().unwrap_or_default();
        self.snapshots = self.snapshots_with(&saved);
        self.snapshots.iter_mut().for_each(|snapshot| snapshot.superseded |= snapshot.name == restored.name);
    }

    /// Follows every change of the workload.
    pub fn observe(&mut self, workload: &Workload) {
        self.update.take_if(|_| workload.previous_services().is_none());
        self.stopped.retain(|key, _| {
            let mut revisions = workload.revisions.iter();
            revisions.any(|revision| key.split('/').next() == Some(&revision.number.to_string()))
        });
        let Some(update) = &mut self.update else { return };
        for instance in &workload.instances {
            let name = || instance.service.clone();
            let is_new =
                workload.service_of(instance).is_some_and(|own| workload.changes(&instance.service, own));
            update.begun.extend(is_new.then(name));
            update.finished.extend(
                (is_new && (instance.ready || instance.exit == Some(0)) && !instance.is_one_off()).then(name),
            );
            update.served.extend(instance.ready.then(name));
        }
    }

    /// Keeps only what the next installation needs.
    pub fn uninstall(&mut self, workload: &Workload) {
        let mut homes = workload.homes();
        homes.append(&mut self.homes);
        let mut seen = BTreeSet::new();
        homes.retain(|home| seen.insert((home.service.clone(), home.paths.clone())));
        // Every release must fold this event with the same limit.
        homes.truncate(50);
        *self = Self { homes, ..Self::default() };
    }

    /// The latest snapshot of a revision's data.
    pub fn snapshot_of(&self, revision: u32) -> Option<&DataSnapshot> {
        self.snapshots.iter().rfind(|snapshot| snapshot.revision == revision)
    }

    /// Whether no instance with a service's stable settings runs any more.
    fn would_restart(workload: &Workload, name: &str) -> bool {
        let is_old = |instance: &Instance| {
            instance.service == name
                && instance.is_live()
                && !instance.stopping
                && workload.service_of(instance).is_some_and(|own| !workload.changes(name, own))
        };
        workload.previous_services().is_some_and(|old| old.contains_key(name))
            && !workload.instances.iter().any(is_old)
    }

    /// A service whose new version may have stopped in the middle of a migration, and whose stable version is in `wanted`.
    pub fn unfinished_migration(&self, workload: &Workload, wanted: &Services) -> Option<&str> {
        let (update, old) = self.update.as_ref().zip(workload.previous_services())?;
        let is_reverted =
            |name: &str| old.get(name).zip(wanted.get(name)).is_some_and(|(old, new)| old.hash == new.hash);
        let mut unfinished = update.begun.difference(&update.finished).map(String::as_str);
        unfinished.find(|name| {
            is_reverted(name)
                && Self::would_restart(workload, name)
                && !workload.data_services([*name]).is_empty()
        })
    }

    /// `exposed` names the services that other apps can reach.
    pub(crate) fn recovery(&self, workload: &Workload, exposed: &BTreeSet<String>) -> Recovery {
        let (Some(update), Some(current)) = (&self.update, workload.current()) else {
            return Recovery::RollBack;
        };
        let at_risk = workload.data_services(update.begun.iter().map(String::as_str));
        let was_stopped = |name: &String| {
            !workload.data_services([name.as_str()]).is_empty() && Self::would_restart(workload, name)
        };
        // A one-time migration can also be new, and leave the data to services that have been stopped for the update.
        let is_waiting =
            |(name, service): (&String, &Service)| workload.changes(name, service) && was_stopped(name);
        if at_risk.is_empty() || !current.services.iter().any(is_waiting) {
            return Recovery::RollBack;
        }
        let all = &current.services;
        let is_entrance = |(name, service): &(&String, &Service)| {
            update.served.contains(*name) && (service.claims().next().is_some() || exposed.contains(*name))
        };
        let entrances = all.iter().filter(is_entrance).map(|(name, _)| name.as_str());
        let reached = reachable(all, entrances, |(_, client), (name, _)| {
            update.served.contains(name)
                && (client.depends_on.contains_key(name) || !has_dependents(all, name))
        });
        let old = workload.previous_services().into_iter().flat_map(BTreeMap::values);
        let known = BTreeSet::from_iter(old.flat_map(|service| service.volumes.iter().cloned()));
        let volumes =
            &BTreeSet::from_iter(at_risk.iter().flat_map(|(_, service)| service.volumes.iter().cloned()))
                & &known;
        let is_lossless = at_risk.iter().all(|(_, service)| !service.pinned)
            && reached.iter().all(|name| all[*name].volumes.is_disjoint(&volumes));
        match self.snapshot_of(update.from) {
            _ if is_lossless && volumes.is_empty() => Recovery::RollBack,
            Some(snapshot) if is_lossless && volumes.is_subset(&snapshot.volumes) => {
                Recovery::Restore(DataSnapshot { volumes, ..snapshot.clone() })
            }
            _ => Recovery::Hold,
        }
    }
}
