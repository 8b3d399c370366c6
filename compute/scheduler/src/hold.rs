//! Keeps an app closed until an administrator has set it up, because its first visitor would become its owner.
//!
//! A hold starts in the append that gives the app empty data, and only a release ends it. No member can append these
//! events until all members support them, so an ingress that ignores holds never sees a held app.

pub mod access;

use crate::service::require_administrator;
use crate::state::{SUBJECT, key};
use crate::{Scheduler, Snapshot, invalid};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_module::Failure;
use stead_module::auth::Caller;
use stead_module::state::{EventKind, Position, Schema, StateError, Table, Transaction, Writer, feature};
use stead_volumes::Volumes;
use stead_workload::{DataSnapshot, Deployment, Kind, Revision, Workload, database_app, database_of};

/// By [`key`]. A row goes to the trash with its app.
pub const HOLDS: Table<Hold> = Table::new("holds");

/// The state of an app's hold.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Hold {
    /// The latest deployment asks for a hold whenever the app starts with empty data.
    pub requested: bool,
    /// While the app is held, the position at which the hold began. It also identifies the hold.
    pub since: Option<Position>,
    /// The names of the app's snapshots at the last release. They may precede its setup.
    early_snapshots: BTreeSet<String>,
}

stead_module::events! {
    "hold-configured" HoldConfigured { key: String, requested: bool }
    "held" Held { key: String }
    "released" Released { key: String, snapshots: BTreeSet<String> }
}

fn update(tables: &mut Writer<'_, '_>, key: &str, change: impl FnOnce(&mut Hold)) -> Result<(), StateError> {
    let mut hold = tables.get(&HOLDS, key)?.unwrap_or_default();
    change(&mut hold);
    tables.put(&HOLDS, key, &hold)
}

pub fn with_holds(schema: Schema) -> Schema {
    schema
        .on::<HoldConfigured>(|tables, event| {
            update(tables, &event.data.key, |hold| hold.requested = event.data.requested)
        })
        .on::<Held>(|tables, event| update(tables, &event.data.key, |hold| hold.since = Some(event.position)))
        .on::<Released>(|tables, event| {
            update(tables, &event.data.key, |hold| {
                hold.since = None;
                hold.early_snapshots = event.data.snapshots;
            })
        })
}

/// The part of a deployment that concerns the hold.
pub struct HoldRequest {
    requested: bool,
    /// An app from a backup has its data, so it is held only if it was held then.
    was_held: Option<bool>,
    holdable: Result<(), String>,
    /// The servers of its managed databases.
    databases: BTreeSet<String>,
}

impl HoldRequest {
    pub fn new(deployment: &Deployment, was_held: Option<bool>) -> Self {
        let databases = deployment.options().filter_map(|(_, options)| options.postgres.as_deref());
        Self {
            requested: deployment.hold,
            was_held,
            holdable: deployment.check_holdable(),
            databases: databases.map(database_app).collect(),
        }
    }
}

fn volumes(revision: &Revision) -> BTreeSet<String> {
    revision.services.values().flat_map(|service| service.volumes.iter().cloned()).collect()
}

/// Whether an update replaces a volume with one that does not exist yet. The app may then offer its setup again.
fn starts_over(old: &BTreeSet<String>, new: &BTreeSet<String>, existing: &BTreeSet<String>) -> bool {
    let drops_one = !old.is_subset(new);
    drops_one && new.difference(old).any(|volume| !existing.contains(volume))
}

impl Snapshot {
    pub(crate) fn hold_of(&self, workload: &Workload) -> Hold {
        self.holds.get(&workload.id).cloned().unwrap_or_default()
    }

    /// The id of the app's hold, while it is held.
    pub fn hold_id(&self, workload: &Workload) -> Option<Position> {
        self.holds.get(&workload.id)?.since
    }

    /// Whether only administrators may reach the app.
    pub fn is_held(&self, workload: &Workload) -> bool {
        self.hold_id(workload).is_some()
    }

    /// Whether an update gives an app a managed database that it has never used, in place of another or of a volume.
    fn changes_database(&self, app: &Workload, wanted: &BTreeSet<String>, drops_volume: bool) -> bool {
        let networks = self.networks.get(&app.id).into_iter().flat_map(|all| all.values().flatten());
        let old = BTreeSet::from_iter(networks.filter(|name| database_of(name).is_some()).cloned());
        let is_new = |server: &String| !self.data_of(Kind::App, server).client_apps.contains(&app.name);

        (drops_volume || !old.is_subset(wanted)) && wanted.difference(&old).any(is_new)
    }

    /// Holds an app again if a rollback restores data from before its release.
    pub(crate) fn hold_restored(
        &self,
        app: &Workload,
        restored: &DataSnapshot,
        transaction: &mut Transaction,
    ) -> Result<(), Failure> {
        let hold = self.hold_of(app);
        if hold.since.is_none() && hold.early_snapshots.contains(&restored.name) {
            transaction.append(SUBJECT, &Held { key: key(app.kind, &app.name) })?;
        }
        Ok(())
    }
}

impl Scheduler {
    /// Adds the hold's events to the transaction that commits a revision.
    pub(crate) fn append_hold(
        &self,
        snapshot: &Snapshot,
        (kind, name): (Kind, &str),
        revision: &Revision,
        request: &HoldRequest,
        transaction: &mut Transaction,
    ) -> Result<(), Failure> {
        if request.requested && kind != Kind::App {
            return Err(invalid("only an app can be held"));
        }

        let app = snapshot.find(kind, name).ok();
        let hold = app.map(|app| snapshot.hold_of(app)).unwrap_or_default();
        let begins = match app.zip(app.and_then(Workload::current)) {
            None => request.was_held.unwrap_or(request.requested),
            Some((app, current)) if request.requested && hold.since.is_none() => {
                let existing = self.host.require::<Volumes>()?.names_with_prefix("")?;
                let old = volumes(current);
                let new = volumes(revision);
                starts_over(&old, &new, &existing)
                    || snapshot.changes_database(app, &request.databases, !old.is_subset(&new))
            }
            Some(_) => false,
        };
        if begins || hold.since.is_some() {
            request.holdable.clone().map_err(invalid)?;
        }

        // During a rolling upgrade, a new hold fails the commit, but an ordinary update must still work.
        let needed = feature(self.host.name(), HoldConfigured::KIND);
        let can_record = begins || self.host.cluster().members_lacking(&needed).is_empty();
        if hold.requested != request.requested && can_record {
            let event = HoldConfigured { key: key(kind, name), requested: request.requested };
            transaction.append(SUBJECT, &event)?;
        }
        if begins {
            transaction.append(SUBJECT, &Held { key: key(kind, name) })?;
        }
        Ok(())
    }

    /// Opens a held app to everyone. It does nothing to an app that is not held.
    pub(crate) async fn release(&self, caller: &Caller, name: &str) -> Result<(), Failure> {
        require_administrator(caller, "the first visitor of a released app may become its owner")?;

        let snapshot = self.current().await?;
        if !snapshot.is_held(snapshot.find(Kind::App, name)?) {
            return Ok(());
        }

        self.change(caller, Kind::App, name, |state, _, transaction| {
            let snapshots =
                state.data_of(Kind::App, name).snapshots.into_iter().map(|one| one.name).collect();
            Ok(transaction.append(SUBJECT, &Released { key: key(Kind::App, name), snapshots })?)
        })
        .await
    }
}
