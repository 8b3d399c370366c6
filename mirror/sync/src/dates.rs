//! Keeps published content from moving back in time.

use crate::error::{Result, bail};
use std::time::{Duration, UNIX_EPOCH};

/// How far a date may be ahead of this node's clock.
const MAX_CLOCK_SKEW_SECS: i64 = 600;
/// Beyond this, a new date is an error. It allows for a publisher that states local time as UTC.
const MAX_FUTURE_SECS: i64 = 86_400;

/// Whether a date is too far ahead to be compared with others.
pub fn is_future(time: i64, now: i64) -> bool {
    time > now.saturating_add(MAX_CLOCK_SKEW_SECS)
}

/// Rejects a date that is older than the published one, or in the future.
///
/// If both are in the future, this node's clock is probably behind, and only their order counts.
pub fn check_order(subject: &str, new: i64, published: i64, now: i64) -> Result {
    match (is_future(new, now), is_future(published, now)) {
        (true, false) if new > now.saturating_add(MAX_FUTURE_SECS) => {
            bail!(OUTDATED, "{subject} is dated in the future ({})", format(new))
        }
        // The publisher has corrected its clock.
        (false, true) => Ok(()),
        _ if new < published => {
            let (new, published) = (format(new), format(published));
            bail!(OUTDATED, "{subject} ({new}) is older than the published one ({published})")
        }
        _ => Ok(()),
    }
}

/// Formats Unix seconds as in HTTP.
pub fn format(time: i64) -> String {
    // The last second that has a four-digit year.
    const MAX: i64 = 253_402_300_799;
    httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_secs(time.clamp(0, MAX).unsigned_abs()))
}
