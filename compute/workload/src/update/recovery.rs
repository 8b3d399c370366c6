//! Decides what follows a failed update.
//!
//! Old code never starts on data that the new version may have half migrated. Stead restores that data by itself only
//! if everything that could write it has been stopped since the snapshot. If both rules cannot hold, the owner decides.

use super::{AppData, DataSnapshot, Services, Update, has_data};
use crate::sharing::reachable;
use crate::{Condition, Instance, Revision, Service, Workload};
use std::collections::BTreeSet;

/// The response to a failed rollout.
#[derive(Debug, PartialEq)]
pub(crate) enum Recovery {
    /// No earlier code would start on data that the rollout may have changed.
    RollBack,
    /// Only the failed version can have written this data since the snapshot.
    Restore(DataSnapshot),
    /// Either choice could lose data. The text says why a restore could.
    Hold(String),
}

impl Workload {
    /// The services that `client` may connect to, including itself.
    ///
    /// Many files omit `depends_on`, so its absence proves nothing. Only the client's own dependents are excluded.
    fn possible_servers<'a>(&'a self, client: &'a str) -> BTreeSet<&'a str> {
        let mut servers = BTreeSet::from([client]);
        if let Some(all) = self.current().map(|revision| &revision.services) {
            let dependents =
                reachable(all, [client], |(name, _), (_, other)| other.depends_on.contains_key(name));
            servers.extend(all.keys().map(String::as_str).filter(|name| !dependents.contains(name)));
        }
        servers
    }

    /// The settings that a service has had since the stable revision. An update can have several attempts.
    fn versions_of(&self, name: &str) -> Vec<&Service> {
        let status = &self.status;
        let is_recent = |one: &&Revision| Some(one.number) >= status.stable || one.number == status.current;
        self.revisions.iter().filter(is_recent).filter_map(|revision| revision.services.get(name)).collect()
    }

    /// Whether a service is a step that others wait for, such as a migration.
    fn is_one_time(&self, name: &str) -> bool {
        self.services().any(|(_, other)| other.depends_on.get(name) == Some(&Condition::Completed))
    }

    /// Whether a rollback would start a service's stable version, because the update has stopped it.
    fn would_restart(&self, name: &str) -> bool {
        let Some(old) = self.previous_services().and_then(|services| services.get(name)) else {
            return false;
        };
        let is_kept = self.services().any(|(other, new)| other == name && new.hash == old.hash);
        let is_running = |instance: &Instance| {
            instance.service == name
                && instance.is_live()
                && !instance.stopping
                && !instance.is_one_off()
                && self.service_of(instance).is_some_and(|own| own.hash == old.hash)
        };
        !is_kept && !self.instances.iter().any(is_running)
    }
}

impl AppData {
    /// Whether a service can change any stored data.
    pub(crate) fn reaches_data(&self, workload: &Workload, name: &str) -> bool {
        let mut servers = workload.possible_servers(name).into_iter();
        !self.databases.is_empty()
            || servers.any(|server| workload.versions_of(server).into_iter().any(has_data))
    }

    /// A service whose new version may have stopped in the middle of a migration, if `wanted` would start old code.
    pub fn unfinished_migration(&self, workload: &Workload, wanted: &Services) -> Option<&str> {
        let update = self.update.as_ref()?;
        let old = workload.previous_services()?;
        let restarts = |name: &str| {
            let is_reverted =
                old.get(name).zip(wanted.get(name)).is_some_and(|(old, new)| old.hash == new.hash);
            is_reverted && workload.would_restart(name)
        };
        let is_abandoned = |name: &str| match wanted.contains_key(name) {
            true => restarts(name),
            // The update has added this service, which may have migrated the data of the others.
            false => old.keys().any(|other| restarts(other)),
        };

        let mut unfinished = update.begun.difference(&update.finished).map(String::as_str);
        unfinished.find(|name| is_abandoned(name) && self.reaches_data(workload, name))
    }

