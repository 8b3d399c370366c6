//! Corrections for timestamps that turned out to be too early. The log is immutable, so expiry applies them on read.
//!
//! Promises: a correction can only delay expiry.

use super::state::{EARLIEST, LATEST, TOLERANCE, is_valid_time};
use serde::{Deserialize, Serialize};

/// Timestamps in `from..=to` may be up to `shift` microseconds too early.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Correction {
    pub from: i64,
    pub to: i64,
    pub shift: i64,
}

impl Correction {
    pub fn is_valid(&self) -> bool {
        is_valid_time(self.from) && is_valid_time(self.to) && (0..LATEST).contains(&self.shift)
    }
}

/// All corrections that a node knows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Corrections {
    /// From local steps that may still be reverted.
    pub pending: Vec<Correction>,
    /// From the system log.
    pub logged: Vec<Correction>,
    /// The last position of the system log that `logged` covers.
    pub position: u64,
    /// Whether an earlier release recently wrote timestamps before [`EARLIEST`].
    pub undated_history: bool,
    /// The first valid time of this state, which replaces timestamps before [`EARLIEST`].
    first_valid_time: Option<i64>,
}

impl Corrections {
    fn all(&self) -> impl Iterator<Item = &Correction> {
        self.pending.iter().chain(&self.logged)
    }

    pub fn is_valid(&self) -> bool {
        self.all().all(Correction::is_valid) && self.first_valid_time.is_none_or(is_valid_time)
    }

    pub fn note_valid_time(&mut self, time: i64) {
        self.first_valid_time = Some(self.first_valid_time.map_or(time, |first| first.min(time)));
    }

    /// Shrinks pending corrections after a backward step: nothing was written later than `time`.
    pub fn revert_to(&mut self, time: i64) {
        self.pending.retain_mut(|correction| {
            correction.shift = correction.shift.min(time - correction.to);
            correction.shift > TOLERANCE
        });
    }

    /// How much too early `timestamp` may be.
    pub fn shift(&self, timestamp: i64, now: i64) -> i64 {
        if timestamp < EARLIEST {
            return self.first_valid_time.unwrap_or(now).saturating_sub(timestamp);
        }
        let matching = self.all().filter(|one| (one.from..=one.to).contains(&timestamp));
        matching.map(|one| one.shift).max().unwrap_or(0)
    }

    /// Every timestamp before the result is still before `limit` once corrected.
    pub fn cutoff(&self, limit: i64) -> i64 {
        if self.undated_history && self.first_valid_time.is_none_or(|first| limit <= first) {
            return 0;
        }
        self.all()
            .filter(|one| one.to + one.shift >= limit)
            .map(|one| one.from.max(limit - one.shift))
            .fold(limit, i64::min)
    }
}
