//! Intervals. They are stored as text in PostgreSQL's default format, such as `1 mon 2 days 03:00:00`.

use super::decimal::Decimal;
use super::{division_by_zero, out_of_range};
use crate::{Error, Value};
use std::fmt;

pub const SECOND: i64 = 1_000_000;
pub const HOUR: i64 = 3600 * SECOND;
pub const DAY: i64 = 24 * HOUR;
const DAYS_PER_MONTH: i64 = 30;
const MAX_TEXT_BYTES: usize = 200;

/// Each unit's names, the full one first, and its length in months, days and microseconds.
const UNITS: [(&str, [i64; 3]); 12] = [
    ("day days d", [0, 1, 0]),
    ("hour hours h hr hrs", [0, 0, HOUR]),
    ("minute minutes m min mins", [0, 0, 60 * SECOND]),
    ("second seconds s sec secs", [0, 0, SECOND]),
    ("month months mon mons", [1, 0, 0]),
    ("year years y yr yrs", [12, 0, 0]),
    ("week weeks w", [0, 7, 0]),
    ("millisecond milliseconds ms msec msecs msecond mseconds", [0, 0, 1000]),
    ("microsecond microseconds us usec usecs usecond useconds", [0, 0, 1]),
    ("decade decades dec decs", [120, 0, 0]),
    ("century centuries c cent", [1200, 0, 0]),
    ("millennium millennia mil mils", [12_000, 0, 0]),
];

fn find_unit(unit: &str) -> Option<(&'static str, [i64; 3])> {
    UNITS.into_iter().find(|(names, _)| names.split(' ').any(|name| name == unit))
}

/// The full name of a unit or a field, in the singular.
pub fn unit_name(unit: &str) -> String {
    let unit = unit.to_ascii_lowercase();
    let full = find_unit(&unit).and_then(|(names, _)| names.split(' ').next());
    full.or(unit.strip_suffix('s')).unwrap_or(&unit).into()
}

/// A length of time. Months and days are separate, because their lengths vary.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct Interval {
    pub months: i32,
    pub days: i32,
    pub micros: i64,
}

impl Interval {
    /// Fails if a field is out of range.
    pub fn new(months: i128, days: i128, micros: i128) -> Result<Self, Error> {
        match (months.try_into(), days.try_into(), micros.try_into()) {
            (Ok(months), Ok(days), Ok(micros)) => Ok(Self { months, days, micros }),
            _ => Err(out_of_range("interval")),
        }
    }

    /// Reads text such as `1 day 02:00`, or a number of seconds.
    pub fn of(value: &Value) -> Result<Self, Error> {
        let text = match value {
            Value::Text(text) => text,
            other => &other.to_json().to_string(),
        };
        let parsed =
            (text.len() <= MAX_TEXT_BYTES).then(|| Self::parse(&text.to_ascii_lowercase(), |_, _, _| {}));
        let message = || format!("invalid input for type interval: \"{text:.60}\"");
        parsed.flatten().ok_or_else(|| Error::new("22P02", message()))
    }

    /// Fails if PostgreSQL rejects or reads differently some text that [`Self::of`] accepts. Indexes call that
    /// function, so its results cannot change.
    pub(crate) fn check_input(text: &str) -> Result<(), Error> {
        let mut fields = Vec::new();
        let mut has_clock = false;
        let mut differs = false;
        Self::parse(&text.to_ascii_lowercase(), |number, unit, part| {
            let fraction = number.find('.').and_then(|dot| number[dot..].parse().ok()).unwrap_or(0.0);
            if number.contains(':') {
                has_clock = true;
                fields.extend([HOUR, 60 * SECOND, SECOND, 1000, 1].map(|micros| [0, 0, micros]));
                differs |= is_tie(fraction * 1e6);
                return;
            }
            let length = find_unit(unit).map_or([0, 0, SECOND], |entry| entry.1);
            fields.push(length);
            // PostgreSQL lets a clock time replace the hours of a later fraction.
            differs |= has_clock && part.micros != 0;
            differs |= match length {
                [months, ..] if months > 1 => is_tie(fraction * months as f64),
                [0, 0, micros] => is_tie(fraction * micros as f64),
                [months, days, _] => {
                    let spilled = (fraction * (months * DAYS_PER_MONTH + days) as f64).fract();
                    (spilled * DAY as f64 - part.micros.abs() as f64).abs() >= 0.5
                }
            };
        });
        if (0..fields.len()).any(|index| fields[..index].contains(&fields[index])) {
            return Err(Error::new("22007", format!("interval \"{text:.60}\" repeats a unit")));
        }
        if differs {
            let message =
                format!("the fraction in interval \"{text:.60}\" is not supported: use a smaller unit");
            return Err(Error::new("0A000", message));
        }
        Ok(())
    }

    /// Calls `inspect` with the number, the unit and the value of each part.
    fn parse(text: &str, mut inspect: impl FnMut(&str, &str, Self)) -> Option<Self> {
        let text = text.trim_ascii();
        let (mut rest, sign) = text.strip_suffix(" ago").map_or((text, 1), |rest| (rest, -1));
        let mut total = None;
        while !rest.is_empty() {
            let (number, tail) = split_while(rest, |next| next.is_ascii_digit() || "+-.:".contains(next));
            let (unit, tail) = split_while(tail, |next| next.is_ascii_alphabetic());
            let part = match unit {
                "" if number.contains(':') => Self::clock(number)?,
                "" if tail.is_empty() => Self::quantity(number, "s")?,
                _ => Self::quantity(number, unit)?,
            };
            inspect(number, unit, part);
            (total, rest) = (Some(total.unwrap_or(Self::default()).plus(part, sign).ok()?), tail);
        }
        total
    }

