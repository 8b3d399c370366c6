//! Timers that tests may shorten.

use std::num::NonZeroU8;
use std::sync::LazyLock;
use std::time::Duration;

static DIVISOR: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("STEAD_TEST_TIMER_DIVISOR").ok());

/// Divides `interval` by `STEAD_TEST_TIMER_DIVISOR` (1 to 255). Other values are ignored.
///
/// Use this for poll intervals and delays whose length does not affect correctness. Never use it for leases,
/// election or request timeouts, retention or GC grace periods.
pub fn scaled(interval: Duration) -> Duration {
    divide(interval, DIVISOR.as_deref())
}

fn divide(interval: Duration, divisor: Option<&str>) -> Duration {
    divisor
        .and_then(|text| text.parse::<NonZeroU8>().ok())
        .map_or(interval, |divisor| interval / u32::from(divisor.get()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_valid_divisor_shortens_an_interval() {
        let minute = Duration::from_secs(60);
        assert_eq!(divide(minute, Some("4")), Duration::from_secs(15));
        for invalid in [None, Some(""), Some("0"), Some("-1"), Some("0.5"), Some("256")] {
            assert_eq!(divide(minute, invalid), minute);
        }
    }
}
