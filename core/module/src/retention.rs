//! Delays a shorter retention: the limit that it replaces stays in force for the trash period.

use crate::loss::{Loss, Part};
use crate::{Failure, Host};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use stead_event::Timestamp;
use stead_objects::ReadContext;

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
}

impl Periods {
    /// Applies the next revision of the settings.
    pub fn change(&mut self, history_secs: u64, trash_secs: u64, since: Timestamp, context: &ReadContext) {
        // The delay includes held trash periods, so that lowering the trash period first does not skip it.
        let time = context.corrected(since).min(context.retention_now());
        let delay_secs = self.trash.secs_at(time, context);
        self.history.change(history_secs, since, delay_secs);
        self.trash.change(trash_secs, since, delay_secs);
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

/// The loss from lowering a limit of a resource's history. It is delayed if all members support the module's `hold_event`.
pub async fn shorter_history(
    host: &Host,
    resource: String,
    limit: String,
    hold_event: &str,
) -> Result<Loss, Failure> {
    let is_delayed = host.state().is_supported(hold_event).await;
    Ok(Loss {
        tenant: host.context().tenant.to_string(),
        resource,
        part: Part::History,
        detail: format!("its history beyond {limit}"),
        after: periods(host)?.takes_effect(host.context()).filter(|_| is_delayed),
    })
}
