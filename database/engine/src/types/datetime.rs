//! Dates and times. They are stored as text in the format of SQLite's `datetime()`, in UTC, so they sort correctly.

use super::Type;
use time::macros::{date, format_description};
use time::{Date, Duration, PrimitiveDateTime, Time};

impl Type {
    /// Parses ISO 8601. A time of day gets the date 2000-01-01.
    /// A value with an offset is converted to UTC if `to_utc` is set, and otherwise loses the offset.
    pub fn parse_datetime(self, text: &str, to_utc: bool) -> Option<PrimitiveDateTime> {
        let (date, rest) = match self {
            Self::Time => (date!(2000 - 01 - 01), text),
            _ => {
                let (date, rest) = text.split_at_checked(10)?;
                let date = Date::parse(date, format_description!("[year]-[month]-[day]")).ok()?;
                (date, rest.strip_prefix([' ', 'T']).unwrap_or(rest))
            }
        };
        let (time, zone) = rest.split_at(rest.find(['+', '-', 'Z', ' ']).unwrap_or(rest.len()));
        let format = format_description!(
            version = 2,
            "[hour]:[minute][optional [:[second][optional [.[subsecond]]]]]"
        );
        let time = if time.is_empty() && self != Self::Time {
            Time::MIDNIGHT
        } else {
            Time::parse(time, format).ok()?
        };
        let offset = offset(zone.trim())?;
        // Values have a resolution of one microsecond.
        let nanos = time.nanosecond() % 1000;
        let rounds_up = nanos > 500 || nanos == 500 && time.microsecond() % 2 == 1;
        let moment = date
            .with_time(time)
            .checked_add(Duration::nanoseconds(
                1000 * i64::from(rounds_up) - i64::from(nanos),
            ))?
            .checked_sub(if to_utc { offset } else { Duration::ZERO })?;
        (1..=9999).contains(&moment.year()).then_some(moment)
    }

    /// The stored form of a date or time.
    pub fn format_datetime(self, moment: PrimitiveDateTime) -> String {
        let (hour, minute, second, micros) = moment.as_hms_micro();
        let fraction = format!(".{micros:06}");
        let time = format!(
            "{hour:02}:{minute:02}:{second:02}{}",
            fraction.trim_end_matches('0').trim_end_matches('.')
        );
        match self {
            Self::Date => moment.date().to_string(),
            Self::Time => time,
            _ => format!("{} {time}", moment.date()),
        }
    }
}

fn offset(zone: &str) -> Option<Duration> {
    if matches!(zone, "" | "Z" | "UTC") {
        return Some(Duration::ZERO);
    }
    let digits = zone.strip_prefix(['+', '-'])?.replace(':', "");
    let has_pairs = zone[1..].split(':').all(|part| part.len().is_multiple_of(2));
    let valid =
        has_pairs && matches!(digits.len(), 2 | 4 | 6) && digits.bytes().all(|byte| byte.is_ascii_digit());
    let number: i64 = format!("{digits:0<6}").parse().ok().filter(|_| valid)?;
    let (hours, minutes, seconds) = (number / 10_000, number / 100 % 100, number % 100);
    let offset = Duration::seconds(hours * 3600 + minutes * 60 + seconds);
    (hours < 16 && minutes < 60 && seconds < 60).then(|| if zone.starts_with('-') { -offset } else { offset })
}
