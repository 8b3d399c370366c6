//! Decides which clock to follow. Pure; all times are microseconds since the Unix epoch.

use super::correction::{Correction, Corrections};
use serde::{Deserialize, Serialize};
use stead_client::wire::ClockSource;

pub(super) const SECOND: i64 = 1_000_000;
pub(super) const DAY: i64 = 86_400 * SECOND;
/// Precedes the first release, so every earlier timestamp is wrong. Never raise it: stored data depends on it.
pub(super) const EARLIEST: i64 = 1_780_000_000 * SECOND;
/// The year 10000, which RFC 3339 cannot express.
pub(super) const LATEST: i64 = 253_402_300_800 * SECOND;
/// A first start after this date needs confirmation. Keep it about five years after the release date.
const LATEST_FIRST_START: i64 = 1_940_000_000 * SECOND;
/// Clocks that differ by no more than this agree.
pub(super) const TOLERANCE: i64 = 60 * SECOND;
/// The maximum age of a peer's sample.
pub(super) const SAMPLE_AGE: i64 = 3 * SECOND;
/// The largest forward step that timestamps follow without confirmation.
pub(super) const MAX_STEP: i64 = 100 * DAY;
/// Speed of retention time while it catches up, relative to monotonic time.
pub(super) const CATCH_UP_RATE: i64 = 2;
/// Running time during which a much earlier clock overrides an unconfirmed first start.
const PROBATION: i64 = 7 * DAY;

/// One node's clocks at one instant.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Sample {
    pub system: i64,
    pub time: i64,
    pub retention: i64,
    /// Whether `time` follows a clock.
    pub synchronized: bool,
}

/// The contents of `clock.json`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct State {
    /// Cluster time.
    pub time: i64,
    /// Retention time; never ahead of `time`.
    pub retention: i64,
    /// The last confirmed time plus the running time since: a lower bound of the real time.
    pub floor: i64,
    /// False until a clock or the log has provided a valid time.
    pub initialized: bool,
    pub source: ClockSource,
    pub corrections: Corrections,
    /// The first timestamp that a forward step would show to be too early.
    window_start: i64,
    /// The sum of unconfirmed backward steps.
    setback: i64,
    /// The remainder of [`PROBATION`].
    probation: i64,
    /// Whether this process has evaluated a clock. Until then, a forward step is downtime.
    #[serde(skip)]
    pub observed: bool,
}

impl Default for State {
    fn default() -> Self {
        Self {
            time: EARLIEST,
            retention: EARLIEST,
            floor: EARLIEST,
            initialized: false,
            source: ClockSource::System,
            corrections: Corrections::default(),
            window_start: EARLIEST,
            setback: 0,
            probation: PROBATION,
            observed: false,
        }
    }
}

pub(super) fn is_valid_time(time: i64) -> bool {
    (EARLIEST..LATEST).contains(&time)
}

pub(super) fn agree(a: i64, b: i64) -> bool {
    a.abs_diff(b) <= TOLERANCE.unsigned_abs()
}

/// The earliest of a majority of system clocks that agree. One clock is never a quorum.
pub(super) fn quorum_time(system: i64, peers: &[Sample], members: usize) -> Option<i64> {
    let clocks = peers.iter().map(|peer| peer.system).chain([system]);
    let mut clocks: Vec<i64> = clocks.filter(|&clock| is_valid_time(clock)).collect();
    clocks.sort_unstable();
    let quorum = (members / 2 + 1).max(2);
    let group = clocks.windows(quorum).rfind(|group| agree(group[0], group[quorum - 1]))?;
    Some(group[0])
}

impl State {
    /// Whether a loaded state is usable.
    pub fn is_valid(&self) -> bool {
        let times = [self.time, self.retention, self.floor, self.window_start];
        times.into_iter().all(is_valid_time) && self.retention <= self.time && self.corrections.is_valid()
    }

    pub fn was_set_back(&self) -> bool {
        self.setback > 0
    }

    pub fn is_synchronized(&self) -> bool {
        self.observed && self.source != ClockSource::Holdover
    }

    /// Cluster time and retention time after an interval. The hardware clock measures suspend time, so it is
    /// treated like downtime.
    pub fn project(&self, awake: i64, suspended: i64) -> (i64, i64) {
        let time = self.time + awake + if suspended <= MAX_STEP { suspended } else { 0 };
        let rate = if self.is_synchronized() { CATCH_UP_RATE } else { 1 };
        (time, time.min(self.retention + awake * rate))
    }

