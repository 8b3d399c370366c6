//! The running module, and the management of targets.

use crate::friend::Hosting;
use crate::kit::{Destination, Kit};
use crate::repository::Purpose;
use crate::state::{GRANTS, Grant, Removed, Schedule, TARGETS, Target, TargetSet, subject};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use stead_auth::{Caller, Identity};
use stead_cron::Calendar;
use stead_event::{NodeId, Timestamp, Via};
use stead_module::BackupSources;
use stead_module::backup::BackupsSince;
use stead_module::retention::RetentionHeld;
use stead_module::state::{EventKind, Position, Reader, StateError, Table};
use stead_module::{Failure, Host, MemberError, Responses, codes, health};

/// Targets, and friends.
pub const MAX_ENTRIES: usize = 32;
pub const PEER_TIMEOUT: Duration = Duration::from_secs(5);
const DISK_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

pub struct Backups {
    pub host: Host,
    pub hosting: Hosting,
    /// Held by the running restore.
    pub restoring: tokio::sync::Mutex<()>,
    /// The snapshot that was browsed last.
    pub browsed: crate::api::Cache,
    /// The targets with a job on this node.
    pub running: Mutex<BTreeSet<String>>,
    /// The warnings about targets on a data disk, by target name.
    pub disk_warnings: Mutex<BTreeMap<String, health::Check>>,
    /// The scheduled targets that no online node can run, each with the reason.
    pub waiting: Mutex<BTreeMap<String, Failure>>,
    /// The scheduled targets of other nodes whose directory on this node lacks the last snapshot.
    pub outdated: Mutex<BTreeSet<String>>,
    /// Targets that were last changed by this log position belong to the cluster that this one was restored from.
    pub restored_at: Position,
}

stead_module::requests! {
    /// Returns the targets with a job on the receiver.
    BackupsRunning -> BTreeSet<String>;
    /// Returns the bytes that a friend uses, from the member that stores them.
    pub FriendUsage(String) -> Option<u64>;
    /// Deletes the directory of a friend that was removed.
    pub FriendPurge(String) -> ();
}

pub fn invalid(message: impl Into<String>, next: &str) -> Failure {
    Failure::new(codes::INVALID, message).next(next)
}

pub fn not_found(kind: &str, name: &str) -> Failure {
    Failure::new(crate::NOT_FOUND.code, format!("there is no {kind} {name:?}")).next(crate::NOT_FOUND.next)
}

/// The module itself, as the author of its events.
pub fn own_caller() -> Caller {
    Caller::new(Identity::local(crate::NAME), Via { protocol: crate::NAME.into(), ..Via::default() })
}

impl Backups {
    pub fn start(host: &Host) -> Result<(), Failure> {
        let backups = Arc::new(Self {
            host: host.clone(),
            hosting: Hosting::new(host, host.settings::<crate::Settings>()?.directory),
            running: Mutex::default(),
            disk_warnings: Mutex::default(),
            waiting: Mutex::default(),
            outdated: Mutex::default(),
            restoring: Default::default(),
            browsed: Default::default(),
            restored_at: stead_module::stores::restored_at(host.data()),
        });
        // Left by a test or bucket restore that was interrupted.
        let _ = std::fs::remove_dir_all(host.data().join(crate::replay::SCRATCH));
        host.provide(backups.clone());
        let provider = backups.clone();
        host.provide(Arc::new(BackupSources(Box::new(move || provider.sources()))));
        let provider = backups.clone();
        host.provide(Arc::new(BackupsSince(Box::new(move |time| Ok(provider.targets_since(time)?)))));
        host.handle(&backups, |this, BackupsRunning| async move { Ok(this.running.lock().clone()) });
        host.handle(&backups, |this, FriendUsage(name)| async move { Ok(this.friend_usage(&name).await) });
        host.handle(
            &backups,
            |this, FriendPurge(directory)| async move { this.hosting.purge(directory).await },
        );
        host.spawn("friends", backups.clone().host_friends());
        host.spawn("backup-disks", backups.clone().watch_disks());
        let provider = backups.clone();
        host.offer_roles(move || provider.friend_roles());
        crate::placement::start(&backups);
        crate::schedule::start(&backups);
        let registry = host.registry().clone();
        host.health_check(move || {
            let warning = || {
                health::warn(
                    "drill",
                    "this cluster is a restore drill: it runs no workloads or schedules, and sends nothing",
                    "delete it after the test; if it replaces the original, run `stead backup promote`",
                )
            };
            Vec::from_iter(registry.is_drill().then(|| (codes::CLUSTER, warning())))
        });
        Ok(())
    }

