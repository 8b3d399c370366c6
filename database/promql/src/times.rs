//! The times and durations of the HTTP API.

use crate::Error;
use stead_event::Timestamp;

/// The limit of times and durations, about 30,000 years. Sums of as many as a query can nest fit in 64 bits.
pub const MAX_MS: i64 = 1_000_000_000_000_000;

fn millis(seconds: f64) -> Option<i64> {
    let millis = (seconds * 1000.0).round();
    (millis.abs() <= MAX_MS as f64).then_some(millis as i64)
}

/// Parses seconds since 1970 or RFC 3339.
pub fn parse_time(text: &str) -> Result<i64, Error> {
    let time = match text.parse() {
        Ok(seconds) => millis(seconds),
        Err(_) => text.parse::<Timestamp>().ok().map(|time| time.as_micros().div_euclid(1000)),
    };
    time.ok_or_else(|| {
        Error::Invalid(format!("invalid time `{text:.40}`: use seconds since 1970 or RFC 3339"))
    })
}

/// Parses a positive number of seconds, or a duration such as `1h30m`.
pub fn parse_duration(text: &str) -> Result<i64, Error> {
    // The parser panics on a number out of range, and ignores a component that does not fit in 32 bits.
    let seconds = match text.parse() {
        Ok(seconds) => Some(seconds),
        Err(_) if has_long_number(text) => None,
        Err(_) => promql_parser::util::parse_duration(text).ok().map(|duration| duration.as_secs_f64()),
    };
    seconds.and_then(millis).filter(|millis| *millis > 0).ok_or_else(|| {
        Error::Invalid(format!(
            "invalid duration `{text:.40}`: use a positive number of seconds, or units as in 1h30m"
        ))
    })
}

fn has_long_number(text: &str) -> bool {
    let mut numbers = text.split(|c: char| !c.is_ascii_digit());
    numbers.any(|digits| !digits.is_empty() && digits.parse::<u32>().is_err())
}