    fn clock(text: &str) -> Option<Self> {
        let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
        let parts: Vec<&str> = unsigned.split(':').collect();
        let (hours, minutes, seconds) = match parts[..] {
            _ if unsigned.contains(['+', '-']) => return None,
            [hours, minutes] => (hours, minutes, "0"),
            [hours, minutes, seconds] => (hours, minutes, seconds),
            _ => return None,
        };
        let minutes = minutes.parse::<i64>().ok().filter(|minutes| *minutes < 60)?;
        let seconds = Some(Self::quantity(seconds, "s")?.micros).filter(|micros| *micros <= 60 * SECOND)?;
        let micros = i128::from(hours.parse::<u32>().ok()?) * i128::from(HOUR)
            + i128::from(minutes * 60 * SECOND + seconds);
        Self::new(0, 0, if text.starts_with('-') { -micros } else { micros }).ok()
    }

    fn quantity(number: &str, unit: &str) -> Option<Self> {
        let (_, [months, days, micros]) = find_unit(unit)?;
        if micros > 0 || months > 1 {
            let count = Decimal::parse(number)?.apply("*", &(micros + months).into()).ok()?.to_integer()?;
            let count = i128::from(count);
            return if months > 1 { Self::new(count, 0, 0) } else { Self::new(0, 0, count) }.ok();
        }
        Self::new(months.into(), days.into(), 0).ok()?.scaled(number.parse().ok()?, false).ok()
    }

    /// Adds `other` times `sign`.
    pub(crate) fn plus(self, other: Self, sign: i8) -> Result<Self, Error> {
        let sum = |left: i64, right: i64| i128::from(left) + i128::from(right) * i128::from(sign);
        Self::new(
            sum(self.months.into(), other.months.into()),
            sum(self.days.into(), other.days.into()),
            sum(self.micros, other.micros),
        )
    }

    /// Multiplies or divides. A fraction of a month becomes days, and a fraction of a day becomes time.
    pub(crate) fn scaled(self, factor: f64, divide: bool) -> Result<Self, Error> {
        if divide && factor == 0.0 {
            return Err(division_by_zero());
        } else if factor.is_nan() || factor.is_infinite() && !divide {
            return Err(out_of_range("interval"));
        }
        let scale = |field: f64| if divide { field / factor } else { field * factor };
        let tidy = |number: f64| (number * 1e6).round_ties_even() / 1e6;
        let (months, days) = (scale(self.months.into()), scale(self.days.into()));
        let spilled_days = tidy(months.fract() * DAYS_PER_MONTH as f64);
        let seconds = tidy((days.fract() + spilled_days - spilled_days.trunc()) * 86_400.0);
        let carried = (seconds / 86_400.0).trunc();
        let micros = scale(self.micros as f64) + (seconds - carried * 86_400.0) * 1e6;
        let days = days.trunc() + spilled_days.trunc() + carried;
        if !days.is_finite() {
            return Err(out_of_range("interval"));
        }
        Self::new(months as i128, days as i128, micros.round_ties_even() as i128)
    }

    /// The length in microseconds that comparisons use.
    pub(crate) fn length(self) -> i128 {
        let days = i64::from(self.months) * DAYS_PER_MONTH + i64::from(self.days);
        i128::from(days) * i128::from(DAY) + i128::from(self.micros)
    }
}

/// Whether the rounding mode decides which integer is nearest.
fn is_tie(number: f64) -> bool {
    (number.fract() - 0.5).abs() < 1e-6
}

/// The leading characters that match, and the rest without its leading spaces.
fn split_while(text: &str, accept: fn(char) -> bool) -> (&str, &str) {
    let (head, tail) = text.split_at(text.find(|next| !accept(next)).unwrap_or(text.len()));
    (head, tail.trim_ascii_start())
}

impl fmt::Display for Interval {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A positive field has a sign only after a negative one.
        let (mut parts, mut plus) = (Vec::new(), "");
        for (count, unit) in [(self.months / 12, "year"), (self.months % 12, "mon"), (self.days, "day")] {
            if count != 0 {
                let (sign, plural) = (if count > 0 { plus } else { "" }, if count == 1 { "" } else { "s" });
                parts.push(format!("{sign}{count} {unit}{plural}"));
                plus = if count < 0 { "+" } else { "" };
            }
        }
        if self.micros != 0 || parts.is_empty() {
            let (sign, micros) = (if self.micros < 0 { "-" } else { plus }, self.micros.unsigned_abs());
            let (seconds, fraction) = (micros / 1_000_000, format!(".{:06}", micros % 1_000_000));
            let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
            let (hours, minutes, seconds) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
            parts.push(format!("{sign}{hours:02}:{minutes:02}:{seconds:02}{fraction}"));
        }
        formatter.write_str(&parts.join(" "))
    }
}

impl From<Interval> for Value {
    fn from(interval: Interval) -> Self {
        Self::Text(interval.to_string())
    }
}
