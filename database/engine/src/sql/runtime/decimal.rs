//! Exact decimal arithmetic, with PostgreSQL's rules for the scale of a result.
//!
//! A stored decimal is an integer, or the float whose shortest representation has the same digits. A computed
//! one that neither can hold travels through SQLite as a blob of its digits, which no column affinity
//! converts.

use super::{division_by_zero, out_of_range};
use crate::{Error, Type, Value};
use num_bigint::{BigInt, Sign};
use std::cmp::Ordering;
use std::fmt;

/// The limit on the digits before the point, and on those after it.
pub(super) const MAX_DIGITS: u32 = 1000;
/// A quotient has at least this many significant digits.
const QUOTIENT_DIGITS: i64 = 16;

/// The number `units / 10^scale`.
#[derive(Clone, Debug, Default)]
pub struct Decimal {
    pub(super) units: BigInt,
    pub(super) scale: u32,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Rounding {
    /// Ties go away from zero.
    Nearest,
    Floor,
    Ceiling,
    Truncate,
}

pub(super) fn power(exponent: u32) -> BigInt {
    10_u64.checked_pow(exponent).map_or_else(|| BigInt::from(10).pow(exponent), BigInt::from)
}

fn divide(dividend: &BigInt, divisor: &BigInt, rounding: Rounding) -> BigInt {
    let (quotient, remainder) = (dividend / divisor, dividend % divisor);
    let negative = dividend.sign() != divisor.sign();
    let away = match rounding {
        _ if remainder.sign() == Sign::NoSign => false,
        Rounding::Nearest => remainder.magnitude() * 2_u8 >= *divisor.magnitude(),
        Rounding::Floor => negative,
        Rounding::Ceiling => !negative,
        Rounding::Truncate => false,
    };
    quotient + i32::from(away) * if negative { -1 } else { 1 }
}

impl From<i64> for Decimal {
    fn from(number: i64) -> Self {
        Self { units: number.into(), scale: 0 }
    }
}

impl Decimal {
    pub fn new(units: i128, scale: u32) -> Self {
        Self { units: units.into(), scale }
    }

    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim_ascii();
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let unsigned = mantissa.strip_prefix(['+', '-']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let (exponent, limit) = (i64::from(exponent.parse::<i16>().ok()?), i64::from(MAX_DIGITS));
        let scale = fraction.len() as i64 - exponent;
        let digits = [whole, fraction].concat();
        if scale > limit
            || whole.len() as i64 + exponent > limit
            || !digits.bytes().all(|byte| byte.is_ascii_digit())
        {
            return None;
        }
        let units = digits.parse::<u64>().map(BigInt::from).or_else(|_| digits.parse()).ok()?;
        let units = if scale < 0 { units * power(-scale as u32) } else { units };
        Some(Self { units: if text.starts_with('-') { -units } else { units }, scale: scale.max(0) as u32 })
    }

    /// Reads any representation of a decimal.
    pub fn of(value: &Value) -> Result<Self, Error> {
        let parse = |text: &str| Self::parse(text).ok_or_else(|| Type::Numeric(0).invalid(text));
        match value {
            Value::Null => Ok(Self::default()),
            Value::Integer(number) => Ok((*number).into()),
            Value::Real(number) => parse(&number.to_string()),
            Value::Text(text) => parse(text),
            Value::Blob(bytes) => parse(&String::from_utf8_lossy(bytes)),
        }
    }

    /// Keeps the 15 digits of a float that are reliable.
    pub fn of_float(number: f64) -> Result<Self, Error> {
        Self::of(&Value::Text(format!("{number:.14e}"))).map(Self::trimmed)
    }

    pub fn to_float(&self) -> f64 {
        self.to_string().parse().unwrap_or(f64::NAN)
    }

    pub fn to_integer(&self) -> Option<i64> {
        self.round(0, Rounding::Nearest).units.try_into().ok()
    }

    /// The stored form, if it is exact.
    pub fn to_stored(&self) -> Option<Value> {
        let trimmed = self.clone().trimmed();
        if let (0, Ok(number)) = (trimmed.scale, i64::try_from(&trimmed.units)) {
            return Some(Value::Integer(number));
        }
        let text = trimmed.to_string();
        let float: f64 = text.parse().ok()?;
        (float.to_string() == text).then_some(Value::Real(float))
    }

    /// A form in which equal numbers are equal values.
    pub fn to_value(&self) -> Value {
        (self.to_stored()).unwrap_or_else(|| Value::Blob(self.clone().trimmed().to_string().into()))
    }

