//! The session's time zone in settings, parameters, requests and results.

use crate::connection::Connection;
use crate::results::Field;
use crate::types::{Type, decode, utf8};
use std::borrow::Cow;
use stead_database::sql::{Interval, Zone, Zones};
use stead_database::{Error, Value};

/// Reads a value of `TimeZone`: a name, a number of hours east of UTC, or an interval.
pub fn of_setting(text: &str) -> Result<Zone, Error> {
    if let Some(hours) = text.parse::<f64>().ok().filter(|hours| hours.is_finite()) {
        return Zone::fixed((hours * 3600.0) as i32);
    }
    // `SET` joins the words of its value without spaces.
    let lowercase = text.to_ascii_lowercase();
    let Some(amount) = lowercase.strip_prefix("interval") else {
        return Zone::named(text);
    };
    let amount =
        amount.strip_suffix("hourtominute").filter(|clock| clock.matches(':').count() == 1).unwrap_or(amount);
    let interval = Interval::of(&Value::Text(amount.replace('\'', "")))?;
    match i32::try_from(interval.micros / 1_000_000) {
        Ok(seconds) if interval.months == 0 && interval.days == 0 => Zone::fixed(seconds),
        _ => Err(Error::invalid("the interval of a time zone must be less than a day")),
    }
}

/// Like [`decode`], but a `timestamptz` without an offset is a local time in `zone`.
pub fn decode_in(zone: &Zone, bytes: &[u8], of: Type, binary: bool) -> Result<Value, Error> {
    match of {
        Type::Timestamptz if !binary => decode(zone.qualify(utf8(bytes)?)?.as_bytes(), of, false),
        _ => decode(bytes, of, binary),
    }
}

impl Connection {
    /// The request that runs a statement in the session's zone. `literals` is the zone that it was prepared in.
    pub fn in_zone<'a>(&self, sql: &'a str, literals: &Zone) -> Cow<'a, str> {
        let zones = Zones { session: self.variables.zone().clone(), literals: literals.clone() };
        zones.mark(sql)
    }

    pub fn apply_zone(&self, fields: &mut [Field]) {
        for field in fields {
            field.zone = self.variables.zone().clone();
        }
    }
}
