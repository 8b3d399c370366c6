//! The allow list of session variables and their values, from `options.txt`.

use crate::sql::catalog::SERVER_VERSION;
use crate::types::Type;
use crate::zone;
use std::sync::LazyLock;
use std::time::Duration;
use stead_database::{Error, Value};

const MAX_VALUE_BYTES: usize = 1024;
/// The units of a duration in milliseconds, the largest first.
const UNITS: [(&str, f64); 6] =
    [("d", 86_400_000.0), ("h", 3_600_000.0), ("min", 60_000.0), ("s", 1000.0), ("ms", 1.0), ("us", 0.001)];

pub struct Variable {
    pub name: &'static str,
    pub default: &'static str,
    pub is_reported: bool,
    accepted: &'static str,
}

pub static VARIABLES: LazyLock<Vec<Variable>> = LazyLock::new(|| {
    let lines = include_str!("options.txt").lines();
    lines.filter(|line| !line.starts_with('#')).filter_map(Variable::of_row).collect()
});

pub fn find(name: &str) -> Result<&'static Variable, Error> {
    let found = VARIABLES.iter().find(|variable| variable.name.eq_ignore_ascii_case(name));
    found.ok_or_else(|| {
        Error::new("0A000", format!("configuration parameter \"{name:.64}\" is not supported"))
    })
}

pub fn parse_duration(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let unit = if unit.is_empty() { "ms" } else { unit.trim() };
    let (_, length) = UNITS.into_iter().find(|(name, _)| *name == unit)?;
    let millis = (number.trim().parse::<f64>().ok()? * length).round_ties_even();
    (0.0..=f64::from(i32::MAX)).contains(&millis).then(|| Duration::from_millis(millis as u64))
}

/// Uses the largest unit that needs no fraction.
fn duration_text(duration: Duration) -> String {
    let millis = duration.as_millis() as f64;
    let unit = UNITS.into_iter().find(|(_, length)| millis > 0.0 && millis % length == 0.0);
    unit.map_or_else(|| "0".into(), |(name, length)| format!("{}{name}", millis / length))
}

impl Variable {
    fn of_row(row: &'static str) -> Option<Self> {
        let mut cells = row.split('|').map(str::trim);
        Some(Self {
            name: cells.next()?,
            default: match cells.next()? {
                "<version>" => SERVER_VERSION,
                default => default,
            },
            is_reported: cells.next()? == "reported",
            accepted: cells.next()?,
        })
    }

    /// Checks a new value, and returns it as `SHOW` prints it.
    pub fn accept(&self, text: &str) -> Result<String, Error> {
        let name = self.name;
        let invalid = || Error::invalid(format!("invalid value for parameter \"{name}\": \"{text:.64}\""));
        match self.accepted {
            _ if text.len() > MAX_VALUE_BYTES => Err(invalid()),
            "" if name == "transaction_read_only" => {
                Err(Error::new("0A000", format!("use SET TRANSACTION to change \"{name}\"")))
            }
            "" => Err(Error::new("55P02", format!("parameter \"{name}\" cannot be changed"))),
            "<text>" => Ok(text.into()),
            "<zone>" => Ok(zone::of_setting(text)?.name().into()),
            "<duration>" => parse_duration(text).map(duration_text).ok_or_else(invalid),
            "<flag>" => match Type::Bool.parse(text).map_err(|_| invalid())? {
                Value::Integer(0) => Ok("off".into()),
                _ => Ok("on".into()),
            },
            _ => self.choice(text).map(String::from).ok_or_else(|| {
                Error::new("0A000", format!("parameter \"{name}\" does not support the value \"{text:.64}\""))
            }),
        }
    }

    fn choice(&self, text: &str) -> Option<&'static str> {
        let key = |text: &str| text.replace([' ', '"', '\''], "").to_ascii_lowercase();
        let wanted = key(text);
        let mut choices = self.accepted.split("; ");
        let found = choices.find(|choice| choice.split('=').any(|spelling| key(spelling) == wanted))?;
        found.split('=').next()
    }
}
