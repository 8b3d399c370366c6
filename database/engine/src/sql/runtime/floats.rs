//! PostgreSQL's rules for floats: overflow and underflow are errors, and sums round after each addition.

use super::math::{self, float};
use super::{division_by_zero, failure, out_of_range, refusal};
use crate::{Error, Value};
use rusqlite::functions::{Aggregate, Context, WindowAggregate};
use std::collections::VecDeque;
use std::f64::consts::LN_2;

pub fn arithmetic(operator: &str, left: f64, right: f64) -> Result<f64, Error> {
    let result = match operator {
        "+" => left + right,
        "-" => left - right,
        "*" => left * right,
        _ if right == 0.0 => return Err(division_by_zero()),
        _ => left / right,
    };
    let underflows = result == 0.0 && matches!(operator, "*" | "/") && left != 0.0 && right != 0.0;
    if result.is_nan() {
        Err(refusal("NaN"))
    } else if (underflows || result.is_infinite()) && left.is_finite() && right.is_finite() {
        Err(out_of_range("double precision"))
    } else {
        Ok(result)
    }
}

/// The functions that differ from [`math::checked`] at the ends of their range.
pub fn function(name: &str, values: &[Value]) -> Result<Value, Error> {
    let first = float(&values[0])?;
    let last = float(&values[values.len() - 1])?;
    let is_power = matches!(name, "pow" | "power");
    match name {
        "sinh" => Ok(Value::Real(first.sinh())),
        "cosh" => Ok(Value::Real(first.cosh())),
        // The standard library overflows on the way.
        "asinh" | "acosh" if first > 1e300 => Ok(Value::Real(first.ln() + LN_2)),
        "asinh" if first < -1e300 => Ok(Value::Real(-first.abs().ln() - LN_2)),
        "asinh" | "acosh" => math::checked(name, values),
        "atanh" if first.abs() == 1.0 => Ok(Value::Real(first * f64::INFINITY)),
        _ if is_power && (first == 0.0 && last < 0.0 || first < 0.0 && last.floor() != last) => {
            Err(Error::new("2201F", "this power is undefined"))
        }
        _ => match math::checked(name, values)? {
            Value::Real(0.0) if first != 0.0 && first.is_finite() && last.is_finite() => {
                Err(out_of_range("double precision"))
            }
            result => Ok(result),
        },
    }
}

/// `sum` or `avg`. SQLite's compensate for rounding errors. A window passes a second argument.
pub struct Sum {
    pub average: bool,
}

#[derive(Default)]
pub struct Total {
    count: usize,
    sum: f64,
    /// The numbers in a window. Subtracting one that leaves would not undo its rounding error.
    frame: VecDeque<f64>,
}

fn argument(call: &Context<'_>) -> rusqlite::Result<Option<f64>> {
    match Value::from(call.get_raw(0)) {
        Value::Null => Ok(None),
        value => float(&value).map(Some).map_err(failure),
    }
}

impl Aggregate<Total, Option<f64>> for Sum {
    fn init(&self, _: &mut Context<'_>) -> rusqlite::Result<Total> {
        Ok(Total::default())
    }

    fn step(&self, call: &mut Context<'_>, total: &mut Total) -> rusqlite::Result<()> {
        if let Some(number) = argument(call)? {
            total.sum = arithmetic("+", total.sum, number).map_err(failure)?;
            total.count += 1;
            if call.len() > 1 {
                total.frame.push_back(number);
            }
        }
        Ok(())
    }

    fn finalize(&self, _: &mut Context<'_>, mut total: Option<Total>) -> rusqlite::Result<Option<f64>> {
        self.value(total.as_mut())
    }
}

impl WindowAggregate<Total, Option<f64>> for Sum {
    fn value(&self, total: Option<&mut Total>) -> rusqlite::Result<Option<f64>> {
        let total = total.filter(|total| total.count > 0);
        Ok(total.map(|total| match self.average {
            true => total.sum / total.count as f64,
            false => total.sum,
        }))
    }

    fn inverse(&self, call: &mut Context<'_>, total: &mut Total) -> rusqlite::Result<()> {
        if argument(call)?.is_some() {
            total.frame.pop_front();
            total.count = total.frame.len();
            total.sum = total.frame.iter().sum();
        }
        Ok(())
    }
}
