//! Whether a lease to read can be relied on.
//!
//! Owns: how long this machine had slept when a quorum confirmed last that this node leads. Its clocks stand still while it
//! sleeps, so that a lease seems to last which others saw run out, and another may lead since.

use parking_lot::Mutex;
use std::time::Duration;
use stead_runtime::Clock;

/// Tolerance for the skew between two successive clock readings.
const MOMENT: Duration = Duration::from_millis(10);

pub(crate) struct Awake {
    clock: Clock,
    confirmed: Mutex<Duration>,
}

impl Awake {
    /// No lease is older than this.
    pub(crate) fn new(clock: Clock) -> Self {
        let confirmed = Mutex::new(clock.slept());
        Self { clock, confirmed }
    }

    /// The machine's total suspend time. Read it before asking a quorum, and pass it to `confirm` afterwards.
    pub(crate) fn slept(&self) -> Duration {
        self.clock.slept()
    }

    /// Records that a quorum confirmed this node's leadership. `slept` is the suspend time before the request.
    pub(crate) fn confirm(&self, slept: Duration) {
        *self.confirmed.lock() = slept;
    }

    /// Whether the machine was awake since a quorum confirmed that this node leads.
    pub(crate) fn since_confirmed(&self) -> bool {
        self.slept() < *self.confirmed.lock() + MOMENT
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::start;
    use crate::testing::{Fake, options};
    use stead_runtime::ManualTime;

    #[tokio::test(flavor = "multi_thread")]
    async fn after_the_machine_slept_a_quorum_is_asked_before_a_lease_counts_again() {
        let dir = tempfile::tempdir().expect("a directory");
        let time = ManualTime::new(1_800_000_000_000_000);
        let mut options = options(dir.path());
        options.clock = Clock::from_source(time.clone());
        let log = start(options, Box::new(Fake::default()), None).await.expect("starts");
        assert!(log.consensus.awake.since_confirmed());
        time.sleep(Duration::from_secs(2));
        assert!(!log.consensus.awake.since_confirmed());
        assert!(log.consensus.read_index().await.is_some());
        assert!(log.consensus.awake.since_confirmed(), "the lease was relied on");
        log.stop().await.expect("stops");
    }
}
