//! Restores managed databases together with an app.
//!
//! The server stops, and its next revision runs on a clone of the snapshot. As after a rewind, the replaced volume and
//! its WAL stay in the database's history.

use crate::managed::Databases;
use crate::service::SEAL;
use crate::state::{Deployed, PAYLOADS, Planned, SUBJECT, key, payload_key};
use crate::submit::revision_of;
use crate::{NOT_FOUND, Scheduler, Snapshot, invalid};
use schemars::JsonSchema;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use stead_module::state::Transaction;
use stead_module::{Failure, codes};
use stead_volumes::Volumes;
use stead_workload::{Change, DataSnapshot, Deployment, Kind, Phase, Workload, database_app};

/// The treatment of an app's managed databases in a rollback with data.
#[derive(Clone, Copy, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum DatabaseChoice {
    /// Restores them, which also takes back the writes of their other clients.
    Restore,
    /// Leaves them as they are.
    Keep,
}

impl Snapshot {
    fn server_of(&self, database: &str) -> Option<&Workload> {
        self.find(Kind::App, &database_app(database)).ok().filter(|app| app.status.phase != Phase::Removing)
    }

    /// The volume that a database's clients write to. A rewind replaces it once its recovery has succeeded.
    pub(super) fn volume_of_database(&self, database: &str) -> Option<String> {
        let server = self.server_of(database)?;
        let revision = server.revision(server.status.stable.unwrap_or(server.status.current))?;
        revision.services.values().flat_map(|service| &service.volumes).next().cloned()
    }

    pub(super) fn is_server_stopped(&self, database: &str) -> bool {
        self.server_of(database).is_none_or(|server| {
            server.instances.is_empty() && self.data_of(Kind::App, &server.name).restore.is_none()
        })
    }

    /// Whether an app is waiting for a restore of this database, which must not accept clients meanwhile.
    pub fn is_restoring(&self, database: &str) -> bool {
        self.active().filter(|app| app.status.phase != Phase::Removing).any(|app| {
            let restore = self.data.get(&key(app.kind, &app.name)).and_then(|data| data.restore.as_ref());
            restore.is_some_and(|snapshot| snapshot.databases.contains_key(database))
        })
    }

    /// The snapshots in a database's volume that apps keep for their rollbacks.
    pub fn client_snapshots(&self, volume: &str) -> BTreeSet<String> {
        let all = self.data.values().flat_map(|data| data.snapshots.iter().chain(&data.restore));
        let own = all.filter(|snapshot| snapshot.databases.values().any(|other| other == volume));
        own.map(DataSnapshot::name_in_database).collect()
    }

    /// The part of a snapshot that a rollback restores. A database with other clients needs an explicit choice.
    pub(crate) fn select_restored(
        &self,
        app: &str,
        mut snapshot: DataSnapshot,
        choice: Option<DatabaseChoice>,
    ) -> Result<DataSnapshot, Failure> {
        if choice == Some(DatabaseChoice::Keep) {
            snapshot.databases.clear();
        }

        for database in snapshot.databases.keys().filter(|_| choice.is_none()) {
            let others = self.other_clients(database, app);
            if !others.is_empty() {
                let others = others.join(" and ");
                let message =
                    format!("restoring database {database} would also take back the writes of {others}");
                return Err(Failure::new(codes::CONFLICT, message).next(
                    "add `--databases restore` to accept that, or `--databases keep` to restore only the volumes",
                ));
            }
        }
        Ok(snapshot)
    }
}

impl Scheduler {
    /// Fails unless all parts of a snapshot exist. Call it while the app's databases still run.
    pub(crate) async fn prepare_restore(&self, app: &str, snapshot: &DataSnapshot) -> Result<(), Failure> {
        if snapshot.volumes.is_empty() && snapshot.databases.is_empty() {
            return Err(
                invalid(format!("app {app} has no volumes that can be restored")).next("use --keep-data")
            );
        }

        let volumes = self.host.require::<Volumes>()?;
        for volume in &snapshot.volumes {
            let found = volumes.require_snapshot(volume, &snapshot.name).await;
            found
                .map_err(|failure| failure.next("the snapshot or its volume was deleted; use --keep-data"))?;
        }
        for volume in snapshot.databases.values() {
            let found = volumes.require_snapshot(volume, &snapshot.name_in_database()).await;
            found.map_err(|failure| {
                failure.next("the snapshot or its database was deleted; add `--databases keep`")
            })?;
        }
        self.save_passwords(snapshot).await
    }

    pub(super) async fn save_passwords(&self, snapshot: &DataSnapshot) -> Result<(), Failure> {
        for database in snapshot.databases.keys() {
            let databases = self.host.require::<Arc<dyn Databases>>()?;
            databases.save_passwords(database).await?;
        }
        Ok(())
    }

    /// Adds the events that move each database of a snapshot to a clone of it.
    pub(super) async fn stage_databases(
        &self,
        state: &Snapshot,
        snapshot: &DataSnapshot,
        transaction: &mut Transaction,
    ) -> Result<(), Failure> {
        for (database, volume) in &snapshot.databases {
            let deleted = || Failure::new(NOT_FOUND, format!("database {database} was deleted"));
            let server = state.server_of(database).ok_or_else(deleted)?;
            let databases = self.host.require::<Arc<dyn Databases>>()?;

            let (deployment, events) =
                databases.stage_restore(server, volume, &snapshot.name_in_database()).await?;
            transaction.attach(events);
            self.stage_revision(state, server, deployment, transaction).await?;
        }
        Ok(())
    }

    /// Adds a revision that differs from a server's current one only in its task and its volume.
    async fn stage_revision(
        &self,
        state: &Snapshot,
        server: &Workload,
        mut deployment: Deployment,
        transaction: &mut Transaction,
    ) -> Result<(), Failure> {
        deployment.normalize().map_err(invalid)?;
        self.hash(&mut deployment);
        let revision = revision_of(&deployment, server.current().map(|old| old.summary.clone()), true);

        let key = key(Kind::App, &server.name);
        let row = payload_key(&key, server.status.current);
        let payload = self.host.state().read_local(&self.system)?.get(&PAYLOADS, row)?;
        let mut payload =
            payload.ok_or_else(|| Failure::new(NOT_FOUND, "the server's revision no longer exists"))?;
        let context = self.host.context();
        let tasks = BTreeMap::from_iter(deployment.services.into_iter().map(|(name, one)| (name, one.task)));
        let sealed = context.secrets.seal(SEAL, &serde_json::json!(tasks).to_string(), &context.rng);
        payload.tasks = transaction.put_blob(sealed.as_bytes()).await?;
        transaction.reuse(SUBJECT, state.revision, payload.layers.iter().copied());

        // Without a stable revision, a failed start cannot return the database alone to the replaced data.
        let mut next = server.clone();
        next.deploy(revision.clone());
        next.status.stable = None;
        let change = Change { status: next.status, ..Change::default() };

        let name = server.name.clone();
        transaction.append(
            SUBJECT,
            &Deployed { kind: Kind::App, name, network: server.network, revision, payload },
        )?;
        Ok(transaction.append(SUBJECT, &Planned { key, change })?)
    }
}
