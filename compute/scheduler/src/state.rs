//! Events and tables. All events have one subject, so every decision sees all reservations, ports and addresses.

use crate::hold::{HOLDS, Hold};
use crate::sources::{self, SOURCES, Source, SourceRecorded};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use stead_module::resources::trash;
use stead_module::state::{Blob, Cid, Position, Schema, StateError, Table, Writer};
use stead_workload::{
    AppData, Change, DataSnapshot, Definition, Deployment, Gang, Kind, Phase, Port, Revision, Route, Task,
    Workload,
};

pub const SUBJECT: &str = "workloads";
/// By [`key`].
pub const WORKLOADS: Table<Workload> = Table::new("workloads");
/// By `KEY@REVISION`.
pub const PAYLOADS: Table<Payload> = Table::new("payloads");
/// By [`key`], for the apps that have any.
pub const APP_DATA: Table<AppData> = Table::new("app-data");
/// By [`used_volume_key`], the volumes that an app has mounted since its installation.
pub const USED_VOLUMES: Table<bool> = Table::new("used-volumes");
/// One row, under [`SUBJECT`].
pub const PEERS: Table<Vec<Peer>> = Table::new("peers");

pub fn key(kind: Kind, name: &str) -> String {
    format!("{kind}/{name}")
}

pub fn payload_key(key: &str, revision: u32) -> String {
    format!("{key}@{revision}")
}

pub fn used_volume_key(key: &str, volume: &str) -> String {
    format!("{key}@{volume}")
}

/// The blocks of a revision.
#[derive(Clone, Serialize, Deserialize)]
pub struct Payload {
    /// The sealed JSON of each service's task.
    pub tasks: Blob,
    /// Keeps its images, whatever happens to their tags.
    pub layers: Vec<Cid>,
    /// The networks of each service, which every node needs for its firewall. The app's own start with `/`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub networks: Networks,
    /// The services that clients reach without a published port.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub exposed: BTreeSet<String>,
    /// The settings of a gang, which the planner needs as plain text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gang: Option<Gang>,
    /// The project or the installation of an app.
    #[serde(default, skip_serializing_if = "stead_workload::is_default")]
    pub source: Source,
    /// A rollback has left it, and a later revision has followed. It is no default target.
    #[serde(default, skip_serializing_if = "stead_workload::is_default")]
    pub is_rejected: bool,
}

pub type Networks = BTreeMap<String, BTreeSet<String>>;

/// Joins a revision with its tasks. `None` if one is missing.
pub fn deployment(revision: &Revision, mut tasks: BTreeMap<String, Task>) -> Option<Deployment> {
    let mut services = BTreeMap::new();
    for (name, service) in revision.services.clone() {
        let task = tasks.remove(&name)?;
        services.insert(name, Definition { service, task });
    }

    Some(Deployment { services, timeout_secs: Some(revision.timeout_secs), ..Deployment::default() })
}

/// A node's end of the overlay network.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Peer {
    pub node: String,
    pub public_key: String,
    pub endpoint: Option<String>,
    pub number: u64,
    /// Set if it accepts relayed clients: its own addresses, which it would drop as sources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relay_excludes: Option<Vec<String>>,
}

stead_module::events! {
    "deployed" Deployed { kind: Kind, name: String, network: u8, revision: Revision, payload: Payload }
    /// Only in existing logs.
    "options-used" OptionsUsed { key: String }
    /// Only in existing logs.
    "gang-used" GangUsed { key: String }
    /// Only in existing logs.
    "paths-used" PathsUsed { key: String }
    /// Records a user's move in the history. The `planned` event after it has the destinations.
    "move-used" MoveUsed { key: String }
    "rolled" Rolled { key: String, revision: u32 }
    /// `is_rejected` is false if the owner returns to the revision.
    "revision-rejected" RevisionRejected { key: String, revision: u32, is_rejected: bool }
    /// Gives a service of an earlier revision the sign-in of a later one.
    "sign-in-carried" SignInCarried { key: String, revision: u32, service: String, routes: Vec<Route>, ports: Vec<Port> }
    "scaled" Scaled { key: String, service: String, replicas: u32 }
    "planned" Planned { key: String, change: Change }
    /// Precedes the event that scales the service to zero.
    "stopping" Stopping { key: String, service: String }
    "update-begun" UpdateBegun { key: String, snapshot: DataSnapshot }
    /// Follows the event that makes the snapshot's revision current.
    "restore-requested" RestoreRequested { key: String, snapshot: DataSnapshot, replaced: u32 }
    "restored" Restored { key: String, saved: DataSnapshot }
    "volume-used" VolumeUsed { key: String, volume: String }
    /// A client of the managed database `key`: an app, or else one that connects through a node's port.
    "database-used" DatabaseUsed { key: String, app: Option<String> }
    "removing" Removing { key: String }
    "deleted" Deleted { key: String }
    "peers-changed" PeersChanged { peers: Vec<Peer> }
}

