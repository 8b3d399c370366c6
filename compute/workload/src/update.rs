//! The data of an app across updates: its snapshots, and whether earlier code may run on it.
//!
//! An update takes a snapshot of all volumes before any new instance starts. Changing these functions changes the fold.

mod recovery;

pub(crate) use recovery::Recovery;

use crate::{Phase, Service, Workload, sparse_record};
use std::collections::{BTreeMap, BTreeSet};

/// Snapshots of updates that are kept for each app.
const KEPT_SNAPSHOTS: usize = 3;
/// Snapshots of the data that restores have replaced. They have their own limit, so that they displace no others.
const KEPT_UNDO_SNAPSHOTS: usize = 2;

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
        /// For a managed database: the apps that have used it.
        client_apps: BTreeSet<String>,
        /// For a managed database: a client has connected through a node's port.
        has_outside_clients: bool,
        /// Derived during an update, and not stored: the managed databases of the stable revision, by name.
        #[serde(skip)]
        databases: BTreeMap<String, LinkedDatabase>,
        /// Likewise: the services in the host's network, which clients can reach before they are ready.
        #[serde(skip)]
        on_host_network: BTreeSet<String>,
    }

    /// A managed database that an app uses.
    pub struct LinkedDatabase {
        /// The volume that has its current data.
        volume: String,
        /// Its other clients, as phrases for a message.
        other_clients: Vec<String>,
    }

    /// Snapshots of an app's volumes and managed databases, from one moment.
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
        /// The managed databases, each with the volume that has its snapshot.
        databases: BTreeMap<String, String>,
        /// Its update records which services keep running. Only such a snapshot is restored automatically.
        tracks_writers: bool,
        /// Its volumes could not be frozen together, so those of running services may be moments apart.
        is_staggered: bool,
        /// It has the data that a restore replaced, and not that from before an update.
        is_undo: bool,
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
        /// The services that have run with their old settings, or for a one-off command. `None` if that is unknown.
        writers: Option<BTreeSet<String>>,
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

type Services = BTreeMap<String, Service>;

fn has_data(service: &Service) -> bool {
    service.pinned || !service.volumes.is_empty()
}

impl DataSnapshot {
    /// Starts the name of the snapshot in a database's volume, which the database's own updates must not rotate.
    pub const DATABASE_PREFIX: &str = "client-";

    /// Why it was taken, for people.
    pub fn reason(&self) -> &'static str {
        match self {
            Self { is_undo: true, .. } => "replaced by a restore",
            Self { superseded: true, tracks_writers: false, .. } => "before an update or a restore",
            _ => "before an update",
        }
    }

    /// Its name in the volume of a managed database.
    pub fn name_in_database(&self) -> String {
        format!("{}{}", Self::DATABASE_PREFIX, self.name)
    }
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
        let is_stateful = |old: &Services| old.values().any(has_data) || !self.databases.is_empty();

        !has_begun
            && self.update.is_none()
            && self.restore.is_none()
            && workload.status.phase != Phase::Removing
            && workload.previous_services().is_some_and(is_stateful)
            && workload.services().any(|(name, service)| workload.changes(name, service))
    }

    /// The snapshots that remain once `snapshot` is added.
    pub fn snapshots_with(&self, snapshot: &DataSnapshot) -> Vec<DataSnapshot> {
        let others = self.snapshots.iter().filter(|old| old.name != snapshot.name);
        let mut all = Vec::from_iter(others.chain([snapshot]).cloned());

        // The events of earlier releases must keep their fold.
        if !snapshot.tracks_writers {
            return all[all.len().saturating_sub(KEPT_SNAPSHOTS)..].to_vec();
        }

        let limit = if snapshot.is_undo { KEPT_UNDO_SNAPSHOTS } else { KEPT_SNAPSHOTS };
        let same_kind =
            Vec::from_iter((0..all.len()).filter(|&index| all[index].is_undo == snapshot.is_undo));
        if same_kind.len() > limit {
            // Each failed update adds a snapshot of the same revision, which must not displace that of an earlier one.
            let is_repeated = |&index: &usize| {
                !snapshot.is_undo
                    && same_kind
                        .iter()
                        .any(|&later| later > index && all[later].revision == all[index].revision)
            };
            let expired = same_kind.iter().copied().find(is_repeated).unwrap_or(same_kind[0]);
            all.remove(expired);
        }
        all
    }

    /// Records the snapshot of an update.
    pub fn begin(&mut self, workload: &Workload, snapshot: DataSnapshot) {
        let writers = snapshot.tracks_writers.then(BTreeSet::new);
        self.update = Some(Update { from: snapshot.revision, writers, ..Update::default() });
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

            // Readiness does not matter here: a collector or a worker writes without receiving any traffic.
            if let Some(writers) = &mut update.writers {
                writers.extend((instance.is_live() && (!is_new || instance.is_one_off())).then(name));
            }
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

    /// The latest snapshot of a revision's data. One from before an update comes first.
    pub fn snapshot_of(&self, revision: u32) -> Option<&DataSnapshot> {
        let own = self.snapshots.iter().filter(|snapshot| snapshot.revision == revision);
        own.max_by_key(|snapshot| !snapshot.is_undo)
    }
}