    /// The nearest stored value on one side, so that a comparison with it can use an index.
    pub fn bound(&self, up: bool) -> Value {
        if let Some(exact) = self.to_stored() {
            return exact;
        }
        let whole = self.round(0, if up { Rounding::Ceiling } else { Rounding::Floor });
        if let Some(number) = whole.to_integer().filter(|number| number.unsigned_abs() >= 1 << 53) {
            return Value::Integer(number);
        }
        let float = self.to_float().clamp(f64::MIN, f64::MAX);
        Value::Real(match Self::of(&Value::Real(float)).map(|nearest| nearest.compare(self)) {
            Ok(Ordering::Less) if up => float.next_up(),
            Ok(Ordering::Greater) if !up => float.next_down(),
            _ => float,
        })
    }

    /// Text that sorts like the number.
    pub fn sort_key(&self) -> String {
        let digits = self.units.magnitude().to_string();
        let exponent = 5000 + digits.len() as i64 - i64::from(self.scale);
        let key = format!("{exponent:04}{}", digits.trim_end_matches('0'));
        match self.units.sign() {
            Sign::Plus => format!("p{key}"),
            Sign::NoSign => "o".into(),
            Sign::Minus => {
                let complement = key.bytes().map(|digit| char::from(b'0' + (b'9' - digit)));
                format!("n{}~", complement.collect::<String>())
            }
        }
    }

    pub fn scale(&self) -> u32 {
        self.scale
    }

    pub fn sign(&self) -> i64 {
        self.units.sign() as i64 - Sign::NoSign as i64
    }

    /// Whether it has at most this many digits, at its own scale.
    pub fn fits(&self, precision: u32) -> bool {
        self.units.magnitude() < power(precision.min(2 * MAX_DIGITS)).magnitude()
    }

    pub fn trimmed(mut self) -> Self {
        while self.scale > 0 && (&self.units % 10_u8).sign() == Sign::NoSign {
            (self.units, self.scale) = (self.units / 10_u8, self.scale - 1);
        }
        self
    }

    /// Appends zeros until it has at least this scale.
    pub fn padded(self, scale: u32) -> Self {
        match scale > self.scale {
            true => Self { units: self.at(scale), scale },
            false => self,
        }
    }

    pub(super) fn at(&self, scale: u32) -> BigInt {
        &self.units * power(scale - self.scale)
    }

    /// A negative scale rounds to tens, hundreds and so on.
    pub fn round(&self, scale: i64, rounding: Rounding) -> Self {
        let scale = scale.clamp(-i64::from(MAX_DIGITS), MAX_DIGITS.into());
        let Ok(dropped) = u32::try_from(i64::from(self.scale) - scale) else {
            return self.clone().padded(scale as u32);
        };
        let units = divide(&self.units, &power(dropped), rounding) * power((-scale).max(0) as u32);
        Self { units, scale: scale.max(0) as u32 }
    }

    pub fn compare(&self, other: &Self) -> Ordering {
        let scale = self.scale.max(other.scale);
        self.at(scale).cmp(&other.at(scale))
    }

    /// The position and the value of the first digit in base 10,000.
    pub(super) fn leading_digit(&self) -> (i64, u32) {
        let digits = self.units.magnitude().to_string();
        if digits == "0" {
            return (0, 0);
        }
        let exponent = digits.len() as i64 - 1 - i64::from(self.scale);
        let width = exponent.rem_euclid(4) as usize + 1;
        (exponent.div_euclid(4), format!("{digits:0<width$.width$}").parse().unwrap_or(0))
    }

    /// Applies `+`, `-`, `*`, `/` or `%`.
    pub fn apply(&self, operator: &str, other: &Self) -> Result<Self, Error> {
        let scale = self.scale.max(other.scale);
        let (units, scale) = match operator {
            "+" => (self.at(scale) + other.at(scale), scale),
            "-" => (self.at(scale) - other.at(scale), scale),
            "*" => (&self.units * &other.units, self.scale + other.scale),
            _ if other.sign() == 0 => return Err(division_by_zero()),
            "%" => (self.at(scale) % other.at(scale), scale),
            _ => {
                let (left, right) = (self.leading_digit(), other.leading_digit());
                let weight = left.0 - right.0 - i64::from(left.1 <= right.1);
                let scale = (QUOTIENT_DIGITS - 4 * weight).max(scale.into()).min(MAX_DIGITS.into()) as u32;
                (divide(&self.at(scale + other.scale), &other.units, Rounding::Nearest), scale)
            }
        };
        let result = Self { units, scale };
        match scale <= MAX_DIGITS && (result.units.bits() < 1000 || result.fits(MAX_DIGITS + scale)) {
            true => Ok(result),
            false => Err(out_of_range("numeric")),
        }
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sign, scale) = (if self.sign() < 0 { "-" } else { "" }, self.scale as usize);
        let digits = format!("{:0>width$}", self.units.magnitude().to_string(), width = scale + 1);
        let (whole, fraction) = digits.split_at(digits.len() - scale);
        write!(formatter, "{sign}{whole}{}{fraction}", if scale > 0 { "." } else { "" })
    }
}