    /// This node's view, which may lag.
    pub fn tables(&self) -> Result<Reader, StateError> {
        self.host.state().read_local(&own_caller())
    }

    fn rows<V: serde::de::DeserializeOwned>(&self, table: &Table<V>) -> Result<Vec<(String, V)>, StateError> {
        let rows = self.tables()?.scan(table, b"", None, usize::MAX)?.into_iter();
        Ok(rows.map(|(name, row)| (String::from_utf8_lossy(&name).into_owned(), row)).collect())
    }

    pub fn targets(&self) -> Result<Vec<(String, Target)>, StateError> {
        self.rows(&TARGETS)
    }

    /// The targets that have started a backup since `time`. A failed backup may have stored blocks too.
    fn targets_since(&self, time: Timestamp) -> Result<Vec<String>, StateError> {
        let mut targets = self.targets()?;
        targets.retain(|(_, target)| {
            target
                .jobs
                .get(&crate::state::Job::Backup)
                .is_some_and(|job| job.started.max(job.succeeded) >= Some(time))
        });
        Ok(targets.into_iter().map(|(name, _)| name).collect())
    }

    pub fn grants(&self) -> Result<Vec<(String, Grant)>, StateError> {
        self.rows(&GRANTS)
    }

    pub fn target(&self, name: &str) -> Result<(Target, Kit), Failure> {
        let target = self.tables()?.get(&TARGETS, name)?.ok_or_else(|| not_found("backup target", name))?;
        let kit = self.unseal(&target.sealed)?;
        Ok((target, kit))
    }

    pub fn unseal(&self, sealed: &str) -> Result<Kit, Failure> {
        let text = self.host.context().secrets.unseal(crate::NAME, sealed);
        let text = text.map_err(|error| Failure::new(codes::KEY_FILE, error.to_string()))?;
        let kit = crate::kit::unwrap(&hex::decode(text).unwrap_or_default());
        kit.map_err(|why| Failure::new(crate::BAD_KIT.code, format!("cannot read the target: {why}")))
    }

    /// Appends one event, if its subject has this revision.
    pub async fn append(
        &self,
        caller: &Caller,
        subject: &str,
        revision: Option<Position>,
        event: &impl EventKind,
    ) -> Result<Position, Failure> {
        let mut transaction = self.host.state().transaction(caller);
        revision.into_iter().for_each(|revision| transaction.expect(subject, revision));
        transaction.append(subject, event)?;
        Ok(transaction.commit().await?)
    }

    pub fn is_paused(&self, target: &Target) -> bool {
        target.paused || target.changed.0 <= self.restored_at
    }

    pub fn check_new_target(&self, name: &str) -> Result<(), Failure> {
        stead_location::check_name(name)?;
        let targets = self.targets()?;
        if targets.iter().any(|(other, _)| other == name) {
            return Err(invalid(
                format!("backup target {name} already exists"),
                "choose another name, or use `stead backup target set` or `stead friend accept --renew`",
            ));
        }
        match targets.len() < MAX_ENTRIES {
            true => Ok(()),
            false => Err(invalid(format!("the limit of {MAX_ENTRIES} targets is reached"), "remove one")),
        }
    }

    /// Adds a target with a new key.
    pub async fn add_target(
        &self,
        caller: &Caller,
        name: &str,
        destination: Destination,
        schedule: Schedule,
    ) -> Result<(), Failure> {
        self.check_new_target(name)?;
        let kit = Kit(self.host.context().rng.bytes().into(), destination);
        self.save_target(caller, name, &kit, schedule, false).await
    }

