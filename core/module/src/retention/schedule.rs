//! Delays a shorter schedule of snapshots or backups, and names the snapshots that it will delete.

use super::{Holds, Limit, delayed_loss};
use crate::loss::{Loss, Part};
use crate::{Failure, Host, jobs, text};
use stead_cron::{Retention, Rule};
use stead_event::Timestamp;
use stead_objects::ReadContext;

/// The number of snapshots that a loss names.
const MAX_NAMES: usize = 10;

impl Limit for Rule {
    fn is_shorter_than(&self, old: &Self) -> bool {
        self.shortens(old)
    }
}

impl Holds<Rule> {
    /// Starts a pass over snapshots with these creation times, which are sorted oldest first.
    ///
    /// Besides those of `rule`, it keeps every snapshot from before an active hold, and those of the held rule.
    pub fn retention(&self, rule: &Rule, created: &[Timestamp], context: &ReadContext) -> Retention {
        let mut retention = rule.retention(created);
        for hold in self.0.iter().filter(|hold| hold.end(context) > context.retention_now()) {
            retention.spare(created.iter().copied().filter(|time| *time <= hold.since));
            retention.spare(hold.limit.kept(created));
        }
        retention
    }

    /// The counts of `rule` in words, with the time at which they take effect.
    pub fn describe(&self, rule: &Rule, context: &ReadContext) -> String {
        let counts = rule.calendar.describe_retention(rule.keep);
        let is_waiting = self.active(context).any(|held| rule.shortens(held));
        match self.until(context).filter(|_| is_waiting) {
            Some(time) => format!("{counts} from {}", text::moment(time)),
            None => counts,
        }
    }
}

/// The loss from replacing a resource's rule. `snapshots` has the name and creation time of each, oldest first.
pub fn shorter_schedule(
    host: &Host,
    resource: String,
    old: &Rule,
    new: &Rule,
    snapshots: &[(String, Timestamp)],
) -> Result<Option<Loss>, Failure> {
    if !new.shortens(old) {
        return Ok(None);
    }

    let mut detail = format!("its snapshots beyond {}", new.calendar.describe_retention(new.keep));
    if new.every_secs > 0 {
        detail += &format!(" (taken {})", jobs::describe(new.every_secs, &new.calendar));
    }
    let mut loss = delayed_loss(host, resource, Part::History, detail)?;

    let now = host.context().now();
    let end = loss.after.unwrap_or(now);
    let created = Vec::from_iter(snapshots.iter().map(|(_, time)| *time));
    let kept = new.kept_at(&created, now, end);

    // A change of the timing alone matters only if it covers less time, or costs an existing snapshot.
    let span_secs = |rule: &Rule| rule.every_secs.saturating_mul(rule.keep as u64);
    let covers_less = new.keeps_fewer_than(old) || span_secs(new) < span_secs(old);
    if !covers_less && old.kept_at(&created, now, end).is_subset(&kept) {
        return Ok(None);
    }

    let expired = snapshots.iter().filter(|(_, time)| !kept.contains(time));
    let names = Vec::from_iter(expired.map(|(name, _)| name.as_str()));
    if !names.is_empty() {
        loss.detail += &format!(", including {}", names[..names.len().min(MAX_NAMES)].join(", "));
    }
    if names.len() > MAX_NAMES {
        loss.detail += &format!(" and {} more", names.len() - MAX_NAMES);
    }
    Ok(Some(loss))
}
