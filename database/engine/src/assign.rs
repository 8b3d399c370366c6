//! Converts text for a column whose declaration limits its values, such as `numeric(10, 2)`.

use crate::{Error, Type, Value};

impl Type {
    /// Like [`Self::parse_allowing_unix_time`], but rounds a numeric to the scale in `declared` and checks
    /// its precision. Fails if the column would store another number.
    #[doc(hidden)]
    pub fn parse_for_column(self, text: &str, declared: &str) -> Result<Value, Error> {
        let precision = || declared.split(['(', ',', ')']).nth(1)?.trim().parse().ok();
        match self {
            Self::Numeric(scale) => {
                let Some((precision, units)) = precision().zip(round(text.trim_ascii(), scale)) else {
                    return self.parse(text);
                };
                if units.len() > precision {
                    let message = format!("numeric field overflow: {text:.40} does not fit {declared}");
                    return Err(Error::new("22003", message));
                }
                let digits = format!("{units:0>width$}", width = usize::from(scale) + 1);
                let (whole, fraction) = digits.split_at(digits.len() - usize::from(scale));
                let sign = if text.trim_ascii().starts_with('-') {
                    "-"
                } else {
                    ""
                };
                self.parse(&format!("{sign}{whole}.{fraction}"))
            }
            // SQLite stores a top-level JSON number as an integer or a float.
            Self::Json | Self::Jsonb if text.trim_ascii().parse::<f64>().is_ok() => {
                let value = self.parse(text)?;
                Self::Numeric(0).parse(text).map(|_| value)
            }
            _ => self.parse_allowing_unix_time(text),
        }
    }
}

/// The magnitude of a decimal in units of `10^-scale`, without leading zeros. A tie rounds away from zero.
fn round(text: &str, scale: u8) -> Option<String> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let unsigned = mantissa.strip_prefix(['+', '-']).unwrap_or(mantissa);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let mut digits = [whole, fraction].concat().into_bytes();
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let shift = isize::from(exponent.parse::<i16>().ok()?) + isize::from(scale);
    let Some(kept) = whole.len().checked_add_signed(shift) else {
        return Some(String::new());
    };
    let mut carry = digits.get(kept).is_some_and(|digit| *digit >= b'5');
    digits.resize(kept, b'0');
    digits.insert(0, b'0');
    for digit in digits.iter_mut().rev() {
        (*digit, carry) = match (*digit, carry) {
            (b'9', true) => (b'0', true),
            (digit, carry) => (digit + u8::from(carry), false),
        };
    }
    Some(
        String::from_utf8_lossy(&digits)
            .trim_start_matches('0')
            .to_owned(),
    )
}
