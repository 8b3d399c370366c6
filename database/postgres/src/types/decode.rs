//! Converts parameters and `COPY` fields to stored values.

use super::{PostgresType, Type, datetime, numeric};
use stead_database::sql::check_input;
use stead_database::sql::{Interval, Kind};
use stead_database::{Error, Value};

pub fn utf8(bytes: &[u8]) -> Result<&str, Error> {
    let text = str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    text.ok_or_else(|| Error::new("22021", "invalid byte sequence for encoding \"UTF8\""))
}

pub fn decode(bytes: &[u8], of: Type, binary: bool) -> Result<Value, Error> {
    if !binary {
        let text = utf8(bytes)?;
        let value = of.parse(text)?;
        check_input(text, &value, of.into())?;
        return Ok(value);
    }
    let invalid =
        || Error::new("22P03", format!("invalid or out-of-range binary value for type {}", of.postgres()));
    let integer = || match bytes.len() {
        2 | 4 | 8 => {
            Some(bytes[1..].iter().fold(i64::from(bytes[0] as i8), |sum, &byte| sum << 8 | i64::from(byte)))
        }
        _ => None,
    };
    match (of, bytes) {
        (Type::Text | Type::Json, text) | (Type::Jsonb, [1, text @ ..]) => of.parse(utf8(text)?),
        (Type::Bytea, _) => Ok(Value::Blob(bytes.into())),
        (Type::Bool, [byte]) => Ok(Value::Integer((*byte != 0).into())),
        (Type::Int4 | Type::Int8, _) => integer().map(Value::Integer).ok_or_else(invalid),
        (Type::Float8, &[a, b, c, d]) => Value::real(f32::from_be_bytes([a, b, c, d]).into()),
        (Type::Float8, _) => Value::real(f64::from_be_bytes(bytes.try_into().map_err(|_| invalid())?)),
        (Type::Numeric(_), _) => of.parse(&numeric::from_binary(bytes).ok_or_else(invalid)?),
        (Type::Uuid, _) if bytes.len() == 16 => of.parse(&hex::encode(bytes)),
        (Type::Date | Type::Time | Type::Timestamp | Type::Timestamptz, _) => {
            let moment = datetime::from_number(integer().ok_or_else(invalid)?, of);
            let limits = "years outside 1 to 9999 and the time 24:00 are not supported";
            let moment = moment.ok_or_else(|| Error::new("0A000", limits))?;
            Ok(Value::Text(of.format_datetime(moment)))
        }
        _ => Err(invalid()),
    }
}

pub fn decode_interval(bytes: &[u8], binary: bool) -> Result<Value, Error> {
    if !binary {
        let text = utf8(bytes)?;
        let value = Interval::of(&Value::Text(text.into()))?.into();
        check_input(text, &value, Kind::Interval)?;
        return Ok(value);
    }
    let (micros, rest) = bytes.split_first_chunk().unwrap_or((&[0; 8], &[]));
    let ([days, months], []) = rest.as_chunks() else {
        return Err(Error::new("22P03", "invalid binary value for type interval"));
    };
    let [months, days] = [months, days].map(|field| i32::from_be_bytes(*field).into());
    Interval::new(months, days, i64::from_be_bytes(*micros).into()).map(Value::from)
}
