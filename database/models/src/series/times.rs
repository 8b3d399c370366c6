//! Times and durations, in nanoseconds since 1970.

use stead_database::Error;
use stead_event::Timestamp;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub fn nanos(time: Timestamp) -> i64 {
    time.as_micros().saturating_mul(1000)
}

pub fn duration(text: &str) -> Result<i64, Error> {
    let nanos = stead_units::parse_duration_with_months(text)
        .ok()
        .and_then(|duration| duration.as_nanos().try_into().ok());
    nanos.filter(|nanos| *nanos > 0).ok_or_else(|| {
        Error::invalid(format!(
            "invalid duration {text:?}: use a number and a unit, such as 30s, 5m, 12h or 7d"
        ))
    })
}

/// Parses RFC 3339, or a date or time without an offset as UTC.
pub fn parse(text: &str) -> Result<i64, Error> {
    let parse = |suffix| OffsetDateTime::parse(&(text.replacen(' ', "T", 1) + suffix), &Rfc3339).ok();
    let time = ["", "Z", ":00Z", "T00:00:00Z"].into_iter().find_map(parse);
    time.and_then(|time| time.unix_timestamp_nanos().try_into().ok())
        .ok_or_else(|| {
            Error::invalid(format!(
                "invalid time {text:?}: use RFC 3339 between the years 1678 and 2261"
            ))
        })
}

/// Parses a time, or an age such as `1h`.
pub fn bound(text: &str, now: i64) -> Result<i64, Error> {
    duration(text)
        .map(|age| now.saturating_sub(age))
        .or_else(|_| parse(text))
}

pub fn format(nanos: i64) -> String {
    let time = OffsetDateTime::from_unix_timestamp_nanos(nanos.into()).ok();
    time.and_then(|time| time.format(&Rfc3339).ok())
        .unwrap_or_default()
}

/// The start of the bucket that contains `time`.
pub fn bucket(width: i64, time: i64) -> i64 {
    time.saturating_sub(time.rem_euclid(width))
}
