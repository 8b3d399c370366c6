//! Checked arithmetic on integers and floats, mathematical functions, and exact aggregates.

use super::decimal::{Decimal, Rounding};
use super::interval::Interval;
use super::{arguments, division_by_zero, failure, kind, out_of_range, refusal};
use crate::error::SEVERAL_ROWS;
use crate::sql::ranges::Width;
use crate::sql::types::Kind;
use crate::{Error, Type, Value};
use rusqlite::functions::{Aggregate, Context, WindowAggregate};
use std::collections::BTreeMap;

type Unary = fn(f64) -> f64;
type Binary = fn(f64, f64) -> f64;

/// The bundled SQLite has no mathematical functions.
pub const UNARY: [(&str, Unary); 25] = [
    ("ceil", f64::ceil),
    ("ceiling", f64::ceil),
    ("floor", f64::floor),
    ("trunc", f64::trunc),
    ("sqrt", f64::sqrt),
    ("cbrt", f64::cbrt),
    ("exp", f64::exp),
    ("ln", f64::ln),
    ("log", f64::log10),
    ("log10", f64::log10),
    ("log2", f64::log2),
    ("sin", f64::sin),
    ("cos", f64::cos),
    ("tan", f64::tan),
    ("asin", f64::asin),
    ("acos", f64::acos),
    ("atan", f64::atan),
    ("sinh", f64::sinh),
    ("cosh", f64::cosh),
    ("tanh", f64::tanh),
    ("asinh", f64::asinh),
    ("acosh", f64::acosh),
    ("atanh", f64::atanh),
    ("degrees", f64::to_degrees),
    ("radians", f64::to_radians),
];

pub const BINARY: [(&str, Binary); 5] = [
    ("pow", f64::powf),
    ("power", f64::powf),
    ("atan2", f64::atan2),
    ("log", |base, number| number.log(base)),
    ("mod", |dividend, divisor| dividend % divisor),
];

pub fn float(value: &Value) -> Result<f64, Error> {
    let parse = |text: &str| text.trim_ascii().parse().map_err(|_| Type::Float8.invalid(text));
    match value {
        Value::Null => Ok(0.0),
        Value::Integer(number) => Ok(*number as f64),
        Value::Real(number) => Ok(*number),
        Value::Text(text) => parse(text),
        Value::Blob(bytes) => parse(&String::from_utf8_lossy(bytes)),
    }
}

/// Applies an operator to numbers of any storage class. It fails where SQLite would return a float or NULL.
pub fn arithmetic(operator: &str, left: &Value, right: &Value) -> Result<Value, Error> {
    match (left, right) {
        (Value::Integer(left), Value::Integer(right)) => {
            let result = match operator {
                "+" => left.checked_add(*right),
                "-" => left.checked_sub(*right),
                "*" => left.checked_mul(*right),
                _ if *right == 0 => return Err(division_by_zero()),
                "/" => left.checked_div(*right),
                _ => Some(left.wrapping_rem(*right)),
            };
            result.map(Value::Integer).ok_or_else(|| out_of_range("bigint"))
        }
        (Value::Text(text), _) => arithmetic(operator, &number(text)?, right),
        (_, Value::Text(text)) => arithmetic(operator, left, &number(text)?),
        // A float next to an integer is usually a decimal that a client sent, such as a tax rate.
        (Value::Integer(_), Value::Real(real)) | (Value::Real(real), Value::Integer(_))
            if real.is_finite() && operator != "/" =>
        {
            Ok(Value::Real(Decimal::of(left)?.apply(operator, &Decimal::of(right)?)?.to_float()))
        }
        _ => float_arithmetic(operator, float(left)?, float(right)?),
    }
}

fn number(text: &str) -> Result<Value, Error> {
    Type::Int8.parse(text).or_else(|_| Type::Float8.parse(text))
}

pub fn float_arithmetic(operator: &str, left: f64, right: f64) -> Result<Value, Error> {
    let result = match operator {
        "+" => left + right,
        "-" => left - right,
        "*" => left * right,
        _ if right == 0.0 => return Err(division_by_zero()),
        "/" => left / right,
        _ => left % right,
    };
    finite(result, &[left, right])
}

fn finite(result: f64, operands: &[f64]) -> Result<Value, Error> {
    match result.is_infinite() && operands.iter().all(|operand| operand.is_finite()) {
        true => Err(out_of_range("double precision")),
        false => Value::real(result),
    }
}

/// Calls a function of floats, and fails outside its domain.
pub fn checked(name: &str, values: &[Value]) -> Result<Value, Error> {
    let operands = values.iter().map(float).collect::<Result<Vec<_>, _>>()?;
    let result = match operands[..] {
        [number] if name == "round" => Some(number.round_ties_even()),
        [number] => UNARY.iter().find(|entry| entry.0 == name).map(|entry| entry.1(number)),
        [left, right] => BINARY.iter().find(|entry| entry.0 == name).map(|entry| entry.1(left, right)),
        _ => None,
    };
    let undefined = || Error::new("22003", format!("the argument of {name:.20} is out of range"));
    finite(result.filter(|result| !result.is_nan()).ok_or_else(undefined)?, &operands)
}

/// Applies an operator or a function to decimals. `scales` are the minimum scales of the operands.
pub fn decimal(name: &str, left: &Value, right: &Value, scales: [u8; 2]) -> Result<Decimal, Error> {
    let (left, right) = (Decimal::of(left)?.padded(scales[0].into()), Decimal::of(right)?);
    let round = |rounding| Ok(left.round(right.to_integer().unwrap_or(i64::MAX), rounding));
    match name {
        "round" => round(Rounding::Nearest),
        "trunc" => round(Rounding::Truncate),
        "floor" => round(Rounding::Floor),
        "ceil" | "ceiling" => round(Rounding::Ceiling),
        "sign" => Ok(left.sign().into()),
        "abs" => left.apply("*", &left.sign().into()),
        operator => left.apply(operator, &right.padded(scales[1].into())),
    }
}

