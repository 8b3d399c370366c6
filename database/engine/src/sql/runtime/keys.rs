//! Keeps the values of a key in one spelling, because SQLite's keys compare spellings.

use super::convert::value_text;
use super::interval::{DAY, Interval};
use super::json::normalize;
use crate::sql::Kind;
use crate::{Error, Value};

/// Whether a document has a number such as `1.0`, which equals `1`.
pub fn has_trailing_zeros(value: &Value) -> bool {
    matches!(value, Value::Text(text) if text.contains('0') && normalize(text, true) != normalize(text, false))
}

/// Accepts a new `jsonb` or `interval` key only in the spelling that all equal values share.
pub fn new_key(value: Value, kind: Kind) -> Result<Value, Error> {
    let advice = match (kind, &value) {
        (Kind::Jsonb, _) if has_trailing_zeros(&value) => "write its numbers without trailing zeros",
        (Kind::Interval, Value::Text(_)) if !is_in_days(Interval::of(&value)?) => {
            "write it as days and less than 24 hours"
        }
        _ => return Ok(value),
    };
    let text = value_text(value, Kind::Any)?;
    Err(Error::new("0A000", format!("the key {text:.60} is not supported: {advice}")))
}

fn is_in_days(interval: Interval) -> bool {
    let has_one_sign = i64::from(interval.days).signum() * interval.micros.signum() >= 0;
    interval.months == 0 && interval.micros.unsigned_abs() < DAY.unsigned_abs() && has_one_sign
}
