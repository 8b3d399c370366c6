//! The binary formats of dates and times.

use super::Type;
use jiff::SignedDuration;
use jiff::civil::{DateTime, date};

/// The origin of the binary formats.
const EPOCH: DateTime = date(2000, 1, 1).at(0, 0, 0, 0);

/// The binary form counts days for a date, and microseconds for the other types.
pub fn from_number(number: i64, of: Type) -> Option<DateTime> {
    let micros = if of == Type::Date { number.checked_mul(86_400_000_000)? } else { number };
    let moment = EPOCH
        .checked_add(SignedDuration::from_micros(micros))
        .ok()
        .filter(|moment| (1..=9999).contains(&moment.year()))?;
    (of != Type::Time || moment.date() == EPOCH.date()).then_some(moment)
}

pub fn to_binary(moment: DateTime, of: Type) -> Vec<u8> {
    match of {
        Type::Date => {
            let days = moment.date().duration_since(EPOCH.date()).as_hours() / 24;
            (days as i32).to_be_bytes().into()
        }
        _ => (moment.duration_since(EPOCH).as_micros() as i64).to_be_bytes().into(),
    }
}
