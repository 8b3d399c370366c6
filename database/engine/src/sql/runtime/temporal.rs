//! Arithmetic and functions on dates, times and intervals. The time zone is UTC, except in [`zone`].

pub mod clock;
pub mod zone;

use super::decimal::Decimal;
use super::interval::{DAY, HOUR, Interval, SECOND, unit_name};
use super::math::{arithmetic, float};
use crate::sql::types::Kind;
use crate::{Error, Type, Value};
use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time, date};

const UNIX_EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);
/// The start of the year 10000. A larger Unix time has a smaller unit.
const MAX_UNIX_SECS: f64 = 253_402_300_800.0;

fn in_range(moment: Result<DateTime, jiff::Error>) -> Result<DateTime, Error> {
    let moment = moment.ok().filter(|moment| (1..=9999).contains(&moment.year()));
    moment.ok_or_else(|| Error::new("22008", "the date is out of range: years are 1 to 9999"))
}

pub fn from_unix_micros(micros: i64) -> Result<DateTime, Error> {
    in_range(UNIX_EPOCH.checked_add(SignedDuration::from_micros(micros)))
}

/// PostgreSQL's `to_timestamp`. It counts from the year 2000 before it rounds, which can change the last digit.
pub fn from_unix_seconds(seconds: f64) -> Result<Value, Error> {
    const YEAR_2000: i64 = 946_684_800;
    let micros = ((seconds - YEAR_2000 as f64) * 1e6).round_ties_even() as i64;
    let moment = from_unix_micros(micros.saturating_add(YEAR_2000 * SECOND))?;
    Ok(store(moment, Kind::Timestamptz))
}

/// Reads a stored date or time. A number is a Unix time, in the largest unit that gives a valid year.
pub fn moment(value: &Value, kind: Kind) -> Result<DateTime, Error> {
    let of = kind.stored().filter(|_| kind.is_temporal()).unwrap_or(Type::Timestamptz);
    match value {
        Value::Text(text) => {
            let to_utc = !matches!(of, Type::Date | Type::Time);
            of.parse_datetime(text.trim_ascii(), to_utc).ok_or_else(|| of.invalid(text))
        }
        Value::Integer(_) | Value::Real(_) if of != Type::Time => {
            let number = float(value)?;
            let per_second = [1.0, 1e3, 1e6].into_iter().find(|unit| number.abs() / unit < MAX_UNIX_SECS);
            from_unix_micros((number * (1e6 / per_second.unwrap_or(1e9))).round() as i64)
        }
        other => Err(of.invalid(&other.to_json().to_string())),
    }
}

pub fn store(moment: DateTime, kind: Kind) -> Value {
    Value::Text(kind.stored().unwrap_or(Type::Timestamp).format_datetime(moment))
}

/// Rounds to a number of fractional digits. As in PostgreSQL, a tie goes away from the year 2000.
pub fn round(moment: DateTime, digits: u32) -> Result<DateTime, Error> {
    let unit = 10_i32.pow(6 - digits.min(6));
    let rest = moment.subsec_nanosecond() / 1000 % unit;
    let up = 2 * rest > unit || 2 * rest == unit && moment.year() >= 2000;
    let change = unit * i32::from(up) - rest;
    in_range(moment.checked_add(SignedDuration::from_micros(change.into())))
}

/// Adds months first. A day that the new month lacks becomes its last day.
fn shift(moment: DateTime, by: Interval) -> Result<DateTime, Error> {
    let months = i64::from(moment.year()) * 12 + i64::from(moment.month() - 1) + i64::from(by.months);
    let year = i16::try_from(months.div_euclid(12)).unwrap_or(i16::MAX);
    let month = months.rem_euclid(12) as i8 + 1;
    let rest = SignedDuration::from_hours(24 * i64::from(by.days)) + SignedDuration::from_micros(by.micros);

    let shifted = Date::new(year, month, 1)
        .and_then(|first| Date::new(year, month, moment.day().min(first.days_in_month())))
        .and_then(|date| date.to_datetime(moment.time()).checked_add(rest));
    in_range(shifted)
}

/// The type of `left operator right`, if the operator exists. A number or an interval is on the right of `+`.
pub fn result(operator: &str, left: Kind, right: Kind) -> Option<Kind> {
    Some(match (left, operator, right) {
        (Kind::Date, "+" | "-", Kind::Int4 | Kind::Int8) => Kind::Date,
        (Kind::Date, "-", Kind::Date) => Kind::Int4,
        (Kind::Date, "+", Kind::Time) | (Kind::Date, "+" | "-", Kind::Interval) => Kind::Timestamp,
        (_, "+" | "-", Kind::Interval) if left.is_temporal() => left,
        (Kind::Time, "-", Kind::Time) => Kind::Interval,
        (_, "-", _) if left.has_date() && right.has_date() => Kind::Interval,
        (Kind::Interval, "*" | "/", _) if right.is_number() => Kind::Interval,
        _ => return None,
    })
}

