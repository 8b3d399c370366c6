//! The replicated targets, the results of their jobs, and the grants to friends.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_cron::{Calendar, Rule};
use stead_event::{NodeId, Timestamp};
use stead_module::jobs::CalendarSet;
use stead_module::retention::{Holds, RetentionHeld};
use stead_module::state::{EventKind, Position, Schema, StateError, Table, Writer};

/// The number of monthly snapshots that a target keeps by default.
pub const DEFAULT_MONTHS: u16 = 12;

/// By name.
pub const TARGETS: Table<Target> = Table::new("targets");
pub const GRANTS: Table<Grant> = Table::new("grants");

/// Subjects are `target/NAME`, `job/NAME`, `kit/NAME` and `friend/NAME`.
pub fn subject(kind: &str, name: &str) -> String {
    format!("{kind}/{name}")
}

fn name_of(subject: &str) -> &str {
    subject.split_once('/').map_or(subject, |(_, name)| name)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Job {
    /// Adds a snapshot and prunes old ones.
    Backup,
    /// Lists all packs and reads some blocks at random.
    Check,
    /// Restores the log of the newest snapshot, and reads all its data.
    Test,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Schedule {
    /// The interval between backups. Without a cron expression, null turns off all scheduled jobs.
    pub every_secs: Option<u64>,
    /// The interval between test restores.
    pub test_every_secs: Option<u64>,
    /// The number of complete snapshots to keep.
    pub keep: u32,
    /// If a request omits it, the current one stays. A new target keeps 12 monthly snapshots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calendar: Option<Calendar>,
}

impl Schedule {
    /// A schedule without any rule by date has the monthly default.
    pub fn calendar(&self) -> Calendar {
        let mut calendar = self.calendar.clone().unwrap_or_default();
        if calendar.extra_snapshots() == 0 {
            calendar.keep_monthly = DEFAULT_MONTHS;
        }
        calendar
    }

    /// The same schedule, with the default written out.
    pub fn explicit(self) -> Self {
        Self { calendar: Some(self.calendar()), ..self }
    }

    pub fn rule(&self) -> Rule {
        Rule { every_secs: self.every_secs.unwrap_or(0), keep: self.keep as usize, calendar: self.calendar() }
    }
}

impl Default for Schedule {
    fn default() -> Self {
        Self { every_secs: Some(86_400), test_every_secs: Some(30 * 86_400), keep: 30, calendar: None }
            .explicit()
    }
}

/// The result of a job.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Outcome {
    /// The snapshot that was created or tested.
    pub snapshot: Option<u64>,
    /// The data that was copied or read.
    pub bytes: u64,
    pub error: Option<String>,
    pub warning: Option<String>,
    /// Whether the next backup must reread everything, to replace damaged blocks.
    pub damaged: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct JobState {
    /// The start of the latest run, and of the latest successful one.
    #[schemars(with = "Option<String>")]
    pub started: Option<Timestamp>,
    #[schemars(with = "Option<String>")]
    pub succeeded: Option<Timestamp>,
    /// The result of the latest run that finished.
    pub outcome: Option<Outcome>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Target {
    /// The encrypted kit.
    pub sealed: String,
    pub schedule: Schedule,
    /// The log position and the time of the last change.
    pub changed: (Position, Timestamp),
    /// The cluster was restored from a backup, and the operator has not yet taken the target over.
    pub paused: bool,
    pub kit_printed: bool,
    pub jobs: BTreeMap<Job, JobState>,
    /// This cluster's name in [`crate::owner`]; empty if it has never taken the backup over.
    pub owner: String,
    /// The next snapshot need not continue the log of the last one.
    pub taken_over: bool,
    pub last_snapshot: u64,
    pub damaged: bool,
    /// The replaced kits whose backups still exist, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub old_kits: Vec<OldKit>,
    /// The longer schedules that are still in force.
    #[serde(default, skip_serializing_if = "Holds::is_empty")]
    pub holds: Holds<Rule>,
    /// The node that last had the target's directory. It may have left the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// The number of backups that have started since one last finished, with or without an error.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub unfinished_backups: u32,
}

fn is_zero(count: &u32) -> bool {
    *count == 0
}

/// A replaced kit, with the state of its target at that time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OldKit {
    pub sealed: String,
    pub replaced: (Position, Timestamp),
    pub owner: String,
    /// The numbers of the next kit's snapshots continue from here.
    pub last_snapshot: u64,
}

/// The space that a friend may use.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Grant {
    /// The member that stores the data, and its directory there.
    pub node: NodeId,
    pub directory: String,
    /// The SHA-256 of the friend's token, in hexadecimal.
    pub token_hash: String,
    pub quota: u64,
    /// How long deleted objects are kept.
    pub retention_secs: u64,
    /// Longer periods that are still in force, in seconds.
    #[serde(default, skip_serializing_if = "Holds::is_empty")]
    pub holds: Holds<u64>,
    /// Until the invitation is accepted: when it expires.
    pub expires: Option<Timestamp>,
    /// The invitation continues an earlier one, so there may be files.
    pub renewed: bool,
}

#[derive(Serialize, Deserialize)]
pub struct TargetSet {
    pub sealed: String,
    pub schedule: Schedule,
    pub paused: bool,
    /// Whether a kit that was printed earlier is outdated.
    pub new_kit: bool,
    /// Set when the backup is taken over.
    pub owner: Option<String>,
    /// The node that has the directory, if the change has used it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
}

#[derive(Serialize, Deserialize)]
pub struct Removed {}

#[derive(Serialize, Deserialize)]
pub struct KitPrinted {}

stead_module::events! {
    /// A target has a new key.
    "kit-replaced" KitReplaced { sealed: String, paused: bool }
    /// Accompanies a [`Grant`] with a new hold, and keeps out the releases that would ignore it.
    "friend-held" FriendHeld {}
    /// An old kit was printed.
    "old-kit-printed" OldKitPrinted {}
    /// The backups of the kits that were replaced up to this log position are deleted.
    "old-kits-revoked" OldKitsRevoked { through: Position }
}

/// Without an outcome, the job has started.
#[derive(Serialize, Deserialize)]
pub struct JobRan {
    pub job: Job,
    pub outcome: Option<Outcome>,
    /// At the start of a job: the node that has the target's directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
}

impl EventKind for TargetSet {
    const KIND: &'static str = "target-set";
}

impl EventKind for Grant {
    const KIND: &'static str = "friend-set";
}

impl EventKind for Removed {
    const KIND: &'static str = "removed";
    const DELETES: bool = true;
}

impl EventKind for KitPrinted {
    const KIND: &'static str = "kit-printed";
}

impl EventKind for JobRan {
    const KIND: &'static str = "job";
}

fn update(
    tables: &mut Writer<'_, '_>,
    subject: &str,
    change: impl FnOnce(&mut Target),
) -> Result<(), StateError> {
    let Some(mut target) = tables.get(&TARGETS, name_of(subject))? else {
        return Ok(());
    };
    change(&mut target);
    tables.put(&TARGETS, name_of(subject), &target)
}

pub fn schema() -> Schema {
    Schema::new(1)
        .on::<CalendarSet>(|_, _| Ok(()))
        .on::<TargetSet>(|tables, event| {
            let name = name_of(&event.subject);
            let TargetSet { sealed, schedule, paused, new_kit, owner, node } = event.data;
            let old = tables.get(&TARGETS, name)?;
            let kit_printed = !new_kit && old.as_ref().is_some_and(|old| old.kit_printed);
            let taken_over = owner.is_some() || old.as_ref().is_some_and(|old| old.taken_over);
            let owner = owner.or_else(|| Some(old.as_ref()?.owner.clone())).unwrap_or_default();
            let holds = old.as_ref().map(|old| old.holds.clone()).unwrap_or_default();
            // A new kit has a new address, which the previous node may lack.
            let node = node.or_else(|| old.as_ref().filter(|_| !new_kit)?.node.clone());
            let unfinished_backups = old.as_ref().map_or(0, |old| old.unfinished_backups);
            let (jobs, last_snapshot, damaged, old_kits) =
                old.map(|old| (old.jobs, old.last_snapshot, old.damaged, old.old_kits)).unwrap_or_default();
            let changed = (event.position, event.at);
            tables.put(
                &TARGETS,
                name,
                &Target {
                    sealed,
                    schedule,
                    changed,
                    paused,
                    kit_printed,
                    jobs,
                    owner,
                    taken_over,
                    last_snapshot,
                    damaged,
                    old_kits,
                    holds,
                    node,
                    unfinished_backups,
                },
            )
        })
        .on::<RetentionHeld<Rule>>(|tables, event| {
            update(tables, &event.subject, |target| target.holds = event.data.holds)
        })
        .on::<FriendHeld>(|_, _| Ok(()))
        .on::<Grant>(|tables, event| tables.put(&GRANTS, name_of(&event.subject), &event.data))
        .on::<Removed>(|tables, event| match event.subject.split_once('/') {
            Some(("target", name)) => tables.remove(&TARGETS, name),
            Some(("friend", name)) => tables.remove(&GRANTS, name),
            _ => Ok(()),
        })
        .on::<KitPrinted>(|tables, event| update(tables, &event.subject, |target| target.kit_printed = true))
        .on::<KitReplaced>(|tables, event| {
            update(tables, &event.subject, |target| {
                target.replace_kit(event.data, (event.position, event.at))
            })
        })
        .on::<OldKitPrinted>(|_, _| Ok(()))
        .on::<OldKitsRevoked>(|tables, event| {
            update(tables, &event.subject, |target| {
                target.old_kits.retain(|old| old.replaced.0 > event.data.through)
            })
        })
        .on::<JobRan>(|tables, event| {
            update(tables, &event.subject, |target| target.record(event.data, event.at))
        })
}

impl Target {
    fn replace_kit(&mut self, KitReplaced { sealed, paused }: KitReplaced, replaced: (Position, Timestamp)) {
        self.old_kits.push(OldKit {
            sealed: std::mem::replace(&mut self.sealed, sealed),
            replaced,
            owner: self.owner.clone(),
            last_snapshot: self.last_snapshot,
        });
        (self.changed, self.paused, self.kit_printed, self.damaged) = (replaced, paused, false, false);
        // The last backup is still restorable, but the other results describe the old key's objects.
        let succeeded = self.jobs.get(&Job::Backup).and_then(|state| state.succeeded);
        let backup = JobState { succeeded, ..JobState::default() };
        self.jobs = BTreeMap::from([(Job::Backup, backup)]);
    }

    pub fn record(&mut self, JobRan { job, outcome, node }: JobRan, at: Timestamp) {
        self.node = node.or(self.node.take());
        if job == Job::Backup {
            self.unfinished_backups =
                if outcome.is_some() { 0 } else { self.unfinished_backups.saturating_add(1) };
        }

        let state = self.jobs.entry(job).or_default();
        let Some(outcome) = outcome else {
            state.started = Some(at);
            return;
        };
        let succeeded = outcome.error.is_none();
        state.succeeded = if succeeded { state.started } else { state.succeeded };
        state.outcome = Some(outcome.clone());
        self.damaged |= outcome.damaged;
        if job == Job::Backup {
            self.taken_over &= outcome.snapshot.is_none();
            self.last_snapshot = self.last_snapshot.max(outcome.snapshot.unwrap_or(0));
        }
        // The backup has replaced what was damaged. Forgetting the failed jobs makes them due again.
        if job == Job::Backup && succeeded {
            self.damaged = false;
            self.jobs.retain(|_, state| state.outcome.as_ref().is_none_or(|outcome| outcome.error.is_none()));
        }
    }
}