    /// Validates the schedule that a request has for a target.
    pub fn resolve(&self, name: &str, mut schedule: Schedule) -> Result<Schedule, Failure> {
        let is_valid =
            |seconds: Option<u64>| seconds.is_none_or(|seconds| (1..=3650 * 86_400).contains(&seconds));
        if schedule.keep == 0 || !is_valid(schedule.every_secs) || !is_valid(schedule.test_every_secs) {
            return Err(invalid(
                "a target keeps at least one snapshot, and its intervals are from 1 s to 10 years",
                "see `stead backup target --help`",
            ));
        }

        // A stored schedule without rules has the default. One monthly snapshot is the newest, and so adds none.
        if let Some(calendar) = schedule.calendar.as_mut().filter(|calendar| calendar.extra_snapshots() == 0)
        {
            calendar.keep_monthly = 1;
        }

        let timing = |schedule: &Schedule| (schedule.every_secs.unwrap_or(0), schedule.calendar.clone());
        let current = self.tables()?.get(&TARGETS, name)?.map(|target| timing(&target.schedule));
        let (every_secs, calendar) = Calendar::resolve(timing(&schedule), current, self.host.context().now())
            .map_err(|error| invalid(error, "see `stead backup target --help`"))?;
        (schedule.every_secs, schedule.calendar) = (Some(every_secs).filter(|secs| *secs > 0), calendar);
        Ok(schedule)
    }

    /// Adds or changes a target. A new kit is tested first. `resume` takes the backup over.
    pub async fn save_target(
        &self,
        caller: &Caller,
        name: &str,
        kit: &Kit,
        schedule: Schedule,
        resume: bool,
    ) -> Result<(), Failure> {
        let schedule = self.resolve(name, schedule)?;
        let (context, bytes) = (self.host.context(), crate::kit::wrap(kit));
        if bytes.len() > 99 * 15 {
            return Err(invalid(
                "the address and credentials are too long for a recovery kit",
                "use at most 1,400 bytes",
            ));
        }
        let old = self.tables()?.get(&TARGETS, name)?.map(|_| self.target(name)).transpose()?;
        if old.as_ref().is_some_and(|(_, old)| old.0 != kit.0) {
            return Err(StateError::Conflict.into());
        }
        let new_kit = old.as_ref().is_none_or(|(_, old)| old != kit);
        // A friend's new token may lead to a new disk.
        let has_moved = |(target, old): &(Target, Kit)| {
            let is_renewed = matches!((&old.1, &kit.1), (Destination::Friend(old), Destination::Friend(new)) if old.token != new.token);
            target.last_snapshot > 0 && old.1.to_string() != kit.1.to_string() && !is_renewed
        };
        let moved = match old.as_ref().filter(|old| has_moved(old)) {
            Some((target, _)) => Some(self.kit_reading(target, kit, None)?),
            None => None,
        };

        let connector = match kit.directory() {
            Some(root) if new_kit => {
                let directory = moved.as_ref().and_then(Kit::backup_directory);
                self.connector_through(Some(self.choose_owner(directory.as_deref().unwrap_or(root)).await))
            }
            Some(_) if resume => self.connector(name).await?,
            // A new schedule uses no storage, so it works while the owner is offline.
            _ => self.connector_through(None),
        };

        if let Some(newest) = &moved {
            let found =
                async { newest.require_snapshot(&*connector.connect(newest, Purpose::Use).await?).await };
            let next = "correct the address or copy the backup there; to start over, add a new target";
            found.await.map_err(|failure| failure.next(next))?;
        }
        if new_kit && let Destination::Storage(location) = &kit.1 {
            if let stead_location::Location::Dir { path } = location {
                stead_node::backup::check_separate(path, self.host.data())?;
            }
            let tested = async {
                let storage = connector.connect(kit, Purpose::Create).await?;
                stead_remote::probe(&*storage, stead_remote::PROBE_PACK_BYTES, &context.rng)
                    .await
                    .map_err(|error| kit.failure(error))
            };
            tested.await.map_err(|failure| {
                failure.next("correct the options or the storage, and repeat the command")
            })?;
        }
        let sealed = context.secrets.seal(crate::NAME, &hex::encode(bytes), &context.rng);
        let mut owner = None;
        if resume && let Some((target, _)) = &old {
            let claimed =
                crate::owner::claim(&*self.connect(&connector, target, kit).await?, &context.rng).await;
            let next = format!(
                "if the address or the credentials have changed, see `stead backup target set {name} --help`"
            );
            owner = Some(claimed.map_err(|error| kit.failure(error).next(next))?);
        }
        let paused = !resume && old.as_ref().is_some_and(|(target, _)| self.is_paused(target));
        let holds = match &old {
            Some((target, _)) => {
                target.holds.after_change(&target.schedule.rule(), &schedule.rule(), &self.host)?
            }
            None => None,
        };

        let revision = old.map_or(0, |(target, _)| target.changed.0);
        let event = TargetSet { sealed, schedule, paused, new_kit, owner, node: connector.holder };
        let (subject, mut transaction) = (subject("target", name), self.host.state().transaction(caller));
        transaction.expect(&subject, revision);
        if let Some(holds) = holds {
            transaction.append(&subject, &RetentionHeld { holds })?;
        }
        transaction.append(&subject, &event)?;
        transaction.commit().await?;
        // Health should reflect the change at once. After a timeout, the periodic check catches up.
        let _ = tokio::time::timeout(DISK_CHECK_TIMEOUT, self.check_disks()).await;
        Ok(())
    }

