//! Records the clients of managed databases, so that an app's restore never takes back the writes of another.
//!
//! A client is recorded before it can connect, and the record lasts as long as the database.

use crate::bypass::on_host;
use crate::state::{DatabaseUsed, PAYLOADS, Payload, SUBJECT, key, payload_key};
use crate::{Scheduler, Snapshot};
use std::collections::BTreeSet;
use stead_module::Failure;
use stead_module::state::{EventKind, Reader, feature};
use stead_workload::{AppData, Kind, LinkedDatabase, Phase, database_app, database_of};

impl Snapshot {
    /// The records that the coordinator must commit before it starts any instance.
    pub(crate) fn unrecorded_clients(&self) -> Vec<DatabaseUsed> {
        let mut events = Vec::new();
        for server in self.active().filter(|one| one.status.phase != Phase::Removing) {
            let Some(database) = database_of(&server.name) else { continue };
            let recorded = self.data_of(Kind::App, &server.name).client_apps;
            for app in self.clients_of(database).into_iter().filter(|app| !recorded.contains(*app)) {
                events.push(DatabaseUsed { key: key(Kind::App, &server.name), app: Some(app.to_owned()) });
            }
        }
        events
    }

    /// The present and past clients of a database besides `app`, as phrases for a message.
    pub(super) fn other_clients(&self, database: &str, app: &str) -> Vec<String> {
        let server = self.data_of(Kind::App, &database_app(database));
        let mut apps = BTreeSet::from_iter(self.clients_of(database));
        apps.extend(server.client_apps.iter().map(String::as_str));

        let others = apps.into_iter().filter(|other| *other != app).map(|other| format!("app {other}"));
        others.chain(server.has_outside_clients.then(|| "outside clients".to_owned())).collect()
    }

    /// Fills in the derived fields of [`AppData`] for the apps that are being updated.
    pub(crate) fn derive_updates(&mut self, tables: &Reader) -> Result<(), Failure> {
        let mut derived = Vec::new();
        for app in self.workloads.iter().filter(|one| one.kind == Kind::App) {
            let status = &app.status;
            let Some(stable) = status.stable.filter(|stable| *stable != status.current) else { continue };

            let key = key(Kind::App, &app.name);
            let stable = tables.get(&PAYLOADS, payload_key(&key, stable))?;
            let current = tables.get(&PAYLOADS, payload_key(&key, status.current))?;
            if let Some((stable, current)) = stable.zip(current) {
                derived.push((key, self.data_in_update(&app.name, &stable, &current)));
            }
        }
        self.data.extend(derived);
        Ok(())
    }

    fn data_in_update(&self, app: &str, stable: &Payload, current: &Payload) -> AppData {
        let mut data = self.data_of(Kind::App, app);

        let networks = stable.networks.values().flatten().filter(|network| *network != app);
        for database in networks.filter_map(|network| database_of(network)) {
            // The record also proves that every member can restore databases.
            let is_recorded = self.data_of(Kind::App, &database_app(database)).client_apps.contains(app);
            if let Some(volume) = self.volume_of_database(database).filter(|_| is_recorded) {
                let other_clients = self.other_clients(database, app);
                data.databases.insert(database.to_owned(), LinkedDatabase { volume, other_clients });
            }
        }

        data.on_host_network = on_host(&current.exposed, &current.networks);
        data
    }
}

impl Scheduler {
    /// Whether every member records the clients of databases and the writers of updates.
    pub(crate) fn records_clients(&self) -> bool {
        self.host.cluster().members_lacking(&feature(self.host.name(), DatabaseUsed::KIND)).is_empty()
    }

    /// Must succeed before a connection through a node's port is forwarded. Only the first one writes to the log.
    pub async fn record_outside_client(&self, database: &str) -> Result<(), Failure> {
        let app = database_app(database);
        if self.snapshot()?.data_of(Kind::App, &app).has_outside_clients || !self.records_clients() {
            return Ok(());
        }

        let event = DatabaseUsed { key: key(Kind::App, &app), app: None };
        self.change(&self.system, Kind::App, &app, |_, _, transaction| {
            Ok(transaction.append(SUBJECT, &event)?)
        })
        .await
    }
}
