//! Conversions and functions for each [`Variant`] of a type.
//!
//! A `real` is held as the double with the same shortest digits, so every interface reads 0.1 as 0.1. A
//! `char(n)` is held without its padding.

use super::convert::{self, Purpose};
use super::decimal::Decimal;
use super::interval::Interval;
use super::{Function, PURE, failure, foreign, integer, jsonb, math, out_of_range, string, take};
use crate::sql::ranges::Width;
use crate::sql::types::{Declared, Kind, Variant};
use crate::{Error, MAX_VALUE_BYTES, Value};
use rusqlite::Connection;
use rusqlite::functions::{Aggregate, Context, WindowAggregate};
use std::collections::VecDeque;

const MAX_NAME_BYTES: usize = 63;

const FUNCTIONS: [(&str, i32, Function); 8] = [
    ("stead_integer_bound", 1, |values| {
        if compares_exactly(&values[0]) {
            return Ok(take(values));
        }
        Err(Error::new("0A000", "a float parameter of this size cannot be compared with a bigint"))
    }),
    ("stead_real_double", 1, |values| Ok(Value::Real(narrow(&values[0])?.into()))),
    // PostgreSQL keeps six digits.
    ("stead_real_numeric", 1, |values| {
        let digits = Value::Text(format!("{:.5e}", narrow(&values[0])?));
        Ok(Value::Text(Decimal::of(&digits)?.trimmed().to_string()))
    }),
    ("stead_real_text", 1, |values| Ok(Value::Text(convert::shortest_text(math::float(&values[0])?, 1e6)))),
    // (text, length)
    ("stead_pad", 2, |values| {
        let text = convert::value_text(take(values), Kind::Text)?;
        let length = integer(&values[1])?.clamp(0, MAX_VALUE_BYTES as i64) as usize;
        let padding = " ".repeat(length.saturating_sub(text.chars().count()));
        Ok(Value::Text(text + &padding))
    }),
    ("stead_jsonb_key", 1, |values| jsonb::sort_key(take(values))),
    // (value, type)
    ("stead_opaque", 2, |values| foreign::operand(take(values), string(&values[1])?)),
    ("stead_verbatim", 2, |values| foreign::verbatim(take(values), string(&values[1])?)),
];

pub fn register(connection: &Connection) -> rusqlite::Result<()> {
    for (name, count, function) in FUNCTIONS {
        super::strict(connection, (name, count), function)?;
    }
    for width in Width::ALL {
        // Scans call these for every row, so they copy no arguments.
        connection.create_scalar_function(width.function(), 1, PURE, move |call| {
            match Value::from(call.get_raw(0)) {
                Value::Integer(number) if !width.holds(number) => Err(failure(out_of_range(width.name()))),
                // SQLite's own arithmetic overflows to a float.
                Value::Real(number) if !width.holds(number as i64) => {
                    Err(failure(out_of_range(width.name())))
                }
                value => Ok(value),
            }
        })?;
    }
    super::strict(connection, ("stead_null_key", 1), |values| {
        let column = string(&values[0])?;
        Err(Error::new("23502", format!("column {column} cannot be NULL; write DEFAULT to generate an id")))
    })?;
    connection.create_collation("stead_unscaled", jsonb::compare_unscaled)?;
    connection.create_window_function("stead_real_sum", 1, PURE, Sum)
}

/// Converts a value that is not NULL.
pub fn convert(value: Value, from: Kind, to: Declared, purpose: Purpose) -> Result<Value, Error> {
    let base = Declared { variant: Variant::Plain, ..to };
    let converted = convert::convert(value.clone(), from, base, purpose)?;
    if let Value::Text(text) = &value {
        check_input(text, &converted, to.kind)?;
    }
    match (to.variant, converted) {
        // Rounding to a double first could change the result.
        (Variant::Real, _) => hold(narrow(&value)?),
        (Variant::Char, Value::Text(text)) if to.size.is_some() => {
            Ok(Value::Text(text.trim_end_matches(' ').into()))
        }
        (Variant::Name, Value::Text(text)) if text.len() > MAX_NAME_BYTES || from == Kind::Bool => {
            Err(Error::new("0A000", "a name must be a string of at most 63 bytes"))
        }
        (Variant::Int2, Value::Integer(number)) if i16::try_from(number).is_err() => {
            Err(out_of_range("smallint"))
        }
        (_, Value::Text(text)) if to.kind.is_json() => jsonb::convert(text, from, to.kind, purpose),
        (_, converted) => Ok(converted),
    }
}