/// Shifts an integer that has `bits` bits in PostgreSQL. It refuses a result that depends on that width.
pub fn shift(operator: &str, number: i64, count: i64, bits: i64) -> Result<i64, Error> {
    // A column without a range may hold a wider number.
    let narrow = Width::ALL.into_iter().find(|width| *width as i64 == bits && width.holds(number));
    let width = narrow.map_or(64, |width| width as i64);
    let overflow = || refusal(&format!("a shift beyond the {width} bits of its operand"));
    if !(0..width).contains(&count) {
        return Err(overflow());
    }
    let result = if operator == "<<" { number << count } else { number >> count };
    if narrow.is_some_and(|width| !width.holds(result)) {
        return Err(overflow());
    }
    Ok(result)
}

/// The key or the offset of a `RANGE` frame, as an integer. The sum of two cannot overflow.
pub fn millionths(value: &Value) -> Result<i64, Error> {
    match Decimal::of(value)?.apply("*", &1_000_000.into())?.to_stored() {
        Some(Value::Integer(number)) if number.checked_mul(2).is_some() => Ok(number),
        _ => Err(refusal("RANGE on a decimal with more than 12 digits or 6 places")),
    }
}

/// `sum` or `avg` of decimals or intervals. An optional second argument names the type.
pub struct Sum {
    pub average: bool,
}

#[derive(Default)]
pub struct Total {
    count: i64,
    number: Decimal,
    /// How many of the numbers have each scale. A window loses the scale of the rows that leave it.
    scales: BTreeMap<u32, i64>,
    interval: Option<Interval>,
    /// Whether `number` counts the seconds that a column of intervals holds as numbers.
    is_duration: bool,
}

impl Total {
    fn add(&mut self, values: &[Value], sign: i8) -> Result<(), Error> {
        match (&values[0], values.get(1).map(kind).transpose()?.unwrap_or_default()) {
            (Value::Null, _) => return Ok(()),
            (value @ Value::Text(_), Kind::Interval) => {
                self.interval = Some(self.interval.unwrap_or_default().plus(Interval::of(value)?, sign)?);
            }
            (value, kind) => {
                self.is_duration = kind == Kind::Interval;
                let number = Decimal::of(value)?.padded(kind.scale().into());
                *self.scales.entry(number.scale()).or_default() += i64::from(sign);
                self.number = self.number.apply(if sign > 0 { "+" } else { "-" }, &number)?;
                if sign < 0 {
                    let scale =
                        self.scales.iter().rfind(|(_, count)| **count > 0).map_or(0, |(scale, _)| *scale);
                    self.number = self.number.round(scale.into(), Rounding::Nearest);
                }
            }
        }
        self.count += i64::from(sign);
        Ok(())
    }

    fn result(&self, average: bool) -> Result<Value, Error> {
        match self.interval {
            _ if self.count == 0 => Ok(Value::Null),
            Some(interval) => {
                let total = interval.plus(Interval::of(&Value::Text(self.number.to_string()))?, 1)?;
                if average { total.scaled(self.count as f64, true) } else { Ok(total) }.map(Value::from)
            }
            None if self.is_duration => Ok(match average {
                true => Value::Real(self.number.to_float() / self.count as f64),
                false => self.number.to_stored().unwrap_or(Value::Real(self.number.to_float())),
            }),
            None if average => Ok(Value::Text(self.number.apply("/", &self.count.into())?.to_string())),
            None => Ok(Value::Text(self.number.to_string())),
        }
    }
}

impl Aggregate<Total, Value> for Sum {
    fn init(&self, _: &mut Context<'_>) -> rusqlite::Result<Total> {
        Ok(Total::default())
    }

    fn step(&self, call: &mut Context<'_>, total: &mut Total) -> rusqlite::Result<()> {
        total.add(&arguments(call), 1).map_err(failure)
    }

    fn finalize(&self, _: &mut Context<'_>, mut total: Option<Total>) -> rusqlite::Result<Value> {
        self.value(total.as_mut())
    }
}

impl WindowAggregate<Total, Value> for Sum {
    fn value(&self, total: Option<&mut Total>) -> rusqlite::Result<Value> {
        total.map_or(Ok(Value::Null), |total| total.result(self.average).map_err(failure))
    }

    fn inverse(&self, call: &mut Context<'_>, total: &mut Total) -> rusqlite::Result<()> {
        total.add(&arguments(call), -1).map_err(failure)
    }
}

/// The value of a scalar subquery. SQLite would ignore all rows but the first.
pub struct Single;

impl Aggregate<Option<Value>, Value> for Single {
    fn init(&self, _: &mut Context<'_>) -> rusqlite::Result<Option<Value>> {
        Ok(None)
    }

    fn step(&self, call: &mut Context<'_>, value: &mut Option<Value>) -> rusqlite::Result<()> {
        let previous = value.replace(call.get_raw(0).into());
        previous.map_or(Ok(()), |_| Err(failure(Error::new("21000", SEVERAL_ROWS))))
    }

    fn finalize(&self, _: &mut Context<'_>, value: Option<Option<Value>>) -> rusqlite::Result<Value> {
        Ok(value.flatten().unwrap_or(Value::Null))
    }
}
