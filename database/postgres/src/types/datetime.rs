//! The binary formats of dates and times.

use super::Type;
use time::macros::datetime;
use time::{Duration, PrimitiveDateTime};

/// The origin of the binary formats.
const EPOCH: PrimitiveDateTime = datetime!(2000-01-01 0:00);

/// The binary form counts days for a date, and microseconds for the other types.
pub fn from_number(number: i64, of: Type) -> Option<PrimitiveDateTime> {
    let micros = if of == Type::Date {
        number.checked_mul(86_400_000_000)?
    } else {
        number
    };
    let moment = EPOCH
        .checked_add(Duration::microseconds(micros))
        .filter(|moment| (1..=9999).contains(&moment.year()))?;
    (of != Type::Time || moment.date() == EPOCH.date()).then_some(moment)
}

pub fn to_binary(moment: PrimitiveDateTime, of: Type) -> Vec<u8> {
    match of {
        Type::Date => (moment.date().to_julian_day() - EPOCH.date().to_julian_day())
            .to_be_bytes()
            .into(),
        _ => ((moment - EPOCH).whole_nanoseconds().div_euclid(1000) as i64)
            .to_be_bytes()
            .into(),
    }
}
