//! Times and durations, in nanoseconds since 1970.

use stead_database::Error;
use stead_event::Timestamp;
use stead_event::timestamp::parse_rfc3339;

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
    ["", "Z", ":00Z", "T00:00:00Z"]
        .into_iter()
        .find_map(|suffix| parse_rfc3339(&format!("{text}{suffix}")).ok())
        .and_then(|nanos| i64::try_from(nanos).ok())
        .ok_or_else(|| {
            Error::invalid(format!("invalid time {text:?}: use RFC 3339 between the years 1678 and 2261"))
        })
}

/// Parses a time, or an age such as `1h`.
pub fn bound(text: &str, now: i64) -> Result<i64, Error> {
    duration(text).map(|age| now.saturating_sub(age)).or_else(|_| parse(text))
}

pub fn format(nanos: i64) -> String {
    // Every 64-bit count of nanoseconds is within the library's range.
    (jiff::Timestamp::UNIX_EPOCH + jiff::SignedDuration::from_nanos(nanos)).to_string()
}

/// The start of the bucket that contains `time`.
pub fn bucket(width: i64, time: i64) -> i64 {
    time.saturating_sub(time.rem_euclid(width))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_round_trip_as_rfc_3339() {
        for nanos in [i64::MIN, -1, 0, i64::MAX] {
            assert_eq!(parse(&format(nanos)).unwrap(), nanos);
        }
        assert_eq!(format(1_500_000_000), "1970-01-01T00:00:01.5Z");
        assert_eq!(parse("1970-01-01 00:01").unwrap(), 60_000_000_000);
        assert_eq!(parse("1970-01-01").unwrap(), 0);
        assert!(parse("20300131").is_err());
    }

    #[test]
    fn unusual_forms_of_rfc_3339_are_accepted() {
        assert_eq!(parse("1970-01-01T00:00:00.1234567899Z").unwrap(), 123_456_789);
        assert_eq!(parse("1970-01-01 01:00:01+01:00").unwrap(), 1_000_000_000);
        assert_eq!(parse("1969-12-31T23:59:60Z").unwrap(), -1);

        for text in ["1970-01-01T00:00:00.Z", "1970-01-01T00:00:00,5Z", "1970-01-01T00+01:00", "2263-01-01"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
