//! The float functions whose last digit differs between Rust and PostgreSQL, which calls the C library.
//!
//! Stored indexes call Rust's versions under other names, and those results must not change.

use super::floats::arithmetic;
use crate::{Error, Value};

const RADIANS_PER_DEGREE: f64 = std::f64::consts::PI / 180.0;

// SAFETY: These standard functions take and return a double, and accept every value.
#[allow(unsafe_code)]
unsafe extern "C" {
    // Rust's runtime defines its own `cbrt`, so this uses glibc's other name for the function.
    #[cfg_attr(target_env = "gnu", link_name = "cbrtf64")]
    safe fn cbrt(number: f64) -> f64;
    safe fn asinh(number: f64) -> f64;
    safe fn acosh(number: f64) -> f64;
    safe fn atanh(number: f64) -> f64;
}

pub fn apply(name: &str, number: f64) -> Result<Value, Error> {
    let result = match name {
        "cbrt" => cbrt(number),
        "asinh" => asinh(number),
        "acosh" => acosh(number),
        "atanh" => atanh(number),
        "degrees" => arithmetic("/", number, RADIANS_PER_DEGREE)?,
        "radians" => arithmetic("*", number, RADIANS_PER_DEGREE)?,
        _ => return Err(Error::new("42883", format!("function {name:.20} does not exist"))),
    };
    if result.is_nan() {
        return Err(Error::new("22003", format!("the argument of {name} is out of range")));
    }
    Ok(Value::Real(result))
}
