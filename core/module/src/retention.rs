//! Delays a shorter retention: the limit that it replaces stays in force for the trash period.

mod schedule;

pub use schedule::shorter_schedule;

use crate::loss::{Loss, Part};
use crate::state::EventKind;
use crate::{Failure, Host};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use stead_event::Timestamp;
use stead_objects::ReadContext;

/// A retention that a user can change.
pub trait Limit: Clone + PartialEq {
    /// Whether it may remove data earlier than `old` would.
    fn is_shorter_than(&self, old: &Self) -> bool;
}

/// A period in seconds.
impl Limit for u64 {
    fn is_shorter_than(&self, old: &Self) -> bool {
        self < old
    }
}

/// Stores the holds of its subject, in the transaction that shortens the limit.
///
/// A member that would ignore the holds does not know this kind, so the change is refused until it is upgraded.
#[derive(Serialize, Deserialize)]
pub struct RetentionHeld<T> {
    /// They replace the subject's earlier holds.
    pub holds: Holds<T>,
}

impl<T: Serialize + DeserializeOwned + 'static> EventKind for RetentionHeld<T> {
    const KIND: &'static str = "retention-held";
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Hold<T> {
    limit: T,
    /// The time of the change. Unlike a deadline, it can be corrected after a clock error.
    since: Timestamp,
    delay_secs: u64,
}

impl<T> Hold<T> {
    fn end(&self, context: &ReadContext) -> Timestamp {
        context.corrected(self.since).plus_secs(self.delay_secs as i64)
    }
}

/// Replaced limits, oldest first. Data stays while the configured limit or an active one of these keeps it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Holds<T>(Vec<Hold<T>>);

impl<T> Default for Holds<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Holds<T> {
    /// Keeps a limit that is being lowered in force, and drops the holds that have ended.
    pub fn add(&mut self, limit: T, periods: &Periods, context: &ReadContext) {
        self.0.retain(|hold| hold.end(context) > context.retention_now());
        let delay_secs = periods.trash.in_force(context).as_secs();
        if delay_secs > 0 {
            self.0.push(Hold { limit, since: context.now(), delay_secs });
        }
    }

    /// The limits that still apply.
    pub fn active(&self, context: &ReadContext) -> impl Iterator<Item = &T> {
        self.active_at(context.retention_now(), context)
    }

    fn active_at(&self, time: Timestamp, context: &ReadContext) -> impl Iterator<Item = &T> {
        let active = self.0.iter().filter(move |hold| hold.end(context) > time);
        active.map(|hold| &hold.limit)
    }

    /// The time at which the last active hold ends.
    pub fn until(&self, context: &ReadContext) -> Option<Timestamp> {
        let last = self.0.iter().map(|hold| hold.end(context)).max();
        last.filter(|end| *end > context.retention_now())
    }

    /// Whether there is nothing to store.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<T: Limit> Holds<T> {
    /// The holds to store when `new` replaces `old`, or `None` if they stay as they are.
    pub fn after_change(&self, old: &T, new: &T, host: &Host) -> Result<Option<Self>, Failure> {
        if !new.is_shorter_than(old) {
            return Ok(None);
        }

        let mut holds = self.clone();
        holds.add(old.clone(), &periods(host)?, host.context());
        Ok((holds != *self).then_some(holds))
    }
}

impl Holds<u64> {
    /// The period that applies now.
    pub fn secs_in_force(&self, configured_secs: u64, context: &ReadContext) -> u64 {
        self.active(context).copied().fold(configured_secs, u64::max)
    }
}

/// A retention period in the settings.
#[derive(Clone, Debug, Default)]
pub struct Period {
    /// The period once all holds have ended.
    pub configured_secs: u64,
    /// Whether this node's own settings override the shared value.
    pub is_local: bool,
    /// Earlier periods, in seconds.
    pub holds: Holds<u64>,
}

impl Period {
    /// The period that applies now.
    pub fn in_force(&self, context: &ReadContext) -> Duration {
        Duration::from_secs(self.secs_at(context.retention_now(), context))
    }

    fn secs_at(&self, time: Timestamp, context: &ReadContext) -> u64 {
        let held = self.holds.active_at(time, context).copied();
        held.fold(self.configured_secs, u64::max)
    }

    fn change(&mut self, secs: u64, since: Timestamp, delay_secs: u64) {
        if secs < self.configured_secs {
            self.holds.0.push(Hold { limit: self.configured_secs, since, delay_secs });
        }
        self.configured_secs = secs;
    }
}

/// The retention periods in the settings.
#[derive(Clone, Debug)]
pub struct Periods {
    /// `gc.retention_days`.
    pub history: Period,
    /// `trash.keep_days`.
    pub trash: Period,
    /// `log.keep_days` while `log.archive` is `drop`, and otherwise `u64::MAX`.
    pub log: Period,
}

impl Periods {
    /// Applies the next revision of the settings.
    pub fn change(
        &mut self,
        [history_secs, trash_secs, log_secs]: [u64; 3],
        since: Timestamp,
        context: &ReadContext,
    ) {
        // The delay includes held trash periods, so that lowering the trash period first does not skip it.
        let time = context.corrected(since).min(context.retention_now());
        let delay_secs = self.trash.secs_at(time, context);
        self.history.change(history_secs, since, delay_secs);
        self.trash.change(trash_secs, since, delay_secs);
        self.log.change(log_secs, since, delay_secs);
    }

    /// The time at which a limit that is lowered now takes effect. `None` means at once.
    pub fn takes_effect(&self, context: &ReadContext) -> Option<Timestamp> {
        let delay_secs = self.trash.in_force(context).as_secs();
        (delay_secs > 0).then(|| context.now().plus_secs(delay_secs as i64))
    }

    /// The retention time at which an entry leaves the trash.
    pub fn trash_expiry(&self, deleted: Timestamp, context: &ReadContext) -> Timestamp {
        let deleted = context.corrected(deleted);
        let holds = &self.trash.holds.0;
        let follows_changes = holds.iter().all(|hold| context.corrected(hold.since) < deleted);
        // Disabling the trash applies at once to later deletions.
        if self.trash.configured_secs == 0 && follows_changes {
            return deleted;
        }
        let held = holds.iter().map(|hold| deleted.plus_secs(hold.limit as i64).min(hold.end(context)));
        held.fold(deleted.plus_secs(self.trash.configured_secs as i64), Timestamp::max)
    }
}

/// The service behind [`periods`]. The node provides it.
pub type PeriodSource = Box<dyn Fn(&ReadContext) -> Result<Periods, Failure> + Send + Sync>;

/// The periods as of the log that this node has applied. Catch up before destroying data.
pub fn periods(host: &Host) -> Result<Periods, Failure> {
    let source = host.require::<PeriodSource>()?;
    source(host.context().read_only())
}

/// The loss of a part of a resource when a limit that is lowered now takes effect.
pub fn delayed_loss(host: &Host, resource: String, part: Part, detail: String) -> Result<Loss, Failure> {
    Ok(Loss {
        tenant: host.context().tenant.to_string(),
        resource,
        part,
        detail,
        after: periods(host)?.takes_effect(host.context()),
    })
}

/// The loss from lowering a limit of a resource's history.
pub fn shorter_history(host: &Host, resource: String, limit: String) -> Result<Loss, Failure> {
    delayed_loss(host, resource, Part::History, format!("its history beyond {limit}"))
}