    /// Forgets a target and stops its running job. Its backup stays where it is.
    pub async fn remove_target(&self, caller: &Caller, name: &str) -> Result<(), Failure> {
        self.tables()?.get(&TARGETS, name)?.ok_or_else(|| not_found("backup target", name))?;
        self.require_no_archive(name, None)?;
        let mut transaction = self.host.state().transaction(caller);
        for kind in ["target", "job"] {
            transaction.append(&subject(kind, name), &Removed {})?;
        }
        Ok(transaction.commit().await.map(drop)?)
    }

    /// The targets with a running job, once for each reachable member that has one. A new job fences any that this misses.
    pub async fn running_jobs(&self) -> Vec<String> {
        let responses = self.host.request_members(&BackupsRunning, PEER_TIMEOUT).await;
        responses.into_iter().flat_map(|(_, names)| names.unwrap_or_default()).collect()
    }

    /// The number of members that run a job on a target, or may still run its unfinished backup.
    pub async fn busy_members(&self, name: &str) -> usize {
        let responses = self.host.request_members(&BackupsRunning, PEER_TIMEOUT).await;

        // Without an unfinished backup, a broken path between two members must not stop the target's jobs.
        let mut online = Vec::new();
        if self.target(name).is_ok_and(|(target, _)| target.unfinished_backups > 0) {
            let members = self.host.cluster().nodes().await;
            let runners = members.iter().filter(|member| member.up == Some(true) && !member.witness);
            online.extend(runners.map(|member| member.node.clone()));
        }
        count_busy(name, &responses, &online)
    }
}

/// A member of `online` that did not respond counts as busy, because a second job would fence its backup.
fn count_busy(name: &str, responses: &Responses<BTreeSet<String>>, online: &[NodeId]) -> usize {
    let busy = responses.iter().filter(|(node, response)| match response {
        Ok(names) => names.contains(name),
        Err(MemberError::Unreachable) => online.contains(node),
        Err(_) => false,
    });
    busy.count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_member_is_busy_until_it_is_offline() {
        let stalled = NodeId("a".repeat(64));
        let idle = NodeId("b".repeat(64));
        let responses =
            vec![(stalled.clone(), Err(MemberError::Unreachable)), (idle.clone(), Ok(BTreeSet::new()))];

        assert_eq!(count_busy("nas", &responses, &[stalled, idle.clone()]), 1);
        assert_eq!(count_busy("nas", &responses, &[idle]), 0);
    }
}
