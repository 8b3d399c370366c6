//! Snapshots before updates, and rollbacks with or without data.
//!
//! A snapshot or a restore changes all volumes of an app and the app itself in one append.

use crate::rpc::Warning;
use crate::service::{Snapshot, check_not_removing};
use crate::state::{RestoreRequested, Restored, Rolled, SUBJECT, Scaled, UpdateBegun, key, stopped_key};
use crate::{NOT_FOUND, Scheduler};
use std::collections::BTreeSet;
use stead_module::auth::Caller;
use stead_module::state::StateError;
use stead_module::{Failure, codes};
use stead_volumes::{ROLLBACK_SNAPSHOT_PREFIX, Volumes};
use stead_workload::{AppData, DataSnapshot, Kind, Phase, Revision, VolumeOrigin, Workload};

/// A busy volume can write a checkpoint between the preparation of an append and its commit.
const MAX_ATTEMPTS: usize = 10;

/// The data that a rollback leaves in the volumes.
#[derive(Clone, Copy, PartialEq)]
pub enum Data {
    /// The current data, unless a migration may be unfinished.
    CurrentIfSafe,
    Current,
    /// The snapshot that was taken when the revision was replaced.
    Restored,
}

/// Refuses a revision that would run on a restore in progress, or on data that later code has left half migrated.
pub fn check_data(data: &AppData, workload: &Workload, revision: &Revision) -> Result<(), Failure> {
    let name = &workload.name;
    if data.restore.is_some() {
        return Err(Failure::new(codes::CONFLICT, format!("the volumes of app {name} are being restored"))
            .next(format!("wait, or cancel it with `stead app rollback {name} --to REVISION --keep-data`")));
    }
    match data.unfinished_migration(workload, &revision.services) {
        None => Ok(()),
        Some(service) => Err(Failure::new(
            codes::CONFLICT,
            format!("the new version of {service} never became ready, so its data may be half migrated"),
        )
        .next(format!(
            "run `stead app rollback {name} --with-data`, or `--keep-data` if the data is intact"
        ))),
    }
}

/// Refuses a revision that would replace imported data with its old copy on the host.
fn check_imports(workload: &Workload, revision: &Revision) -> Result<(), Failure> {
    let mut volumes = workload.services().filter_map(|(name, new)| {
        let old = revision.services.get(name).filter(|old| old.pinned)?;
        new.volumes
            .difference(&old.volumes)
            .find(|volume| VolumeOrigin::Directory.matches(&workload.name, volume))
    });
    volumes.next().map_or(Ok(()), |volume| {
        Err(Failure::new(
            codes::CONFLICT,
            format!(
                "revision {} uses a host path, whose current data is in volume {volume}",
                revision.number
            ),
        )
        .next("install the earlier Compose file, or add --keep-data to use the old copy on the host"))
    })
}

/// The revision for a rollback, and its snapshot if the data is restored.
pub fn target<'a>(
    workload: &'a Workload,
    data: &AppData,
    to: Option<u32>,
    mode: Data,
) -> Result<(&'a Revision, Option<DataSnapshot>), Failure> {
    let (name, current) = (&workload.name, workload.status.current);
    let missing = |what: &str| {
        Failure::new(NOT_FOUND, format!("app {name} has no such {what} to roll back to"))
            .next(format!("run `stead app show {name}`"))
    };
    if mode == Data::Restored {
        let is_wanted = |one: &&DataSnapshot| to.map_or(!one.superseded, |to| one.revision == to);
        let snapshot = data.snapshots.iter().rfind(is_wanted).ok_or_else(|| missing("snapshot"))?;
        return Ok((
            workload.revision(snapshot.revision).ok_or_else(|| missing("revision"))?,
            Some(snapshot.clone()),
        ));
    }
    let is_wanted = |one: &&Revision| to.map_or(one.completed && one.number < current, |to| one.number == to);
    Ok((workload.revisions.iter().rfind(is_wanted).ok_or_else(|| missing("revision"))?, None))
}