pub fn apply(
    operator: &str,
    (left, of): (&Value, Kind),
    (right, by): (&Value, Kind),
) -> Result<Value, Error> {
    if let (Value::Integer(_) | Value::Real(_), Value::Integer(_) | Value::Real(_)) = (left, right) {
        return arithmetic(operator, left, right);
    }
    let (sign, kind) = (if operator == "-" { -1 } else { 1 }, result(operator, of, by));
    let missing = || format!("operator does not exist: {} {operator} {}", of.name(), by.name());
    let kind = kind.ok_or_else(|| Error::new("42883", missing()))?;
    let amount = match (of, by, right) {
        (Kind::Interval, Kind::Interval, _) => {
            return Interval::of(left)?.plus(Interval::of(right)?, sign).map(Value::from);
        }
        (Kind::Interval, ..) => {
            return Interval::of(left)?.scaled(float(right)?, operator == "/").map(Value::from);
        }
        (_, Kind::Int4 | Kind::Int8, Value::Integer(days)) => Interval::new(0, (*days).into(), 0)?,
        (_, Kind::Int4 | Kind::Int8, other) => return Err(Type::Int4.invalid(&other.to_json().to_string())),
        (_, Kind::Interval, _) | (Kind::Date, Kind::Time, _) => Interval::of(right)?,
        _ if kind == Kind::Int4 => {
            let elapsed = moment(left, of)?.date().duration_since(moment(right, by)?.date());
            return Ok(Value::Integer(elapsed.as_hours() / 24));
        }
        _ => {
            let micros = moment(left, of)?.duration_since(moment(right, by)?).as_micros();
            return Interval::new(0, micros / i128::from(DAY), micros % i128::from(DAY)).map(Value::from);
        }
    };
    let amount = match of {
        Kind::Time => Interval::new(0, 0, (amount.micros % DAY).into())?,
        _ => amount,
    };
    Ok(store(shift(moment(left, of)?, Interval::default().plus(amount, sign)?)?, kind))
}

fn unknown_unit(unit: &str, kind: Kind) -> Error {
    let message = format!("unit \"{unit:.40}\" is not supported for type {}", kind.name());
    // Only PostgreSQL has these.
    match unit {
        "julian" | "j" | "jd" | "mm" | "qtr" | "timezone_h" | "timezone_m" => Error::new("0A000", message),
        _ => Error::invalid(message),
    }
}

pub fn extract(unit: &str, value: &Value, kind: Kind) -> Result<Decimal, Error> {
    let unit = unit_name(unit);
    let (micros, epoch, calendar) = if kind == Kind::Interval {
        let interval = Interval::of(value)?;
        let (years, months) = (interval.months / 12, interval.months % 12);
        // A year counts as 365.25 days here, and as 12 months of 30 days in the length.
        let epoch = interval.length() + i128::from(years) * i128::from(5 * DAY + 6 * HOUR);
        let fields = [
            ("millennium", years / 1000),
            ("century", years / 100),
            ("decade", years / 10),
            ("year", years),
            ("quarter", months / 3 + 1),
            ("month", months),
            ("day", interval.days),
        ];
        (interval.micros, epoch, fields.into_iter().find(|field| field.0 == unit))
    } else {
        let moment = moment(value, kind)?;
        let micros = moment.time().duration_since(Time::midnight()).as_micros();
        let year = i32::from(moment.year());
        let month = i32::from(moment.month());
        let week_date = moment.iso_week_date();
        let fields = [
            ("millennium", (year + 999) / 1000),
            ("century", (year + 99) / 100),
            ("decade", year / 10),
            ("year", year),
            ("isoyear", week_date.year().into()),
            ("quarter", (month + 2) / 3),
            ("month", month),
            ("week", week_date.week().into()),
            ("day", moment.day().into()),
            ("doy", moment.day_of_year().into()),
            ("dow", moment.weekday().to_sunday_zero_offset().into()),
            ("isodow", moment.weekday().to_monday_one_offset().into()),
        ];
        let epoch = if kind == Kind::Time { micros } else { moment.duration_since(UNIX_EPOCH).as_micros() };
        (micros as i64, epoch, fields.into_iter().find(|field| field.0 == unit && kind != Kind::Time))
    };
    Ok(match (unit.as_str(), calendar) {
        (_, Some((_, number))) => i64::from(number).into(),
        ("epoch", _) if kind == Kind::Date => Decimal::new(epoch, 6).trimmed(),
        ("epoch", _) => Decimal::new(epoch, 6),
        _ if kind == Kind::Date => return Err(unknown_unit(&unit, kind)),
        ("timezone" | "timezone_hour" | "timezone_minute", _) if kind == Kind::Timestamptz => 0_i64.into(),
        ("hour", _) => (micros / HOUR).into(),
        ("minute", _) => (micros % HOUR / (60 * SECOND)).into(),
        ("second", _) => Decimal::new((micros % (60 * SECOND)).into(), 6),
        ("millisecond", _) => Decimal::new((micros % (60 * SECOND)).into(), 3),
        ("microsecond", _) => (micros % (60 * SECOND)).into(),
        _ => return Err(unknown_unit(&unit, kind)),
    })
}

pub fn truncate(unit: &str, value: &Value) -> Result<Value, Error> {
    let moment = moment(value, Kind::Timestamp)?;
    let year = moment.year();
    let month = moment.month();
    let first = |year, month| DateTime::new(year, month, 1, 0, 0, 0, 0);
    let at = |hour, minute, second| DateTime::new(year, month, moment.day(), hour, minute, second, 0);

    let start = match unit_name(unit).as_str() {
        "millennium" => first(year - (year - 1) % 1000, 1),
        "century" => first(year - (year - 1) % 100, 1),
        "decade" => first(year - year % 10, 1),
        "year" => first(year, 1),
        "quarter" => first(year, month - (month - 1) % 3),
        "month" => first(year, month),
        "week" => {
            let days = i64::from(moment.weekday().to_monday_zero_offset());
            moment.start_of_day().checked_sub(SignedDuration::from_hours(24 * days))
        }
        "day" => at(0, 0, 0),
        "hour" => at(moment.hour(), 0, 0),
        "minute" => at(moment.hour(), moment.minute(), 0),
        "second" => at(moment.hour(), moment.minute(), moment.second()),
        "millisecond" => moment.with().microsecond(0).build(),
        "microsecond" => Ok(moment),
        _ => return Err(unknown_unit(unit, Kind::Timestamp)),
    };
    Ok(store(in_range(start)?, Kind::Timestamp))
}
