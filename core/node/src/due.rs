//! Computes when periodic work is due, across restarts and staggered between nodes.

use std::time::Duration;
use stead_event::{NodeId, Timestamp};

/// The delay after a start, so that waiting clients are served first.
pub(super) const SETTLE: Duration = Duration::from_secs(900);
/// How long the clock may lag after a start. A machine without a hardware clock must first synchronize.
const TOLD: Duration = Duration::from_secs(3600);

/// A number from 0 to 1 that is each node's own.
pub(super) fn share(node: &NodeId) -> f64 {
    let begin = node.0.get(..8);
    let begin = begin.and_then(|digits| u32::from_str_radix(digits, 16).ok());
    f64::from(begin.unwrap_or_default()) / f64::from(u32::MAX)
}

/// Whether a time was written down by a clock that was ahead, which must not put work off for years; unless it is the clock
/// of now that is behind: then every start would begin it.
pub(super) fn is_ahead(written: Timestamp, now: Timestamp, uptime: Duration) -> bool {
    written > now && uptime >= TOLD
}

/// The time `pause` after `at`.
pub(super) fn after(at: Timestamp, pause: Duration) -> Timestamp {
    Timestamp::from_micros(at.as_micros().saturating_add(micros(pause)))
}

/// The time that is `time` before `now`.
pub(super) fn before(now: Timestamp, time: Duration) -> Timestamp {
    Timestamp::from_micros(now.as_micros().saturating_sub(micros(time)))
}

/// The time until `then`; zero if it has passed.
pub(super) fn until(then: Timestamp, now: Timestamp) -> Duration {
    let left = then.as_micros().saturating_sub(now.as_micros());
    Duration::from_micros(u64::try_from(left).unwrap_or_default())
}

fn micros(time: Duration) -> i64 {
    i64::try_from(time.as_micros()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_have_shares_of_their_own() {
        let shares = ["00000000ff", "80000000ff", "ffffffffff"].map(|key| share(&NodeId(key.into())));
        assert!(shares[0] == 0.0 && shares[2] == 1.0 && (0.4..0.6).contains(&shares[1]), "{shares:?}");
    }
}
