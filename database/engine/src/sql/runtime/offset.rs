//! Refuses a value whose UTC offset a `timestamp` would lose.

use super::{Function, take};
use crate::{Error, Type, Value};

/// The length of `2030-01-31`.
const DATE_BYTES: usize = 10;

pub(super) const FUNCTIONS: &[(&str, &[i32], Function)] =
    &[("stead_no_offset", &[1], |values| check(&values[0]).map(|()| take(values)))];

/// Accepts a zero offset, which changes nothing. The conversion reports invalid text.
pub fn check(value: &Value) -> Result<(), Error> {
    let Value::Text(text) = value else {
        return Ok(());
    };
    let text = text.trim_ascii();
    let has_sign = text.bytes().skip(DATE_BYTES).any(|byte| matches!(byte, b'+' | b'-'));
    let parse = |to_utc| Type::Timestamp.parse_datetime(text, to_utc);
    if !has_sign || parse(true) == parse(false) {
        return Ok(());
    }

    let message = format!(
        "type timestamp cannot keep the offset of \"{text:.60}\": cast the value with ::timestamptz to \
         convert it to UTC, or declare the column as timestamptz"
    );
    Err(Error::new("22009", message))
}