fn store(
    tables: &mut Writer<'_, '_>,
    key: &str,
    workload: &Workload,
    mut data: AppData,
) -> Result<(), StateError> {
    data.observe(workload);
    match stead_workload::is_default(&data) {
        true => tables.remove(&APP_DATA, key)?,
        false => tables.put(&APP_DATA, key, &data)?,
    }
    tables.put(&WORKLOADS, key, workload)
}

fn change(
    tables: &mut Writer<'_, '_>,
    key: &str,
    change: impl FnOnce(&mut Workload, &mut AppData),
) -> Result<(), StateError> {
    let mut workload =
        tables.get(&WORKLOADS, key)?.ok_or_else(|| StateError::invalid("the workload does not exist"))?;
    let mut data = tables.get(&APP_DATA, key)?.unwrap_or_default();
    change(&mut workload, &mut data);
    store(tables, key, &workload, data)
}

/// Changes the payload of a revision, unless the same append has pruned it.
pub fn change_payload(
    tables: &mut Writer<'_, '_>,
    key: &str,
    revision: u32,
    change: impl FnOnce(&mut Payload),
) -> Result<(), StateError> {
    let row = payload_key(key, revision);
    let Some(mut payload) = tables.get(&PAYLOADS, &row)? else { return Ok(()) };
    change(&mut payload);
    tables.put(&PAYLOADS, &row, &payload)
}

/// The key of [`AppData::stopped`].
pub fn stopped_key(revision: u32, service: &str) -> String {
    format!("{revision}/{service}")
}

/// Removes the payloads of all revisions but `kept`.
fn prune(tables: &mut Writer<'_, '_>, key: &str, kept: &[Revision]) -> Result<(), StateError> {
    for (row, _) in tables.scan(&PAYLOADS, format!("{key}@").as_bytes(), None, usize::MAX)? {
        if !kept.iter().any(|revision| row == payload_key(key, revision.number).as_bytes()) {
            tables.remove(&PAYLOADS, row)?;
        }
    }
    Ok(())
}

/// An app or a virtual machine in the trash.
#[derive(Serialize, Deserialize)]
pub struct Trashed {
    pub workload: Workload,
    payloads: Vec<(u32, Payload)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    hold: Option<Hold>,
}

impl trash::Contents for Trashed {
    fn capture(tables: &Writer<'_, '_>, entry: &trash::Entry) -> Result<Self, StateError> {
        let (key, mut payloads) = (entry.resource(), Vec::new());
        let workload = tables
            .get(&WORKLOADS, &key)?
            .ok_or_else(|| StateError::invalid("the workload does not exist"))?;
        for Revision { number, .. } in &workload.revisions {
            payloads
                .extend(tables.get(&PAYLOADS, payload_key(&key, *number))?.map(|payload| (*number, payload)));
        }
        Ok(Self { workload, payloads, hold: tables.get(&HOLDS, &key)? })
    }

    /// A workload keeps its name, which its tasks and volumes contain.
    fn restore(self, tables: &mut Writer<'_, '_>, _: &str, id: Position) -> Result<(), StateError> {
        let others = tables.scan(&WORKLOADS, b"", None, usize::MAX)?;
        let is_free =
            |network: &u8| others.iter().all(|(_, other)| other.is_finished() || other.network != *network);
        let network = (crate::submit::FIRST_NETWORK..=u8::MAX)
            .find(is_free)
            .ok_or_else(|| StateError::invalid("no network is free"))?;
        let mut workload = Workload { id, network, instances: Vec::new(), ..self.workload };
        workload.roll_to(workload.status.current);
        let key = key(workload.kind, &workload.name);
        if let Some(hold) = &self.hold {
            tables.put(&HOLDS, &key, hold)?;
        }
        for (number, payload) in &self.payloads {
            tables.put(&PAYLOADS, payload_key(&key, *number), payload)?;
        }
        tables.put(&WORKLOADS, key, &workload)
    }
}