    pub fn advance(&mut self, awake: i64, suspended: i64) {
        (self.time, self.retention) = self.project(awake, suspended);
        self.floor += awake;
        self.probation = self.probation.saturating_sub(awake).max(0);
    }

    /// Whether timestamps may follow a clock that nothing else confirms.
    pub fn is_plausible(&self, clock: i64) -> bool {
        if !self.initialized {
            return (EARLIEST..LATEST_FIRST_START).contains(&clock);
        }
        let wrong_first_start = self.probation > 0 && clock < self.time - 360 * DAY;
        // A day of slack covers drift, and hardware clocks that were set to local time.
        let in_range = (self.floor - DAY..=self.time + MAX_STEP).contains(&clock);
        is_valid_time(clock) && (in_range || wrong_first_start)
    }

    /// Evaluates the system clock and the samples of the peers that responded.
    pub fn observe(&mut self, system: i64, peers: &[Sample], members: usize) {
        if !self.observed && self.source != ClockSource::Holdover && self.setback == 0 {
            self.window_start = self.time;
        }
        if let Some(time) = quorum_time(system, peers, members) {
            self.confirm(time, system);
            if self.source == ClockSource::System {
                self.source = ClockSource::Quorum;
            }
        } else if let Some(time) = self.nearest_clock(system, peers, members) {
            let first_start = !self.initialized && members == 1;
            self.follow(time, system);
            if first_start {
                (self.retention, self.floor) = (self.time, self.time);
            }
            // A peer's retention time obeys the same rules, and covers this node's downtime.
            for peer in peers.iter().filter(|peer| agree(peer.time, time)) {
                self.retention = self.retention.max(peer.retention).min(self.time);
            }
        } else {
            self.source = ClockSource::Holdover;
        }
        self.observed = true;
    }

    /// Without a quorum, selects the acceptable clock that requires the smallest step.
    fn nearest_clock(&self, system: i64, peers: &[Sample], members: usize) -> Option<i64> {
        // Losing contact with the peers does not make a rejected clock right.
        if self.observed && self.source == ClockSource::Peers && peers.is_empty() && members > 1 {
            return Some(self.time);
        }
        let clocks = peers.iter().map(|peer| peer.system).chain([system]);
        let cluster_times = peers.iter().filter(|peer| peer.synchronized).map(|peer| peer.time);
        clocks
            .filter(|&clock| self.is_plausible(clock))
            .chain(cluster_times.filter(|&time| is_valid_time(time) && time >= self.floor - DAY))
            .min_by_key(|time| time.abs_diff(self.time))
    }

    /// Accepts a time from a quorum or the operator, for retention too.
    pub fn confirm(&mut self, time: i64, system: i64) {
        self.follow(time, system);
        self.floor = time.min(self.time);
        self.retention = self.retention.max(self.floor);
        (self.setback, self.probation) = (0, 0);
    }

    fn follow(&mut self, time: i64, system: i64) {
        let (target, source) = if agree(time, system) && is_valid_time(system) {
            (system, ClockSource::System)
        } else if (self.time - SAMPLE_AGE..self.time).contains(&time) {
            // Network delay must not move timestamps backward.
            (self.time, ClockSource::Peers)
        } else {
            (time, ClockSource::Peers)
        };
        self.record_step(target);
        self.corrections.note_valid_time(target);
        (self.time, self.source, self.initialized) = (target, source, true);
        self.retention = self.retention.min(target);
        self.floor = self.floor.min(target);
    }

    /// Records which timestamps a step to `target` shows to be too early.
    fn record_step(&mut self, target: i64) {
        let shift = target - self.time;
        if shift < -TOLERANCE {
            self.corrections.revert_to(target);
            self.setback = self.setback.saturating_sub(shift);
            self.window_start = target;
        }
        let undoes_setback = self.setback > 0 && shift >= self.setback - TOLERANCE;
        let downtime = !self.observed && self.source != ClockSource::Holdover && !undoes_setback;
        if shift > TOLERANCE && !downtime {
            self.corrections.pending.push(Correction {
                from: self.window_start,
                // Timestamps may deviate this much from the monotonic projection.
                to: self.time + SECOND,
                shift,
            });
            self.setback = 0;
        }
        if shift > TOLERANCE && self.setback == 0 {
            self.window_start = target;
        }
    }
}
