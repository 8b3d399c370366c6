//! Time zones, and the SQL functions that take one as their last argument.

use super::{UNIX_EPOCH, extract, in_range, moment, shift, store, truncate, unit_name};
use crate::sql::allowed::entries;
use crate::sql::runtime::decimal::Decimal;
use crate::sql::runtime::interval::Interval;
use crate::sql::runtime::{Function, string, take};
use crate::sql::types::Kind;
use crate::{Error, Type, Value};
use jiff::SignedDuration;
use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone, TimeZoneDatabase};
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

const MAX_NAME_BYTES: usize = 64;
/// The abbreviations that `AT TIME ZONE` accepts, by their hours east of UTC.
const ABBREVIATIONS: [(i8, &str); 9] = [
    (0, "UTC GMT Z"),
    (1, "CET BST"),
    (2, "CEST EET"),
    (9, "JST"),
    (-4, "EDT"),
    (-5, "EST CDT"),
    (-6, "CST MDT"),
    (-7, "MST PDT"),
    (-8, "PST"),
];

/// A time zone. The default is UTC.
#[derive(Clone, Debug, Default)]
pub struct Zone(Option<Arc<Rules>>);

#[derive(Debug)]
struct Rules {
    name: String,
    offsets: TimeZone,
    /// Earlier offsets are those of another city.
    first_year: i16,
}

static FIRST_YEARS: LazyLock<HashMap<&str, i16>> = LazyLock::new(|| {
    let entry = |row: &'static str| {
        let (name, year) = row.split_once(' ')?;
        Some((name, year.parse().ok()?))
    };
    entries(include_str!("merged_zones.txt")).filter_map(entry).collect()
});

fn unsupported(name: &str) -> Error {
    let advice = "use a name such as Europe/Oslo";
    Error::new("0A000", format!("time zone \"{name:.64}\" is not supported: {advice}"))
}

/// Reads a POSIX zone without daylight saving time, such as `GMT-02:00` or `<+02>-02`. West is positive.
fn posix_offset(name: &str) -> Option<Offset> {
    let rest = match name.strip_prefix('<') {
        Some(quoted) => quoted
            .trim_start_matches(|next: char| next.is_ascii_alphanumeric() || "+-:".contains(next))
            .strip_prefix('>')?,
        None => name.trim_start_matches(|next: char| next.is_ascii_alphabetic()),
    };
    let unsigned = rest.strip_prefix(['+', '-']).unwrap_or(rest);
    let (hours, minutes) = unsigned.split_once(':').unwrap_or((unsigned, "0"));
    let hours = i32::from(hours.parse::<u8>().ok()?);
    let minutes = i32::from(minutes.parse::<u8>().ok()?);
    if hours > 15 || minutes > 59 || unsigned.contains('+') || name.len() > MAX_NAME_BYTES {
        return None;
    }
    let seconds = hours * 3600 + minutes * 60;
    Offset::from_seconds(if rest.starts_with('-') { seconds } else { -seconds }).ok()
}

/// An offset as PostgreSQL prints it, such as `+02` or `-03:30`.
fn offset_text(seconds: i32) -> String {
    let sign = if seconds < 0 { '-' } else { '+' };
    let total = seconds.unsigned_abs();
    let text = format!("{sign}{:02}:{:02}:{:02}", total / 3600, total / 60 % 60, total % 60);
    text.trim_end_matches(":00").into()
}

fn plus_seconds(moment: DateTime, seconds: i32) -> Result<DateTime, Error> {
    in_range(moment.checked_add(SignedDuration::from_secs(seconds.into())))
}

/// The library's range ends on 9999-12-30, and no zone changes its offset on the day after.
fn timestamp(moment: DateTime) -> jiff::Timestamp {
    let seconds = moment.duration_since(UNIX_EPOCH).as_micros().div_euclid(1_000_000);
    jiff::Timestamp::from_second(seconds as i64).unwrap_or(jiff::Timestamp::MAX)
}

impl Zone {
    /// Finds an IANA or POSIX zone. The database is bundled, so that nodes agree whatever their systems have.
    pub fn named(name: &str) -> Result<Self, Error> {
        let found = TimeZoneDatabase::bundled().get(name).ok();
        let (name, offsets) = match found.filter(|rules| !rules.is_unknown()) {
            Some(rules) => (rules.iana_name().unwrap_or(name).to_owned(), rules),
            None => {
                let offset = posix_offset(name).ok_or_else(|| unsupported(name))?;
                (name.to_ascii_uppercase(), TimeZone::fixed(offset))
            }
        };
        let first_year = FIRST_YEARS.get(name.as_str()).copied().unwrap_or(i16::MIN);
        Ok(Self(Some(Arc::new(Rules { name, offsets, first_year }))))
    }

    /// The zone that is always this many seconds east of UTC.
    pub fn fixed(seconds: i32) -> Result<Self, Error> {
        let east = offset_text(seconds);
        let west = if seconds < 0 { '+' } else { '-' };
        Self::named(&format!("<{east}>{west}{}", &east[1..]))
    }