pub fn schema() -> Schema {
    trash::with_trash::<Trashed>(Schema::new(2))
        .on::<Deployed>(|tables, event| {
            let Deployed { kind, name, network, revision, payload } = event.data;
            let key = key(kind, &name);
            let mut workload = tables.get(&WORKLOADS, &key)?.unwrap_or(Workload {
                kind,
                name,
                network,
                id: event.position,
                ..Workload::default()
            });
            workload.deploy(Revision { at: event.at.to_string(), actor: event.actor.0, ..revision });
            tables.put(&PAYLOADS, payload_key(&key, workload.status.current), &payload)?;
            prune(tables, &key, &workload.revisions)?;
            let data = tables.get(&APP_DATA, &key)?.unwrap_or_default();
            store(tables, &key, &workload, data)
        })
        .on::<OptionsUsed>(|_, _| Ok(()))
        .on::<MoveUsed>(|_, _| Ok(()))
        .on::<SourceRecorded>(|tables, event| tables.put(&SOURCES, &event.data.key, &event.data))
        .on(sources::fold)
        .on::<RevisionRejected>(|tables, event| {
            let RevisionRejected { key, revision, is_rejected } = event.data;
            change_payload(tables, &key, revision, |payload| payload.is_rejected = is_rejected)
        })
        .on::<SignInCarried>(|tables, event| {
            let SignInCarried { key, revision, service, routes, ports } = event.data;
            change(tables, &key, |workload, _| {
                let target = workload.revisions.iter_mut().find(|one| one.number == revision);
                if let Some(service) = target.and_then(|one| one.services.get_mut(&service)) {
                    service.routes = routes;
                    service.ports = ports;
                }
            })
        })
        .on(crate::auto_update::fold)
        // Existing logs may have this event.
        .on::<stead_module::jobs::CalendarSet>(|_, _| Ok(()))
        .on::<GangUsed>(|_, _| Ok(()))
        .on::<PathsUsed>(|_, _| Ok(()))
        .on::<Rolled>(|tables, event| {
            change(tables, &event.data.key, |workload, data| {
                data.restore = None;
                workload.roll_to(event.data.revision)
            })
        })
        .on::<Scaled>(|tables, event| {
            change(tables, &event.data.key, |workload, _| {
                workload.scale(&event.data.service, event.data.replicas)
            })
        })
        .on::<Planned>(|tables, event| {
            change(tables, &event.data.key, |workload, _| workload.apply(event.data.change))
        })
        .on::<Stopping>(|tables, event| {
            change(tables, &event.data.key, |workload, data| {
                let service = workload.services().find(|(name, _)| **name == event.data.service);
                data.stopped.extend(
                    service.map(|(name, service)| {
                        (stopped_key(workload.status.current, name), service.replicas)
                    }),
                );
            })
        })
        .on::<UpdateBegun>(|tables, event| {
            change(tables, &event.data.key, |workload, data| data.begin(workload, event.data.snapshot))
        })
        .on::<RestoreRequested>(|tables, event| {
            change(tables, &event.data.key, |workload, data| {
                // Later code must not return automatically to the restored data.
                workload.status.stable = Some(event.data.snapshot.revision);
                (data.restore, data.replaced) = (Some(event.data.snapshot), event.data.replaced);
            })
        })
        .on::<Restored>(|tables, event| {
            change(tables, &event.data.key, |_, data| data.restored(event.data.saved))
        })
        .on::<VolumeUsed>(|tables, event| {
            tables.put(&USED_VOLUMES, used_volume_key(&event.data.key, &event.data.volume), &true)
        })
        .on::<DatabaseUsed>(|tables, event| {
            change(tables, &event.data.key, |_, data| {
                data.has_outside_clients |= event.data.app.is_none();
                data.client_apps.extend(event.data.app);
            })
        })
        .on::<Removing>(|tables, event| {
            change(tables, &event.data.key, |workload, _| workload.status.phase = Phase::Removing)
        })
        .on::<Deleted>(|tables, event| {
            if let Some(workload) = tables.get(&WORKLOADS, &event.data.key)? {
                sources::keep(tables, &event.data.key, workload.status.current)?;
                change(tables, &event.data.key, |workload, data| data.uninstall(workload))?;
            }
            prune(tables, &event.data.key, &[])?;
            let prefix = used_volume_key(&event.data.key, "");
            for (row, _) in tables.scan(&USED_VOLUMES, prefix.as_bytes(), None, usize::MAX)? {
                tables.remove(&USED_VOLUMES, row)?;
            }
            tables.remove(&crate::auto_update::RUNS, &event.data.key)?;
            tables.remove(&HOLDS, &event.data.key)?;
            tables.remove(&WORKLOADS, event.data.key)
        })
        .on::<PeersChanged>(|tables, event| tables.put(&PEERS, SUBJECT, &event.data.peers))
}
