//! Delays between retries.

use crate::Rng;
use std::time::Duration;

/// A delay that grows exponentially with consecutive failures.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    factor: u32,
}

impl Backoff {
    /// Doubles from `first` to `max`.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, factor: 2 }
    }

    /// Grows by another factor.
    #[must_use]
    pub const fn factor(self, factor: u32) -> Self {
        Self { factor, ..self }
    }

    /// The longest delay after this many failures, counted from 1.
    pub fn limit(self, failures: u32) -> Duration {
        self.first.saturating_mul(self.factor.saturating_pow(failures.saturating_sub(1))).min(self.max)
    }

    /// From 75 to 100% of the limit, so that nodes which failed together do not retry together.
    pub fn delay(self, failures: u32, rng: &Rng) -> Duration {
        self.limit(failures) / 1000 * (750 + rng.below(251) as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn delays_double_up_to_the_limit_and_vary() {
        let (backoff, rng) = (Backoff::new(Duration::from_secs(1), Duration::from_secs(60)), Rng::seeded(1));
        assert_eq!(
            [1, 2, 6, 7, u32::MAX].map(|failures| backoff.limit(failures).as_secs()),
            [1, 2, 32, 60, 60]
        );
        let delays = BTreeSet::from_iter((0..5000).map(|_| backoff.delay(7, &rng).as_secs()));
        assert_eq!(delays, (45..=60).collect());
    }
}