    /// The operand of `AT TIME ZONE`. There, `CET` is an abbreviation with a fixed offset, and not the IANA zone.
    pub(crate) fn of_operand(name: &str) -> Result<Self, Error> {
        let is_listed = |names: &str| names.split(' ').any(|known| known.eq_ignore_ascii_case(name));
        match ABBREVIATIONS.iter().find(|entry| is_listed(entry.1)) {
            Some((0, _)) => Ok(Self::default()),
            Some((hours, _)) => Self::fixed(i32::from(*hours) * 3600),
            None if is_listed("MET WET HST") => Err(unsupported(name)),
            None => Self::named(name),
        }
    }

    /// The canonical name. It contains no space, quote or asterisk.
    pub fn name(&self) -> &str {
        self.0.as_ref().map_or("UTC", |rules| rules.name.as_str())
    }

    /// Whether it is one of the usual names for UTC.
    pub fn is_utc(&self) -> bool {
        matches!(self.name(), "UTC" | "Etc/UTC" | "GMT" | "<+00>-00" | "+00:00")
    }

    /// Whether no update of the time zone database can change it.
    pub(crate) fn is_fixed(&self) -> bool {
        self.is_utc() || posix_offset(self.name()).is_some()
    }

    /// The offsets that apply at a time, or `None` for UTC. It fails if they belong to another city.
    fn offsets(&self, moment: DateTime) -> Result<Option<&TimeZone>, Error> {
        match self.0.as_deref() {
            Some(Rules { name, first_year, .. }) if moment.year() < *first_year => Err(Error::new(
                "0A000",
                format!("local times before {first_year} are not supported in {name}: use UTC or an offset"),
            )),
            rules => Ok(rules.map(|rules| &rules.offsets)),
        }
    }

    fn offset_at(&self, utc: DateTime) -> Result<i32, Error> {
        Ok(self.offsets(utc)?.map_or(0, |offsets| offsets.to_offset(timestamp(utc)).seconds()))
    }

    /// As in PostgreSQL, a skipped or repeated local time means the later of its two possible instants.
    fn offset_of_local(&self, local: DateTime) -> Result<i32, Error> {
        let Some(offsets) = self.offsets(local)? else { return Ok(0) };
        let civil = Offset::UTC.to_datetime(timestamp(local));
        Ok(match offsets.to_ambiguous_timestamp(civil).offset() {
            AmbiguousOffset::Unambiguous { offset } => offset.seconds(),
            AmbiguousOffset::Gap { before, .. } => before.seconds(),
            AmbiguousOffset::Fold { after, .. } => after.seconds(),
        })
    }

    pub(super) fn local(&self, utc: DateTime) -> Result<DateTime, Error> {
        plus_seconds(utc, self.offset_at(utc)?)
    }

    fn utc(&self, local: DateTime) -> Result<DateTime, Error> {
        plus_seconds(local, -self.offset_of_local(local)?)
    }

    /// Adds the zone's offset to a timestamp that has none. Any other text stays as it is.
    pub fn qualify<'a>(&self, text: &'a str) -> Result<Cow<'a, str>, Error> {
        if self.is_utc() {
            return Ok(text.into());
        }
        let trimmed = text.trim_ascii();
        // The parser rejects a second offset.
        Ok(match Type::Timestamptz.parse_datetime(&format!("{trimmed}+00"), false) {
            Some(local) => format!("{trimmed}{}", offset_text(self.offset_of_local(local)?)).into(),
            None => text.into(),
        })
    }

    /// Prints a stored `timestamptz`. Returns `None` if the value is not one.
    pub fn format(&self, value: &Value) -> Option<String> {
        let utc = Type::Timestamptz.parse_datetime(string(value).ok()?, true)?;
        // Stored rows must stay readable, and the instant is right with any offset.
        let offset = self.offset_at(utc).unwrap_or(0);
        let clock = utc.time().wrapping_add(SignedDuration::from_secs(offset.into()));
        let clock = Type::Time.format_datetime(utc.date().to_datetime(clock)) + &offset_text(offset);
        // Applications store the first and the last day as markers, so these must be readable in every zone.
        Some(match plus_seconds(utc, offset) {
            Ok(local) => format!("{} {clock}", local.date()),
            Err(_) if offset > 0 => format!("10000-01-01 {clock}"),
            Err(_) => format!("0001-12-31 {clock} BC"),
        })
    }
}

/// The time zones of a statement.
#[derive(Clone, Debug, Default)]
pub struct Zones {
    /// The zone of the session that runs it.
    pub session: Zone,
    /// The zone of its literals, which PostgreSQL reads when it prepares the statement.
    pub literals: Zone,
}

impl Zones {
    /// Starts the comment that precedes a request. Being part of the text, it is also part of every cache key.
    const MARKER: &str = "/*zone ";