/// Fails if PostgreSQL would not read the text as this value.
pub fn check_input(text: &str, value: &Value, kind: Kind) -> Result<(), Error> {
    let rounds_to_midnight = match (kind, value) {
        (Kind::Float, Value::Real(number)) if *number == 0.0 || number.is_infinite() => {
            let mut mantissa = text.bytes().take_while(|byte| !byte.eq_ignore_ascii_case(&b'e'));
            if mantissa.any(|byte| matches!(byte, b'1'..=b'9')) {
                return Err(out_of_range("double precision"));
            }
            false
        }
        (Kind::Interval, _) => return Interval::check_input(text),
        (Kind::Time, Value::Text(time)) => time == "00:00:00" && text.contains("23:59:59"),
        (Kind::Date, Value::Text(date)) => !text.contains(date.as_str()) && text.contains("23:59:59.9"),
        _ => false,
    };
    if rounds_to_midnight {
        return Err(Error::new("0A000", "a time that rounds to 24:00 is not supported"));
    }
    Ok(())
}

fn narrow(value: &Value) -> Result<f32, Error> {
    let double = math::float(value)?;
    let real = match value {
        Value::Integer(number) => *number as f32,
        Value::Text(text) => text.trim_ascii().parse().unwrap_or(double as f32),
        _ => double as f32,
    };
    if real.is_infinite() != double.is_infinite() || (real == 0.0) != (double == 0.0) {
        return Err(out_of_range("real"));
    }
    Ok(real)
}

fn hold(real: f32) -> Result<Value, Error> {
    let shortest = format!("{real:e}").parse::<f64>().ok();
    let faithful = shortest.filter(|double| *double as f32 == real);
    Value::real(faithful.unwrap_or(real.into()))
}

/// Whether a number is a `real` that is held as its exact value.
pub fn is_exact_real(value: &Value) -> bool {
    narrow(value).is_ok_and(|real| {
        let exact = f64::from(real);
        math::float(value) == Ok(exact) && hold(real) == Ok(Value::Real(exact))
    })
}

/// Whether rounding a `bigint` to a float cannot change its comparison with this number.
pub fn compares_exactly(value: &Value) -> bool {
    let rounded = (1_u64 << f64::MANTISSA_DIGITS) as f64..=i64::MAX as f64;
    math::float(value).is_ok_and(|number| !rounded.contains(&number.abs()))
}

/// `sum` of `real`, which rounds after each addition.
struct Sum;

#[derive(Default)]
struct Total {
    sum: f32,
    /// Subtraction would round differently, so a moving window adds its terms again.
    terms: VecDeque<f32>,
}

impl Aggregate<Total, Value> for Sum {
    fn init(&self, _: &mut Context<'_>) -> rusqlite::Result<Total> {
        Ok(Total::default())
    }

    fn step(&self, call: &mut Context<'_>, total: &mut Total) -> rusqlite::Result<()> {
        if let Some(term) = call.get::<Option<f64>>(0)? {
            total.sum += term as f32;
            total.terms.push_back(term as f32);
        }
        Ok(())
    }

    fn finalize(&self, _: &mut Context<'_>, mut total: Option<Total>) -> rusqlite::Result<Value> {
        self.value(total.as_mut())
    }
}

impl WindowAggregate<Total, Value> for Sum {
    fn value(&self, total: Option<&mut Total>) -> rusqlite::Result<Value> {
        let Some(total) = total.filter(|total| !total.terms.is_empty()) else {
            return Ok(Value::Null);
        };
        if total.sum.is_infinite() && total.terms.iter().all(|term| term.is_finite()) {
            return Err(failure(out_of_range("real")));
        }
        hold(total.sum).map_err(failure)
    }

    fn inverse(&self, call: &mut Context<'_>, total: &mut Total) -> rusqlite::Result<()> {
        if call.get::<Option<f64>>(0)?.is_some() {
            total.terms.pop_front();
            total.sum = total.terms.iter().sum();
        }
        Ok(())
    }
}
