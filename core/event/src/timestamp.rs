//! Points in time, to the microsecond, in UTC.

use jiff::SignedDuration;
use jiff::civil::{DateTime, datetime};
use jiff::fmt::temporal::Pieces;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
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
        EPOCH
            .checked_add(SignedDuration::from_micros(self.0))
            .unwrap_or(EPOCH)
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
        if at.0 < 0 {
            Self::UNIX_EPOCH - distance
        } else {
            Self::UNIX_EPOCH + distance
        }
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

impl FromStr for Timestamp {
    type Err = TimestampError;

    fn from_str(text: &str) -> Result<Self, TimestampError> {
        // Jiff also accepts other forms of ISO 8601, such as a time without seconds.
        let is_rfc3339 = matches!(
            text.as_bytes().get(16..),
            Some([b':', .., b'Z' | b'z'] | [b':', .., b'+' | b'-', _, _, b':', _, _])
        );
        if !is_rfc3339 || text.contains(',') {
            return Err(TimestampError);
        }

        let pieces = Pieces::parse(text).map_err(|_| TimestampError)?;
        let time = pieces.time().ok_or(TimestampError)?;
        let offset = pieces.to_numeric_offset().ok_or(TimestampError)?;

        DateTime::from_parts(pieces.date(), time)
            .checked_sub(SignedDuration::from_secs(offset.seconds().into()))
            .map(Self::from)
            .map_err(|_| TimestampError)
    }
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?
            .parse()
            .map_err(serde::de::Error::custom)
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
    fn the_first_and_last_years_round_trip() {
        for text in [
            "0000-01-01T00:00:00.000000Z",
            "1969-12-31T23:59:59.999999Z",
            "9999-12-31T23:59:59.999999Z",
        ] {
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
            "9999-12-31T23:59:59-01:00",
        ] {
            assert_eq!(text.parse::<Timestamp>(), Err(TimestampError), "{text}");
        }
    }
}