    /// Adds the comment to a request, unless both zones are UTC.
    pub fn mark<'a>(&self, request: &'a str) -> Cow<'a, str> {
        if self.session.is_utc() && self.literals.is_utc() {
            return request.into();
        }
        format!("{}{} {}*/{request}", Self::MARKER, self.session.name(), self.literals.name()).into()
    }

    /// The names in a request's comment, and the rest of the request, which is in PostgreSQL's dialect.
    pub(crate) fn split(request: &str) -> Option<(&str, &str)> {
        let parts = request.strip_prefix(Self::MARKER)?.split_once("*/");
        parts.filter(|(_, rest)| rest.starts_with(crate::sql::MARKER))
    }

    /// Fails if the gateway knows a zone that this node does not.
    pub(crate) fn named(names: &str) -> Result<Self, Error> {
        let Some((session, literals)) = names.split_once(' ') else {
            return Ok(Self::default());
        };
        Ok(Self { session: Zone::named(session)?, literals: Zone::named(literals)? })
    }
}

/// They depend only on their arguments, and never on the session.
pub const FUNCTIONS: &[(&str, &[i32], Function)] = &[
    // SQLite must find this name in a stored view. The analysis replaces every call.
    ("timezone", &[2], |_| Err(Error::new("0A000", "a trigger cannot read a view that uses AT TIME ZONE"))),
    ("stead_zone_name", &[1], |values| Ok(Value::Text(Zone::of_operand(string(&values[0])?)?.name().into()))),
    ("stead_to_zone", &[2], |values| Ok(store(zone(&values[1])?.local(read(&values[0])?)?, Kind::Timestamp))),
    ("stead_from_zone", &[2], |values| {
        Ok(store(zone(&values[1])?.utc(read(&values[0])?)?, Kind::Timestamptz))
    }),
    ("stead_zone_input", &[2], |values| match take(values) {
        Value::Text(text) => Ok(Value::Text(zone(&values[1])?.qualify(&text)?.into())),
        other => Ok(other),
    }),
    ("stead_zone_text", &[2], |values| {
        let zone = zone(&values[1])?;
        // Unlike a result, a cast to text must have the local offset.
        if let Ok(utc) = read(&values[0]) {
            zone.offset_at(utc)?;
        }
        let text = zone.format(&values[0]);
        Ok(text.map_or_else(|| take(values), Value::Text))
    }),
    // (operator, value, interval, zone)
    ("stead_zone_shift", &[4], |values| {
        let sign = if string(&values[0])? == "-" { -1 } else { 1 };
        let amount = Interval::default().plus(Interval::of(&values[2])?, sign)?;
        shift_in(&zone(&values[3])?, read(&values[1])?, amount)
    }),
    // (unit, value, zone)
    ("stead_zone_extract", &[3], |values| {
        let number = extract_in(&zone(&values[2])?, string(&values[0])?, &values[1])?;
        Ok(Value::Text(number.to_string()))
    }),
    ("stead_zone_trunc", &[3], |values| {
        truncate_in(&zone(&values[2])?, string(&values[0])?, read(&values[1])?)
    }),
];

fn zone(name: &Value) -> Result<Zone, Error> {
    Zone::named(string(name)?)
}

fn read(value: &Value) -> Result<DateTime, Error> {
    moment(value, Kind::Timestamptz)
}

/// Months and then days move the local date. The rest is elapsed time.
fn shift_in(zone: &Zone, mut utc: DateTime, by: Interval) -> Result<Value, Error> {
    let months = Interval::new(by.months.into(), 0, 0)?;
    let days = Interval::new(0, by.days.into(), 0)?;
    for step in [months, days] {
        if step != Interval::default() {
            utc = zone.utc(shift(zone.local(utc)?, step)?)?;
        }
    }
    let elapsed = Interval::new(0, 0, by.micros.into())?;
    Ok(store(shift(utc, elapsed)?, Kind::Timestamptz))
}

fn extract_in(zone: &Zone, unit: &str, value: &Value) -> Result<Decimal, Error> {
    let utc = read(value)?;
    let offset = i64::from(zone.offset_at(utc)?);
    match unit_name(unit).as_str() {
        "timezone" => Ok(offset.into()),
        "timezone_hour" => Ok((offset / 3600).into()),
        "timezone_minute" => Ok((offset / 60 % 60).into()),
        "epoch" => extract(unit, value, Kind::Timestamptz),
        _ => extract(unit, &store(zone.local(utc)?, Kind::Timestamp), Kind::Timestamptz),
    }
}

fn truncate_in(zone: &Zone, unit: &str, utc: DateTime) -> Result<Value, Error> {
    let local = store(zone.local(utc)?, Kind::Timestamp);
    let start = read(&truncate(unit, &local)?)?;
    // Units below a day keep the offset, so a repeated hour stays distinct.
    let offset = match unit_name(unit).as_str() {
        "hour" | "minute" | "second" | "millisecond" | "microsecond" => zone.offset_at(utc)?,
        _ => zone.offset_of_local(start)?,
    };
    Ok(store(plus_seconds(start, -offset)?, Kind::Timestamptz))
}
