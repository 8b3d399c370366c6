//! Roots, powers and logarithms of decimals, rounded to the scale that PostgreSQL 15 chooses.
//!
//! The series work on fixed-point numbers: integers that count fractions of `one`.

use super::decimal::{Decimal, Rounding, power as power_of_ten};
use super::{division_by_zero, refusal};
use crate::Error;
use num_bigint::{BigInt, Sign};
use std::f64::consts::LOG10_E;

const SIGNIFICANT_DIGITS: i64 = 16;
/// Extra digits that absorb the rounding errors of a series.
const GUARD_DIGITS: u32 = 30;
/// The limit on the digits on each side of the point. It keeps a call short, and estimates within a float.
const MAX_DIGITS: u32 = 300;

fn too_long() -> Error {
    refusal(&format!("a power or logarithm with more than {MAX_DIGITS} digits"))
}

/// `right` is the exponent of a power, or the argument of a logarithm to the base `left`. Otherwise it is 0.
pub fn apply(name: &str, left: &Decimal, right: &Decimal) -> Result<Decimal, Error> {
    let minimum_scale = left.scale.max(right.scale);
    if minimum_scale > MAX_DIGITS || !left.fits(MAX_DIGITS) || !right.fits(MAX_DIGITS) {
        return Err(too_long());
    }
    match name {
        "sqrt" if left.sign() < 0 => {
            Err(Error::new("2201F", "cannot take the square root of a negative number"))
        }
        "sqrt" => {
            let scale = result_scale(2 * left.leading_digit().0 + 1, minimum_scale);
            let precision = scale + GUARD_DIGITS;
            Ok(rounded(left.at(2 * precision).sqrt(), precision, scale))
        }
        "exp" => {
            let weight = exp_weight(left.to_float())?;
            let scale = result_scale(weight, minimum_scale);
            let precision = scale + weight.max(0) as u32 + GUARD_DIGITS;
            Ok(rounded(exp(left.at(precision), precision), precision, scale))
        }
        "ln" => {
            let scale = result_scale(ln_weight(left)?, minimum_scale);
            let precision = scale + GUARD_DIGITS;
            Ok(rounded(ln(left, precision), precision, scale))
        }
        "log10" => apply("log", &10.into(), left),
        "log" => {
            let scale = result_scale(ln_weight(right)? - ln_weight(left)?, minimum_scale);
            // A base near 1 has a small logarithm, which magnifies errors.
            let precision = scale + 2 * left.scale + GUARD_DIGITS;
            let dividend = ln(right, precision) * power_of_ten(precision);
            let quotient = dividend.checked_div(&ln(left, precision)).ok_or_else(division_by_zero)?;
            Ok(rounded(quotient, precision, scale))
        }
        _ => power(left, right),
    }
}

fn power(base: &Decimal, exponent: &Decimal) -> Result<Decimal, Error> {
    let trimmed = exponent.clone().trimmed();
    let is_whole = trimmed.scale == 0;
    if base.sign() == 0 && exponent.sign() < 0 || base.sign() < 0 && !is_whole {
        return Err(Error::new("2201F", "this power is undefined"));
    }
    let small = i32::try_from(&trimmed.units).ok().filter(|_| is_whole);
    let default_scale = result_scale(0, base.scale);
    // Squares and cubes are common, and need no series.
    if let Some(count @ 0..=3) = small {
        let product = (0..count).try_fold(Decimal::from(1), |product, _| product.apply("*", base))?;
        return Ok(product.round(default_scale.into(), Rounding::Nearest));
    }
    if base.sign() == 0 {
        return Ok(Decimal::new(0, default_scale));
    }
    let magnitude = base.apply("*", &base.sign().into())?;
    let exponent_digits = exponent.units.to_string().len() as u32;
    // PostgreSQL chooses the scale from an estimate with 8 digits.
    let places = (8 - ln_weight(&magnitude)?) as u32;
    let estimate = rounded(ln(&magnitude, places + GUARD_DIGITS), places + GUARD_DIGITS, places);
    let estimate = estimate.apply("*", exponent)?.round(places.into(), Rounding::Nearest);
    let weight = exp_weight(estimate.to_float())?;
    let scale = match small {
        Some(_) => default_scale,
        None => result_scale(weight, base.scale.max(exponent.scale)),
    };
    let precision = scale + weight.max(0) as u32 + GUARD_DIGITS;
    let product = ln(&magnitude, precision + exponent_digits) * &exponent.units;
    let logarithm = product / power_of_ten(exponent.scale + exponent_digits);
    let sign = if trimmed.units.bit(0) { base.sign() } else { 1 };
    // The first rounding removes the error of the series, so that an exact tie is rounded as one.
    let result = rounded(exp(logarithm, precision) * sign, precision, scale + GUARD_DIGITS / 2);
    Ok(result.round(scale.into(), Rounding::Nearest))
}

/// `weight` estimates the power of ten of the result's first digit.
fn result_scale(weight: i64, minimum: u32) -> u32 {
    (SIGNIFICANT_DIGITS - weight).max(minimum.into()) as u32
}

fn exp_weight(exponent: f64) -> Result<i64, Error> {
    let weight = exponent * LOG10_E;
    if weight.abs() > f64::from(MAX_DIGITS) {
        return Err(too_long());
    }
    Ok(weight as i64)
}

fn ln_weight(number: &Decimal) -> Result<i64, Error> {
    if number.sign() <= 0 {
        return Err(Error::new("2201E", "cannot take the logarithm of a number that is not positive"));
    }
    // Near 1, the logarithm is about the distance from 1.
    Ok(match number.apply("-", &1.into())?.to_float().abs() {
        0.0 => 0,
        distance if distance <= 0.1 => distance.log10().floor() as i64,
        _ => number.to_float().ln().abs().log10() as i64,
    })
}

fn rounded(units: BigInt, precision: u32, scale: u32) -> Decimal {
    let number = Decimal { units, scale: precision };
    number.round(scale.into(), Rounding::Nearest)
}

/// Halves the exponent until Taylor's series converges quickly, and squares the sum as often.
fn exp(exponent: BigInt, precision: u32) -> BigInt {
    let one = power_of_ten(precision);
    let halvings = (exponent.bits() + 4).saturating_sub(one.bits());
    let exponent = exponent >> halvings;
    let mut sum = BigInt::default();
    let mut term = one.clone();
    let mut index = 0_u32;
    while term.sign() != Sign::NoSign {
        sum += &term;
        index += 1;
        term = term * &exponent / &one / index;
    }
    (0..halvings).fold(sum, |value, _| &value * &value / &one)
}

/// Takes square roots until the number is near 1, where ln(x) = 2 atanh((x - 1) / (x + 1)) converges quickly.
fn ln(number: &Decimal, precision: u32) -> BigInt {
    // A small number needs more places for the same significant digits.
    let one = power_of_ten(precision + number.scale);
    let mut root = number.at(precision + number.scale);
    let mut doublings = 1_u32;
    while (&root - &one).bits() + 2 > one.bits() {
        root = (root * &one).sqrt();
        doublings += 1;
    }
    let mut term = (&root - &one) * &one / (&root + &one);
    let square = &term * &term / &one;
    let mut sum = BigInt::default();
    let mut index = 1_u32;
    while term.sign() != Sign::NoSign {
        sum += &term / index;
        index += 2;
        term = term * &square / &one;
    }
    (sum << doublings) / power_of_ten(number.scale)
}
