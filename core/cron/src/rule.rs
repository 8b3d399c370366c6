//! The retention rule of a schedule of snapshots or backups.
//!
//! `keep` snapshots at an interval cover a span of time. Additional snapshots, such as those from a period with a shorter
//! interval, do not reduce that span. Lists of creation times are sorted oldest first.

use crate::{Calendar, Retention};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_event::Timestamp;

/// Bounds the work of a forecast.
const MAX_FORECAST_RUNS: usize = 1000;

/// How often a schedule takes snapshots, and how many of them it keeps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// Zero if snapshots are taken only on request.
    pub every_secs: u64,
    /// The number of newest snapshots to keep.
    pub keep: usize,
    /// The cron expression, and the daily, weekly and monthly counts.
    pub calendar: Calendar,
}

impl Rule {
    /// Starts a pass over the snapshots that were created at these times.
    pub fn retention(&self, created: &[Timestamp]) -> Retention {
        let older = created.split_last().map_or(created, |(_, older)| older);
        let mut spaced: Vec<Timestamp> = Vec::new();
        for &time in older {
            if spaced.last().is_none_or(|&last| self.is_next_run(last, time)) {
                spaced.push(time);
            }
        }

        // The newest snapshot always stays, and takes one of the places.
        let mut retention = self.calendar.retention(self.keep);
        retention.spare(spaced.into_iter().rev().take(self.keep.saturating_sub(1)));
        retention
    }

    /// Whether the schedule would have run again by `time`.
    fn is_next_run(&self, last: Timestamp, time: Timestamp) -> bool {
        // The delay between the start of a run and its snapshot varies.
        let min_gap_secs = self.every_secs - self.every_secs.div_ceil(10);
        time >= last.plus_secs(min_gap_secs as i64)
            || time >= self.calendar.next_run(self.every_secs, Some(last), time)
    }

    /// The creation times of the snapshots that stay.
    pub fn kept(&self, created: &[Timestamp]) -> BTreeSet<Timestamp> {
        let mut retention = self.retention(created);
        created.iter().rev().copied().filter(|&time| retention.keep(time)).collect()
    }

    /// Forecasts which of the existing snapshots remain once the schedule has run from `now` until `end`.
    pub fn kept_at(&self, created: &[Timestamp], now: Timestamp, end: Timestamp) -> BTreeSet<Timestamp> {
        let runs = match self.every_secs {
            0 => 0,
            _ => self.keep.min(MAX_FORECAST_RUNS),
        };
        let mut all = created.to_vec();
        for _ in 0..runs {
            let last = all.last().map_or(now, |&last| last.max(now));
            let next = self.calendar.next_run(self.every_secs, Some(last), last);
            if next > end {
                break;
            }
            all.push(next);
        }

        let kept = self.kept(&all);
        created.iter().copied().filter(|time| kept.contains(time)).collect()
    }

    /// Whether any count is lower than in `old`.
    pub fn keeps_fewer_than(&self, old: &Self) -> bool {
        // A count of 1 keeps only the newest snapshot, which always stays.
        let is_lower = |new: u16, old: u16| new.max(1) < old;
        self.keep < old.keep
            || is_lower(self.calendar.keep_daily, old.calendar.keep_daily)
            || is_lower(self.calendar.keep_weekly, old.calendar.keep_weekly)
            || is_lower(self.calendar.keep_monthly, old.calendar.keep_monthly)
    }

    /// Whether this rule may delete a snapshot earlier than `old` would.
    pub fn shortens(&self, old: &Self) -> bool {
        let runs_more_often = match (&self.calendar.cron, &old.calendar.cron) {
            _ if self.every_secs == 0 => false,
            (None, None) => old.every_secs == 0 || self.every_secs < old.every_secs,
            // Two cron expressions cannot be compared by a single interval.
            (new, old) => new != old,
        };

        // In another time zone, other snapshots are the last of their day.
        let moves_periods =
            self.calendar.time_zone != old.calendar.time_zone && old.calendar.extra_snapshots() > 0;
        self.keeps_fewer_than(old) || runs_more_often || moves_periods
    }
}
