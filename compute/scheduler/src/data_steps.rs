//! The snapshot before an update, and the restore of a rollback.
//!
//! A snapshot or a restore changes all volumes of an app, its managed databases and the app itself in one append.

mod clients;
mod databases;

pub(crate) use databases::DatabaseChoice;

use crate::Scheduler;
use crate::rpc::Warning;
use crate::service::Snapshot;
use crate::state::{Restored, SUBJECT, UpdateBegun, key};
use std::collections::BTreeSet;
use stead_module::Failure;
use stead_module::state::{StateError, Transaction};
use stead_volumes::{ROLLBACK_SNAPSHOT_PREFIX, Volumes};
use stead_workload::{DataSnapshot, Kind, database_app};

/// A busy volume can write a checkpoint between the preparation of an append and its commit.
const MAX_ATTEMPTS: usize = 10;

impl Scheduler {
    /// Takes the snapshot or performs the restore that an app is waiting for, if any.
    pub(crate) async fn run_data_step(&self, name: &str) -> Result<(), Failure> {
        let result = Box::pin(self.try_data_step(name)).await;
        let mut errors = self.data_errors.lock();
        match &result {
            Ok(()) => errors.remove(name),
            Err(failure) => errors.insert(name.to_owned(), failure.message.clone()),
        };
        result
    }

    /// The failures of the snapshots and restores that apps are still waiting for.
    pub(crate) fn data_warnings(&self) -> Vec<Warning> {
        let (state, mut errors) = (self.snapshot().unwrap_or_default(), self.data_errors.lock());
        errors.retain(|name, _| next_snapshot(&state, name).is_some());
        let warn = |(name, error): (&String, &String)| Warning {
            workload: state.find(Kind::App, name).ok().map(|workload| workload.id),
            text: format!("cannot take or restore a snapshot of app {name}: {error}"),
        };
        errors.iter().map(warn).collect()
    }

    async fn try_data_step(&self, name: &str) -> Result<(), Failure> {
        let volumes = self.host.require::<Volumes>()?;
        let first = self.current().await?;
        let Some(wanted) = next_snapshot(&first, name) else {
            return Ok(());
        };
        let mut new = wanted.clone();
        new.name = format!("{ROLLBACK_SNAPSHOT_PREFIX}{}-{}", new.revision, first.revision);
        new.tracks_writers = self.records_clients();
        new.is_undo = new.tracks_writers && wanted.superseded;
        self.save_passwords(&wanted).await?;

        let all = BTreeSet::from_iter(wanted.volumes.iter().chain(wanted.databases.values()).cloned());
        let frozen = volumes.freeze_together(&all).await?;
        let synced = volumes.sync_for_snapshots(&all).await?;
        new.volumes.retain(|volume| synced.contains(volume));
        new.databases.retain(|_, volume| synced.contains(volume));

        for _ in 0..MAX_ATTEMPTS {
            // An instance that has ended meanwhile may have written after the checkpoint, and would not count as a writer.
            let state = self.current().await?;
            let has_changed = !live_instances(&first, name).is_subset(&live_instances(&state, name));
            if has_changed || next_snapshot(&state, name).as_ref() != Some(&wanted) {
                return Ok(());
            }

            new.is_staggered = new.tracks_writers && !frozen.is_intact();
            match Box::pin(self.stage_data_step(&state, name, &new)).await?.commit().await {
                Err(StateError::Conflict) => {}
                result => return Ok(result.map(drop)?),
            }
        }
        Err(StateError::Conflict.into())
    }

    /// The transaction that takes the snapshot `new`, and then performs the restore that the app is waiting for.
    async fn stage_data_step(
        &self,
        state: &Snapshot,
        name: &str,
        new: &DataSnapshot,
    ) -> Result<Transaction, Failure> {
        let volumes = self.host.require::<Volumes>()?;
        let data = state.data_of(Kind::App, name);
        let restored = data.restore.as_ref();
        let mut transaction = self.host.state().transaction(&self.system);
        transaction.expect(SUBJECT, state.revision);

        let kept = names(data.snapshots_with(new));
        for volume in restored.map_or(&new.volumes, |snapshot| &snapshot.volumes) {
            let source = restored.map(|snapshot| snapshot.name.as_str());
            transaction.attach(volumes.stage_snapshot(volume, &new.name, &kept, source).await?);
        }
        for (database, volume) in &new.databases {
            let own = names(state.data_of(Kind::App, &database_app(database)).snapshots);
            transaction.attach(volumes.stage_snapshot(volume, &new.name_in_database(), &own, None).await?);
        }

        let key = key(Kind::App, name);
        match restored {
            Some(snapshot) => {
                self.stage_databases(state, snapshot, &mut transaction).await?;
                transaction.append(SUBJECT, &Restored { key, saved: new.clone() })?;
            }
            None => transaction.append(SUBJECT, &UpdateBegun { key, snapshot: new.clone() })?,
        }
        Ok(transaction)
    }
}

fn names(snapshots: Vec<DataSnapshot>) -> Vec<String> {
    snapshots.into_iter().map(|snapshot| snapshot.name).collect()
}

fn live_instances(state: &Snapshot, name: &str) -> BTreeSet<u32> {
    let instances = state.find(Kind::App, name).into_iter().flat_map(|app| &app.instances);
    instances.filter(|instance| instance.is_live()).map(|instance| instance.serial).collect()
}

/// The snapshot that an app is waiting for, without a name. A restore first keeps the data that it replaces.
fn next_snapshot(state: &Snapshot, name: &str) -> Option<DataSnapshot> {
    let workload = state.find(Kind::App, name).ok()?;
    let data = state.data_of(Kind::App, name);
    let with_volume = |database: &String| Some((database.clone(), state.volume_of_database(database)?));

    if let Some(restored) = &data.restore {
        let are_servers_stopped = restored.databases.keys().all(|database| state.is_server_stopped(database));
        return (workload.instances.is_empty() && are_servers_stopped).then(|| DataSnapshot {
            revision: data.replaced,
            volumes: restored.volumes.clone(),
            databases: restored.databases.keys().filter_map(with_volume).collect(),
            superseded: true,
            ..DataSnapshot::default()
        });
    }

    let revision = workload.status.stable.filter(|_| data.needs_snapshot(workload))?;
    let services = workload.revision(revision)?.services.values();
    Some(DataSnapshot {
        revision,
        volumes: services.flat_map(|service| service.volumes.iter().cloned()).collect(),
        databases: data.databases.keys().filter_map(with_volume).collect(),
        ..DataSnapshot::default()
    })
}
