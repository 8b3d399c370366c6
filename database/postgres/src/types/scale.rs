//! Keeps the trailing zeros of `numeric` parameters.
//!
//! A stored number has no scale, so the statement's comment declares it as part of the parameter's type.

use super::{Type, numeric, utf8};
use crate::statement::Statement;
use std::borrow::Cow;
use stead_database::sql::Kind;
use stead_database::{Error, Value};

/// A parameter as text, which [`declare_scales`] converts.
pub fn decode_digits(bytes: &[u8], binary: bool) -> Result<Value, Error> {
    if !binary {
        return Ok(Value::Text(utf8(bytes)?.trim_ascii().into()));
    }
    let digits = numeric::from_binary(bytes).map(Value::Text);
    digits.ok_or_else(|| Error::new("22P03", "invalid or out-of-range binary value for type numeric"))
}

/// Converts the `numeric` parameters to numbers, and returns the text to run.
pub fn declare_scales<'a>(statement: &'a Statement, values: &mut [Value]) -> Result<Cow<'a, str>, Error> {
    let mut scales = Vec::new();
    let mut has_zeros = false;
    for (index, (parameter, value)) in statement.parameters.iter().zip(values).enumerate() {
        let (Kind::Numeric(_), false, Value::Text(text)) =
            (parameter.resolved.kind, parameter.is_array, &*value)
        else {
            continue;
        };
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (_, fraction) = mantissa.split_once('.').unwrap_or_default();
        let scale = fraction.len() as i64 - exponent.parse::<i16>().map_or(0, i64::from);
        has_zeros |= scale > 0 && mantissa.ends_with('0');
        scales.push((index, scale.clamp(0, u8::MAX.into())));
        *value = Type::Numeric(0).parse(text).map_err(|error| {
            Error::new(&error.sqlstate, format!("parameter ${}: {}", index + 1, error.message))
        })?;
    }
    // Declaring all scales or none keeps the number of cached translations small.
    if !has_zeros {
        return Ok(Cow::Borrowed(&statement.sql));
    }
    let (comment, rest) = statement.sql.split_once("*/").unwrap_or_default();
    let mut words: Vec<_> = comment.split(' ').map(Cow::Borrowed).collect();
    for (index, scale) in scales {
        // The first word names the dialect.
        if let Some(word) = words.get_mut(index + 1) {
            *word = format!("numeric/{scale}").into();
        }
    }
    Ok(format!("{}*/{rest}", words.join(" ")).into())
}
