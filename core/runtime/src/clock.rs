//! Wall-clock, monotonic and suspend time, which tests can replace.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The poll interval of [`Clock::sleep_until`], which must notice a suspend.
const SUSPEND_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A source of wall-clock time.
pub trait TimeSource: Send + Sync + 'static {
    /// Microseconds since the Unix epoch.
    fn now_micros(&self) -> i64;

    /// See [`Clock::slept`].
    fn slept(&self) -> Duration;

    /// See [`Clock::system_micros`].
    fn system_micros(&self) -> i64 {
        self.now_micros()
    }

    /// See [`Clock::retention_micros`].
    fn retention_micros(&self) -> i64 {
        self.now_micros()
    }

    /// See [`Clock::correction_micros`].
    fn correction_micros(&self, _timestamp: i64) -> i64 {
        0
    }
}

struct SystemTimeSource;

impl TimeSource for SystemTimeSource {
    #[allow(clippy::disallowed_methods)] // this is the one place
    fn now_micros(&self) -> i64 {
        match SystemTime::now().duration_since(UNIX_EPOCH) {
            Ok(since) => since.as_micros().try_into().unwrap_or(i64::MAX),
            Err(before) => -i64::try_from(before.duration().as_micros()).unwrap_or(i64::MAX),
        }
    }

    #[cfg(target_os = "linux")]
    fn slept(&self) -> Duration {
        use rustix::time::{ClockId, clock_gettime};
        // In this order, a delay between the two calls can only make the result too small.
        let (all, awake) = (clock_gettime(ClockId::Boottime), clock_gettime(ClockId::Monotonic));
        // Less than nothing is that moment alone.
        Duration::try_from(all - awake).unwrap_or_default()
    }

    #[cfg(not(target_os = "linux"))]
    fn slept(&self) -> Duration {
        Duration::ZERO
    }
}

/// A time source that a test advances manually.
#[derive(Debug, Default)]
pub struct ManualTime {
    now_micros: AtomicI64,
    slept_micros: AtomicU64,
}

impl ManualTime {
    /// Starts at `micros` since the Unix epoch.
    pub fn new(micros: i64) -> Arc<Self> {
        Arc::new(Self { now_micros: AtomicI64::new(micros), slept_micros: AtomicU64::new(0) })
    }

    /// Moves time forward.
    pub fn advance(&self, by: Duration) {
        self.now_micros.fetch_add(by.as_micros().try_into().unwrap_or(i64::MAX), Ordering::SeqCst);
    }

    /// Advances time as if the machine had been suspended.
    pub fn sleep(&self, by: Duration) {
        self.advance(by);
        self.slept_micros.fetch_add(by.as_micros().try_into().unwrap_or(u64::MAX), Ordering::SeqCst);
    }
}

impl TimeSource for ManualTime {
    fn now_micros(&self) -> i64 {
        self.now_micros.load(Ordering::SeqCst)
    }

    fn slept(&self) -> Duration {
        Duration::from_micros(self.slept_micros.load(Ordering::SeqCst))
    }
}

/// A handle on time; cheap to clone.
#[derive(Clone)]
pub struct Clock(Arc<dyn TimeSource>);

impl Clock {
    /// The machine's clock.
    pub fn system() -> Self {
        Self(Arc::new(SystemTimeSource))
    }

    /// A clock over another source.
    pub fn from_source(source: Arc<dyn TimeSource>) -> Self {
        Self(source)
    }

    /// Microseconds since the Unix epoch.
    pub fn now_micros(&self) -> i64 {
        self.0.now_micros()
    }

    /// The operating system's clock, even if the source ignores it. Only for request signatures.
    pub fn system_micros(&self) -> i64 {
        self.0.system_micros()
    }

    /// The time for decisions that destroy data. On a node, it lags behind [`Self::now_micros`] after an
    /// unconfirmed jump.
    pub fn retention_micros(&self) -> i64 {
        self.0.retention_micros()
    }

    /// How much too early a stored timestamp may be, because the clock was behind when it was taken.
    pub fn correction_micros(&self, timestamp: i64) -> i64 {
        self.0.correction_micros(timestamp)
    }

    /// A monotonic instant, for measuring durations. Like timers, it stops during suspend.
    #[allow(clippy::disallowed_methods)] // this is the one place
    pub fn instant(&self) -> Instant {
        Instant::now()
    }

    /// The total suspend time since boot. It excludes pauses of a virtual machine by its host.
    pub fn slept(&self) -> Duration {
        self.0.slept()
    }

    /// Like [`Self::instant`], but it advances during suspend, as deadlines agreed with peers do. Compare it only
    /// with other shared instants, and wait for it with [`Self::sleep_until`].
    pub fn shared_instant(&self) -> Instant {
        let slept = self.slept();
        self.instant() + slept
    }

    /// Waits until a [`Self::shared_instant`]. If that passes during suspend, it returns soon after the machine
    /// resumes.
    pub async fn sleep_until(&self, at: Instant) {
        loop {
            let left = at.saturating_duration_since(self.shared_instant());
            if left.is_zero() {
                return;
            }
            tokio::time::sleep(left.min(SUSPEND_POLL_INTERVAL)).await;
        }
    }
}

impl std::fmt::Debug for Clock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Clock")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn shared_time_advances_during_suspend() {
        let hour = Duration::from_secs(3_600);
        let time = ManualTime::new(0);
        let clock = Clock::from_source(time.clone());
        let (own, shared) = (clock.instant(), clock.shared_instant());
        let waiting = clock.sleep_until(shared + hour);
        let sleeping = async {
            tokio::time::sleep(Duration::from_millis(1)).await;
            time.sleep(hour);
        };
        tokio::join!(waiting, sleeping);
        assert!(own.elapsed() < hour && clock.shared_instant() >= shared + hour);
        assert_eq!((clock.slept(), clock.now_micros()), (hour, 3_600_000_000));
    }

    #[test]
    fn the_machine_s_clock_does_not_go_back() {
        let clock = Clock::system();
        let mut last = clock.shared_instant();
        for _ in 0..10_000 {
            let next = clock.shared_instant();
            assert!(next >= last);
            last = next;
        }
    }
}
