//! Points in time, to the microsecond, in UTC.

use jiff::SignedDuration;
use jiff::civil::{DateTime, datetime};
use jiff::fmt::temporal::Pieces;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

/// The conversions use civil time, because `jiff::Timestamp` ends before 9999-12-31, a common retention date.
const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);

/// Microseconds since the Unix epoch. Written as RFC 3339 with six decimals, always in UTC:
/// `2026-11-20T13:00:00.123456Z`, so that text order is time order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(i64);

impl Timestamp {
    /// From microseconds since the Unix epoch.
    pub const fn from_micros(micros: i64) -> Self {
        Self(micros)
    }

    /// Microseconds since the Unix epoch.
    pub const fn as_micros(self) -> i64 {
        self.0
    }

    /// Whole seconds since the Unix epoch, rounded down.
    pub const fn as_secs(self) -> i64 {
        self.0.div_euclid(1_000_000)
    }

    /// This moment plus `secs` seconds (minus, where negative), saturating.
    pub const fn plus_secs(self, secs: i64) -> Self {
        Self(self.0.saturating_add(secs.saturating_mul(1_000_000)))
    }

    /// The date and time in UTC. A timestamp outside the years -9999 to 9999 becomes the epoch.
    pub fn to_datetime(self) -> DateTime {
        EPOCH.checked_add(SignedDuration::from_micros(self.0)).unwrap_or(EPOCH)
    }
}

/// Interprets the date and time as UTC.
impl From<DateTime> for Timestamp {
    fn from(at: DateTime) -> Self {
        Self(at.duration_since(EPOCH).as_micros() as i64)
    }
}

impl From<SystemTime> for Timestamp {
    fn from(at: SystemTime) -> Self {
        let micros = |duration: Duration| i64::try_from(duration.as_micros()).unwrap_or(i64::MAX);
        match at.duration_since(SystemTime::UNIX_EPOCH) {
            Ok(after) => Self(micros(after)),
            Err(before) => Self(-micros(before.duration())),
        }
    }
}

impl From<Timestamp> for SystemTime {
    fn from(at: Timestamp) -> Self {
        let distance = Duration::from_micros(at.0.unsigned_abs());
        if at.0 < 0 { Self::UNIX_EPOCH - distance } else { Self::UNIX_EPOCH + distance }
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = self.to_datetime();
        write!(
            f,
            "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:06}Z",
            at.year(),
            at.month(),
            at.day(),
            at.hour(),
            at.minute(),
            at.second(),
            at.subsec_nanosecond() / 1000
        )
    }
}

/// The text is not a valid RFC 3339 timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected an RFC 3339 timestamp, such as 2026-11-20T13:00:00Z")]
pub struct TimestampError;

/// Parses RFC 3339, and returns the nanoseconds since the Unix epoch.
pub fn parse_rfc3339(text: &str) -> Result<i128, TimestampError> {
    // Jiff also accepts other forms of ISO 8601, such as a time without seconds.
    let offset_start = match text.as_bytes().get(16..) {
        _ if !text.is_ascii() || text.contains(',') => return Err(TimestampError),
        Some([b':', .., b'Z' | b'z']) => text.len() - 1,
        Some([b':', .., b'+' | b'-', _, _, b':', _, _]) => text.len() - 6,
        _ => return Err(TimestampError),
    };

    // Jiff refuses more than nine fractional digits, which RFC 3339 allows.
    let (local, offset) = text.split_at(offset_start);
    let (local, surplus) = local.split_at(local.len().min("2026-11-20T13:00:00.123456789".len()));
    if !surplus.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(TimestampError);
    }

    // A leap second becomes the last nanosecond before it, so that it keeps its order.
    let normalized = match local.get(17..19) {
        Some("60") => Cow::Owned(format!("{}59.999999999{offset}", &local[..17])),
        _ if surplus.is_empty() => Cow::Borrowed(text),
        _ => Cow::Owned(format!("{local}{offset}")),
    };

    let pieces = Pieces::parse(normalized.as_bytes()).map_err(|_| TimestampError)?;
    let time = pieces.time().ok_or(TimestampError)?;
    let offset = pieces.to_numeric_offset().ok_or(TimestampError)?;
    let utc = DateTime::from_parts(pieces.date(), time)
        .checked_sub(SignedDuration::from_secs(offset.seconds().into()))
        .map_err(|_| TimestampError)?;
    Ok(utc.duration_since(EPOCH).as_nanos())
}

impl FromStr for Timestamp {
    type Err = TimestampError;

    fn from_str(text: &str) -> Result<Self, TimestampError> {
        // The microseconds of every year up to 9999 fit.
        Ok(Self((parse_rfc3339(text)? / 1000) as i64))
    }
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_round_trips_and_sorts_as_time() {
        let early = Timestamp::from_micros(1_700_000_000_000_001);
        let late = Timestamp::from_micros(1_700_000_000_100_000);
        assert_eq!(early.to_string(), "2023-11-14T22:13:20.000001Z");
        assert_eq!(early.to_string().parse::<Timestamp>().unwrap(), early);
        assert!(early.to_string() < late.to_string());
    }

    #[test]
    fn other_offsets_are_understood() {
        let utc: Timestamp = "2026-11-20T13:00:00Z".parse().unwrap();
        assert_eq!("2026-11-20T14:00:00+01:00".parse::<Timestamp>().unwrap(), utc);
        assert_eq!("2026-11-20 13:00:00-00:00".parse::<Timestamp>().unwrap(), utc);
        assert_eq!("2026-11-20t13:00:00.000000999z".parse::<Timestamp>().unwrap(), utc);
    }

    #[test]
    fn long_fractions_and_leap_seconds_are_accepted() {
        assert_eq!(parse_rfc3339("1970-01-01T00:00:00.1234567899Z"), Ok(123_456_789));
        assert_eq!(parse_rfc3339("1970-01-01T01:00:00.1234567899+01:00"), Ok(123_456_789));
        assert_eq!(parse_rfc3339("1969-12-31T23:59:60Z"), Ok(-1));
    }

    #[test]
    fn the_first_and_last_years_round_trip() {
        for text in
            ["0000-01-01T00:00:00.000000Z", "1969-12-31T23:59:59.999999Z", "9999-12-31T23:59:59.999999Z"]
        {
            let at: Timestamp = text.parse().unwrap();
            assert_eq!(at.to_string(), text);
            assert_eq!(Timestamp::from(SystemTime::from(at)), at);
        }
    }

    #[test]
    fn other_formats_are_refused() {
        for text in [
            "yesterday",
            "2026-11-20",
            "2026-11-20T13:00Z",
            "2026-11-20T13:00:00",
            "2026-11-20T13:00:00+01",
            "2026-11-20T13:00:00,5Z",
            "2026-11-20T13:00:00Z[UTC]",
            "2026-02-30T13:00:00Z",
            "20261120T130000Z",
            "2026-11-20T13:00:00.123456789xZ",
            "9999-12-31T23:59:59-01:00",
        ] {
            assert_eq!(text.parse::<Timestamp>(), Err(TimestampError), "{text}");
        }
    }
}