    /// The services that may have acknowledged a write since the snapshot.
    ///
    /// Any other client, inside or outside the app, can write a volume only through one of these.
    fn writers<'a>(&self, workload: &Workload, update: &'a Update) -> BTreeSet<&'a str> {
        let is_always_reachable = |name: &&String| {
            let versions = workload.versions_of(name);
            self.on_host_network.contains(*name) || versions.iter().any(|one| one.network_owner().is_some())
        };

        let kept_running = update.writers.iter().flatten();
        let served = update.served.iter().filter(|name| !workload.is_one_time(name));
        let unguarded = update.begun.iter().filter(is_always_reachable);
        kept_running.chain(served).chain(unguarded).map(String::as_str).collect()
    }

    pub(crate) fn recovery(&self, workload: &Workload) -> Recovery {
        let (Some(update), Some(old)) = (&self.update, workload.previous_services()) else {
            return Recovery::RollBack;
        };
        if update.begun.is_empty() || !old.keys().any(|name| workload.would_restart(name)) {
            return Recovery::RollBack;
        }

        // The new version can have changed its own data, and that of the services which ran beside it.
        let writers = self.writers(workload, update);
        let reached = update.begun.iter().flat_map(|name| workload.possible_servers(name));
        let mut at_risk = Vec::new();
        for name in reached.filter(|name| writers.contains(name) || update.begun.contains(*name)) {
            // A volume that only the stopped version mounts is intact.
            let has_run = |one: &&Service| {
                writers.contains(name) || old.get(name).is_none_or(|old| old.hash != one.hash)
            };
            at_risk.extend(workload.versions_of(name).into_iter().filter(has_run));
        }
        if at_risk.iter().any(|service| service.pinned) {
            return Recovery::Hold("a host path has no snapshot".into());
        }

        let mut volumes = BTreeSet::from_iter(at_risk.iter().flat_map(|one| one.volumes.iter().cloned()));
        volumes.retain(|volume| old.values().any(|service| service.volumes.contains(volume)));
        if volumes.is_empty() && self.databases.is_empty() {
            return Recovery::RollBack;
        }

        let snapshot = self.snapshot_of(update.from).filter(|_| update.writers.is_some());
        let Some(snapshot) = snapshot.filter(|snapshot| volumes.is_subset(&snapshot.volumes)) else {
            return Recovery::Hold("no snapshot can be restored safely".into());
        };
        let snapshot = DataSnapshot { volumes, ..snapshot.clone() };
        match self.possible_loss(workload, &writers, &snapshot) {
            Some(reason) => Recovery::Hold(reason),
            None => Recovery::Restore(snapshot),
        }
    }

    /// Describes the writes that a restore could take back.
    fn possible_loss(
        &self,
        workload: &Workload,
        writers: &BTreeSet<&str>,
        snapshot: &DataSnapshot,
    ) -> Option<String> {
        for (name, database) in &self.databases {
            if snapshot.databases.get(name) != Some(&database.volume) {
                return Some(format!("the snapshot does not match database {name}"));
            }
            if !database.other_clients.is_empty() {
                let others = database.other_clients.join(" and ");
                return Some(format!("restoring database {name} could take back writes of {others}"));
            }
        }

        let can_write = |name: &&str| {
            let versions = workload.versions_of(name);
            !self.databases.is_empty()
                || versions.iter().any(|one| !one.volumes.is_disjoint(&snapshot.volumes))
        };
        let names = Vec::from_iter(writers.iter().copied().filter(can_write));
        (!names.is_empty()).then(|| format!("a restore could take back writes of {}", names.join(" and ")))
    }

    /// Why a failed update waits for its owner, if it does.
    pub fn hold_reason(&self, workload: &Workload) -> Option<String> {
        match self.recovery(workload) {
            Recovery::Hold(reason) => Some(reason),
            Recovery::RollBack | Recovery::Restore(_) => None,
        }
    }
}
