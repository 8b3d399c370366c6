//! Chooses the snapshots to keep.
//!
//! Each rule counts only periods that have a snapshot, and never looks at the current time. Neither a long pause nor a
//! wrong clock can therefore expire everything.

use crate::Calendar;
use crate::calendar::zoned;
use jiff::tz::TimeZone;
use std::collections::BTreeSet;
use stead_event::Timestamp;

/// A year, and a day, week or month in it.
type Period = (i16, i16);

/// The state of one pass over snapshots, newest first.
#[derive(Clone, Debug)]
pub struct Retention {
    newest: usize,
    zone: TimeZone,
    /// For days, weeks and months: the limit, and the periods that have their snapshot.
    rules: [(usize, BTreeSet<Period>); 3],
    /// The creation times of the remaining snapshots that stay regardless of the rules.
    spared: BTreeSet<Timestamp>,
}

impl Calendar {
    /// Keeps the `newest` snapshots, at least one, and those of the rules. One snapshot can satisfy several rules.
    pub fn retention(&self, newest: usize) -> Retention {
        Retention {
            newest: newest.max(1),
            zone: self.zone().unwrap_or(TimeZone::UTC),
            rules: [self.keep_daily, self.keep_weekly, self.keep_monthly]
                .map(|limit| (limit.into(), BTreeSet::new())),
            spared: BTreeSet::new(),
        }
    }
}

impl Retention {
    /// Also keeps the snapshots that were created at these times.
    pub fn spare(&mut self, created: impl IntoIterator<Item = Timestamp>) {
        self.spared.extend(created);
    }

    fn periods(&self, created: Timestamp) -> [Period; 3] {
        let date = zoned(created, &self.zone).date();
        let week = date.iso_week_date();
        [
            (date.year(), date.day_of_year()),
            (week.year(), week.week().into()),
            (date.year(), date.month().into()),
        ]
    }

    /// Whether a rule would keep the next snapshot.
    pub fn wants(&self, created: Timestamp) -> bool {
        let mut rules = self.rules.iter().zip(self.periods(created));
        self.newest > 0
            || self.spared.contains(&created)
            || rules.any(|((limit, kept), period)| kept.len() < *limit && !kept.contains(&period))
    }

    /// Like [`Self::wants`], and counts the snapshot.
    pub fn keep(&mut self, created: Timestamp) -> bool {
        let (wanted, periods) = (self.wants(created), self.periods(created));
        self.newest = self.newest.saturating_sub(1);
        self.spared.remove(&created);
        for ((limit, kept), period) in self.rules.iter_mut().zip(periods) {
            if kept.len() < *limit {
                kept.insert(period);
            }
        }
        wanted
    }

    /// Whether no older snapshot can be wanted.
    pub fn is_satisfied(&self) -> bool {
        self.newest == 0
            && self.spared.is_empty()
            && self.rules.iter().all(|(limit, kept)| kept.len() == *limit)
    }
}