impl Scheduler {
    /// Rolls out a retained revision: by default, the latest earlier one that was rolled out completely.
    pub(crate) async fn roll_back(
        &self,
        caller: &Caller,
        name: &str,
        to: Option<u32>,
        mode: Data,
    ) -> Result<(), Failure> {
        crate::managed::refuse(name)?;
        let state = self.current().await?;
        if let (_, Some(snapshot)) =
            target(state.find(Kind::App, name)?, &state.data_of(Kind::App, name), to, mode)?
        {
            if snapshot.volumes.is_empty() {
                return Err(crate::invalid(format!("app {name} has no volumes that can be restored"))
                    .next("use --keep-data"));
            }
            for volume in &snapshot.volumes {
                self.host.require::<Volumes>()?.require_snapshot(volume, &snapshot.name).await.map_err(
                    |failure| failure.next("the snapshot or its volume was deleted; use --keep-data"),
                )?;
            }
        }
        let change = self.change(caller, Kind::App, name, |state, workload, transaction| {
            check_not_removing(workload)?;
            let (data, key) = (state.data_of(Kind::App, name), key(Kind::App, name));
            let (revision, snapshot) = target(workload, &data, to, mode)?;
            state.check_claims(Kind::App, name, revision)?;
            self.check_shared_hosts(state, caller, (Kind::App, name), revision)?;
            if mode == Data::CurrentIfSafe {
                check_data(&data, workload, revision).and(check_imports(workload, revision))?;
            }
            transaction.append(SUBJECT, &Rolled { key: key.clone(), revision: revision.number })?;
            // A revision that was stopped for its update runs again.
            for (service, _) in revision.services.iter().filter(|(_, service)| service.replicas == 0) {
                if let Some(&replicas) = data
                    .stopped
                    .get(&stopped_key(revision.number, service))
                    .filter(|_| workload.status.phase != Phase::Stopped)
                {
                    transaction
                        .append(SUBJECT, &Scaled { key: key.clone(), service: service.clone(), replicas })?;
                }
            }
            if let Some(snapshot) = snapshot {
                let replaced = if data.restore.is_some() { data.replaced } else { workload.status.current };
                transaction.append(SUBJECT, &RestoreRequested { key, snapshot, replaced })?;
            }
            Ok(())
        });
        change.await
    }

    /// Takes the snapshot or performs the restore that an app is waiting for, if any.
    pub(crate) async fn run_data_step(&self, name: &str) -> Result<(), Failure> {
        let result = self.try_data_step(name).await;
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
        let (volumes, first) = (self.host.require::<Volumes>()?, self.current().await?);
        let Some(mut new) = next_snapshot(&first, name) else {
            return Ok(());
        };
        let wanted = new.clone();
        new.name = format!("{ROLLBACK_SNAPSHOT_PREFIX}{}-{}", new.revision, first.revision);
        new.volumes = volumes.sync_for_snapshots(&wanted.volumes).await?;
        for _ in 0..MAX_ATTEMPTS {
            let state = self.current().await?;
            if next_snapshot(&state, name).as_ref() != Some(&wanted) {
                return Ok(());
            }
            let (data, key) = (state.data_of(Kind::App, name), key(Kind::App, name));
            let kept = Vec::from_iter(data.snapshots_with(&new).into_iter().map(|snapshot| snapshot.name));
            let mut transaction = self.host.state().transaction(&self.system);
            transaction.expect(SUBJECT, state.revision);
            let restored = data.restore.as_ref();
            for volume in restored.map_or(&new.volumes, |snapshot| &snapshot.volumes) {
                let events = volumes.stage_snapshot(
                    volume,
                    &new.name,
                    &kept,
                    restored.map(|snapshot| snapshot.name.as_str()),
                );
                transaction.attach(events.await?);
            }
            match restored {
                Some(_) => transaction.append(SUBJECT, &Restored { key, saved: new.clone() })?,
                None => transaction.append(SUBJECT, &UpdateBegun { key, snapshot: new.clone() })?,
            }
            match transaction.commit().await {
                Err(StateError::Conflict) => {}
                result => return Ok(result.map(drop)?),
            }
        }
        Err(StateError::Conflict.into())
    }
}

/// The snapshot that an app is waiting for, without a name. A restore first keeps the data that it replaces.
fn next_snapshot(state: &Snapshot, name: &str) -> Option<DataSnapshot> {
    let (workload, data, mut snapshot) =
        (state.find(Kind::App, name).ok()?, state.data_of(Kind::App, name), DataSnapshot::default());
    if let Some(restored) = &data.restore {
        (snapshot.revision, snapshot.volumes, snapshot.superseded) =
            (data.replaced, restored.volumes.clone(), true);
        return workload.instances.is_empty().then_some(snapshot);
    }
    snapshot.revision = workload.status.stable.filter(|_| data.needs_snapshot(workload))?;
    let services = workload.revision(snapshot.revision)?.services.values();
    snapshot.volumes = BTreeSet::from_iter(services.flat_map(|service| service.volumes.iter().cloned()));
    Some(snapshot)
}
