//! Dates and times. They are stored as text in the format of SQLite's `datetime()`, in UTC, so they sort correctly.

use super::Type;
use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time, date};
use std::str::FromStr;

impl Type {
    /// Parses ISO 8601. A time of day gets the date 2000-01-01.
    /// A value with an offset is converted to UTC if `to_utc` is set, and otherwise loses the offset.
    pub fn parse_datetime(self, text: &str, to_utc: bool) -> Option<DateTime> {
        let (date, rest) = match self {
            Self::Time => (date(2000, 1, 1), text),
            _ => {
                let (date, rest) = text.split_at_checked(10)?;
                (parse_date(date)?, rest.strip_prefix([' ', 'T']).unwrap_or(rest))
            }
        };
        let (time, zone) = rest.split_at(rest.find(['+', '-', 'Z', ' ']).unwrap_or(rest.len()));
        let time = if time.is_empty() && self != Self::Time { Time::midnight() } else { parse_time(time)? };
        let offset = offset(zone.trim())?;

        // Values have a resolution of one microsecond.
        let nanos = time.nanosecond();
        let rounds_up = nanos > 500 || nanos == 500 && time.microsecond() % 2 == 1;
        let rounding = SignedDuration::from_nanos(1000 * i64::from(rounds_up) - i64::from(nanos));
        let moment = date.to_datetime(time).checked_add(rounding).ok()?;
        let moment = if to_utc { moment.checked_sub(offset).ok()? } else { moment };
        (1..=9999).contains(&moment.year()).then_some(moment)
    }

    /// The stored form of a date or time. A fraction of a second has no trailing zeros.
    pub fn format_datetime(self, moment: DateTime) -> String {
        match self {
            Self::Date => moment.date().to_string(),
            Self::Time => moment.time().to_string(),
            _ => format!("{} {}", moment.date(), moment.time()),
        }
    }
}

/// A number with exactly this many digits.
fn fixed_width<T: FromStr>(text: &str, width: usize) -> Option<T> {
    let is_valid = text.len() == width && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_valid)
}

/// Parses `YYYY-MM-DD`. Indexes hold the results, so the accepted forms must not depend on a library's version.
fn parse_date(text: &str) -> Option<Date> {
    let (year, rest) = text.split_once('-')?;
    let (month, day) = rest.split_once('-')?;
    Date::new(fixed_width(year, 4)?, fixed_width(month, 2)?, fixed_width(day, 2)?).ok()
}

/// Parses `HH:MM[:SS[.FRACTION]]`. It ignores digits after the ninth, and refuses a leap second.
fn parse_time(text: &str) -> Option<Time> {
    let (hour, rest) = text.split_once(':')?;
    let (minute, rest) = rest.split_once(':').unwrap_or((rest, "00"));
    let (second, fraction) = rest.split_once('.').unwrap_or((rest, "0"));
    if fraction.is_empty() || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }

    let digits = fraction.bytes().chain(std::iter::repeat(b'0')).take(9);
    let nanos = digits.fold(0, |nanos, digit| nanos * 10 + i32::from(digit - b'0'));
    Time::new(fixed_width(hour, 2)?, fixed_width(minute, 2)?, fixed_width(second, 2)?, nanos).ok()
}

fn offset(zone: &str) -> Option<SignedDuration> {
    if matches!(zone, "" | "Z" | "UTC") {
        return Some(SignedDuration::ZERO);
    }
    let digits = zone.strip_prefix(['+', '-'])?.replace(':', "");
    let has_pairs = zone[1..].split(':').all(|part| part.len().is_multiple_of(2));
    let valid =
        has_pairs && matches!(digits.len(), 2 | 4 | 6) && digits.bytes().all(|byte| byte.is_ascii_digit());
    let number: i64 = format!("{digits:0<6}").parse().ok().filter(|_| valid)?;
    let (hours, minutes, seconds) = (number / 10_000, number / 100 % 100, number % 100);
    let offset = SignedDuration::from_secs(hours * 3600 + minutes * 60 + seconds);
    (hours < 16 && minutes < 60 && seconds < 60).then(|| if zone.starts_with('-') { -offset } else { offset })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_have_one_stored_form() {
        let of = Type::Timestamptz;
        for (text, expected) in [
            ("0001-01-01", Some("0001-01-01 00:00:00")),
            ("2030-01-31T12:30+01", Some("2030-01-31 11:30:00")),
            ("2030-01-31 12:30:05.120Z", Some("2030-01-31 12:30:05.12")),
            ("2030-01-31 12:30:05.0010005", Some("2030-01-31 12:30:05.001")),
            ("2030-01-31 12:30:05.0000015009", Some("2030-01-31 12:30:05.000002")),
            ("9999-12-31 23:59:59.999999", Some("9999-12-31 23:59:59.999999")),
            ("9999-12-31 23:59:59.9999999", None),
            ("0001-01-01 00:00+01", None),
            ("2030-02-30", None),
            ("2030-1-031", None),
            ("2030-01-31 12", None),
            ("2030-01-31 12:30.5", None),
            ("2030-01-31 12:30:05.", None),
            ("2030-01-31 23:59:60", None),
        ] {
            let stored = of.parse_datetime(text, true).map(|moment| of.format_datetime(moment));
            assert_eq!(stored.as_deref(), expected, "{text}");
        }
    }
}
