//! Computes the time until the next GC run.
//!
//! It uses only monotonic clocks, which the caller reads. A wall clock that was set ahead would permanently prune
//! history on all nodes.

use crate::due::SETTLE;
use std::time::Duration;

/// Monotonic clock readings.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clocks {
    /// The node's uptime, without suspend time.
    pub up: Duration,
    /// The machine's total suspend time.
    pub slept: Duration,
}

/// The pause between two collections by themselves.
#[derive(Debug)]
pub(super) struct Pause {
    /// The node's own, from 0 to 1: all disks at work at once would be felt.
    share: f64,
    /// The time since the last run ended.
    age: Duration,
    /// The remaining delay before any run. Suspend time does not count.
    rest: Duration,
    last: Clocks,
}

/// The delay after a start or a wake-up, so that waiting clients are served first.
pub(super) fn settle(period: Duration, share: f64) -> Duration {
    (period / 100).min(SETTLE).mul_f64(0.5 + share)
}

impl Pause {
    /// Resumes a pause that began `age` ago.
    pub fn since(age: Duration, share: f64, now: Clocks) -> Self {
        Self { share, age, rest: Duration::ZERO, last: now }
    }

    /// Advances to `now`, and returns the time until the next run.
    pub fn left(&mut self, now: Clocks, period: Duration) -> Duration {
        let up = now.up.saturating_sub(self.last.up);
        let slept = now.slept.saturating_sub(self.last.slept);
        self.last = now;
        self.age += up + slept;
        self.rest = self.rest.saturating_sub(up);
        // Do not restart a pause in progress, or a machine that wakes for only minutes would never run GC.
        if slept.as_secs() > 0 && self.rest.is_zero() {
            self.rest = settle(period, self.share);
        }
        let lag = (period / 12).mul_f64(self.share);
        (period + lag).saturating_sub(self.age).max(self.rest)
    }

    /// Another node has pruned history: this one collects as if its pause were over.
    pub fn follow(&mut self, period: Duration) {
        self.age = self.age.max(period);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);
    const HOUR: Duration = Duration::from_secs(3600);
    const DAY: Duration = Duration::from_secs(86_400);
    const START: Clocks = Clocks { up: MINUTE, slept: HOUR };

    impl Clocks {
        fn run(self, time: Duration) -> Self {
            let up = self.up + time;
            Self { up, ..self }
        }

        fn sleep(self, time: Duration) -> Self {
            let slept = self.slept + time;
            Self { slept, ..self }
        }
    }

    /// Pauses of three nodes that began so long ago.
    fn three(age: Duration) -> [Pause; 3] {
        [0.0, 0.5, 1.0].map(|share| Pause::since(age, share, START))
    }

    #[test]
    fn nodes_that_began_together_collect_one_after_another() {
        let mut nodes = three(Duration::ZERO);
        let left = nodes.each_mut().map(|pause| pause.left(START, DAY));
        assert_eq!(left, [HOUR * 24, HOUR * 25, HOUR * 26]);
        // The same behind another that has pruned.
        let left = nodes.each_mut().map(|pause| {
            pause.follow(DAY);
            pause.left(START, DAY)
        });
        assert_eq!(left, [Duration::ZERO, HOUR, HOUR * 2]);
    }

    #[test]
    fn what_was_missed_is_due_when_nodes_have_settled_and_a_restart_begins_no_day_anew() {
        let settled = [0.0, 0.5, 1.0].map(|share| settle(DAY, share));
        assert!(settled[0] > MINUTE * 5 && settled[2] < MINUTE * 25);
        assert!(settled[0] + MINUTE * 5 < settled[1] && settled[1] + MINUTE * 5 < settled[2]);
        let left = |age| three(age).map(|mut pause| pause.left(START, DAY));
        assert_eq!(left(HOUR * 40), [Duration::ZERO; 3]);
        assert_eq!(left(HOUR)[0], HOUR * 23);
    }

    #[test]
    fn nodes_that_are_woken_together_serve_first_and_collect_one_after_another() {
        let woken = START.run(HOUR).sleep(DAY * 3).run(MINUTE);
        let mut nodes = three(Duration::ZERO);
        for pause in &mut nodes {
            assert_eq!(pause.left(woken, DAY), settle(DAY, pause.share));
        }
        let [.., mut last] = nodes;
        let mut now = woken;
        for _ in 0..5 {
            now = now.run(MINUTE * 4).sleep(DAY);
            last.left(now, DAY);
        }
        assert!(last.left(now, DAY) < MINUTE * 3, "awake for minutes at a time, it comes to it");
    }
}
