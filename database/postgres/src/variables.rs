//! Session variables for `SET`, `SHOW` and `RESET`. A rollback undoes a `SET`, as in PostgreSQL.

use crate::results::{Cursor, Field};
use crate::sql::catalog::SERVER_VERSION;
use crate::types::{Type, decode};
use std::collections::BTreeMap;
use std::time::Duration;
use stead_database::{Error, Value};

const MAX_VALUE_BYTES: usize = 1024;

#[derive(Clone, Copy)]
enum Rule {
    /// Any value. Only `application_name` is used.
    Any,
    /// The value is fixed. `SET` accepts these spellings, compared by their letters and digits.
    Fixed(&'static str),
    Flag,
    Timeout,
}

const ISOLATION: Rule = Rule::Fixed("serializable repeatableread readcommitted readuncommitted");
/// The first variables of the table are reported to the client.
const REPORTED: usize = 9;
const VARIABLES: [(&str, &str, Rule); 24] = [
    ("application_name", "", Rule::Any),
    ("client_encoding", "UTF8", Rule::Fixed("utf8 unicode sqlascii")),
    ("DateStyle", "ISO, MDY", Rule::Fixed("iso isomdy isodmy isoymd")),
    ("default_transaction_read_only", "off", Rule::Flag),
    ("integer_datetimes", "on", Rule::Fixed("on")),
    ("server_encoding", "UTF8", Rule::Fixed("utf8")),
    ("server_version", SERVER_VERSION, Rule::Fixed("-")),
    ("standard_conforming_strings", "on", Rule::Fixed("on true")),
    ("TimeZone", "UTC", Rule::Fixed("utc etcutc gmt z 0 00 0000 local")),
    ("bytea_output", "hex", Rule::Fixed("hex")),
    ("client_min_messages", "notice", Rule::Any),
    ("default_transaction_isolation", "serializable", ISOLATION),
    ("extra_float_digits", "1", Rule::Any),
    ("idle_in_transaction_session_timeout", "0", Rule::Any),
    ("in_hot_standby", "off", Rule::Fixed("off")),
    ("IntervalStyle", "postgres", Rule::Any),
    ("jit", "off", Rule::Any),
    ("lock_timeout", "0", Rule::Any),
    ("search_path", "public", Rule::Fixed("public userpublic")),
    ("server_version_num", "140000", Rule::Fixed("-")),
    ("statement_timeout", "0", Rule::Timeout),
    ("synchronous_commit", "on", Rule::Any),
    ("transaction_isolation", "serializable", ISOLATION),
    ("transaction_read_only", "off", Rule::Fixed("-")),
];

/// The values that differ from the table.
type Values = BTreeMap<&'static str, String>;

#[derive(Default)]
pub struct Variables {
    /// The defaults that `RESET` restores.
    startup: Values,
    current: Values,
    /// The values after a rollback and after a commit, once the transaction has set a variable.
    pending: Option<(Values, Values)>,
    reported: Option<Values>,
}

fn find(name: &str) -> Result<(&'static str, &'static str, Rule), Error> {
    let found = VARIABLES
        .into_iter()
        .find(|(known, ..)| known.eq_ignore_ascii_case(name));
    found.ok_or_else(|| {
        Error::new(
            "42704",
            format!("unrecognized configuration parameter \"{name:.64}\""),
        )
    })
}

fn parse_timeout(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let units = [
        ("", 1e-3),
        ("us", 1e-6),
        ("ms", 1e-3),
        ("s", 1.0),
        ("min", 60.0),
        ("h", 3600.0),
        ("d", 86_400.0),
    ];
    let (_, seconds) = units.into_iter().find(|(name, _)| *name == unit.trim())?;
    Duration::try_from_secs_f64(number.trim().parse::<f64>().ok()? * seconds).ok()
}

impl Variables {
    /// Applies the parameters of a startup message, and the `-c name=value` switches in its `options`.
    pub fn new(mut parameters: BTreeMap<String, String>) -> Result<Self, Error> {
        let options = parameters
            .remove("options")
            .unwrap_or_default()
            .replace("\\ ", "\0");
        for switch in options.split_whitespace().filter(|switch| *switch != "-c") {
            let setting = switch
                .strip_prefix("-c")
                .or(switch.strip_prefix("--"))
                .unwrap_or(switch)
                .split_once('=');
            let (name, value) =
                setting.ok_or_else(|| Error::invalid("options must have the form -c name=value"))?;
            parameters.insert(name.replace('-', "_"), value.replace('\0', " "));
        }
        // Some drivers send the local time zone. They adopt the one that the server reports.
        parameters.retain(|name, _| !name.eq_ignore_ascii_case("timezone") && !name.starts_with("_pq_."));
        let mut variables = Self::default();
        parameters
            .iter()
            .try_for_each(|(name, value)| variables.set(name, Some(value), false))?;
        variables.end_transaction(true);
        variables.startup = variables.current.clone();
        Ok(variables)
    }

    pub fn set(&mut self, name: &str, value: Option<&str>, local: bool) -> Result<(), Error> {
        let (name, default, rule) = find(name)?;
        let invalid =
            |text: &str| Error::invalid(format!("invalid value for parameter \"{name}\": \"{text:.64}\""));
        let value = match (value, rule) {
            (None, _) => self.startup.get(name).map_or(default, String::as_str),
            (Some(text), _) if text.len() > MAX_VALUE_BYTES => return Err(invalid(text)),
            (Some(text), Rule::Any) => text,
            (Some(text), Rule::Timeout) => parse_timeout(text).map(|_| text).ok_or_else(|| invalid(text))?,
            (Some(text), Rule::Flag) => {
                match decode(text.as_bytes(), Type::Bool, false).map_err(|_| invalid(text))? {
                    Value::Integer(0) => "off",
                    _ => "on",
                }
            }
            (Some(text), Rule::Fixed(accepted)) => {
                let letters: String = text.chars().filter(char::is_ascii_alphanumeric).collect();
                if !accepted
                    .split(' ')
                    .any(|spelling| spelling.eq_ignore_ascii_case(&letters))
                {
                    return Err(Error::new(
                        "55P02",
                        format!("parameter \"{name}\" cannot be changed"),
                    ));
                }
                default
            }
        };
        let (_, committed) = self
            .pending
            .get_or_insert_with(|| (self.current.clone(), self.current.clone()));
        if !local {
            committed.insert(name, value.into());
        }
        self.current.insert(name, value.into());
        Ok(())
    }

    pub fn reset(&mut self, name: Option<&str>) -> Result<(), Error> {
        let names = name.map_or_else(|| self.current.keys().copied().collect(), |name| vec![name]);
        names.into_iter().try_for_each(|name| self.set(name, None, false))
    }

    pub fn end_transaction(&mut self, commit: bool) {
        if let Some((rolled_back, committed)) = self.pending.take() {
            self.current = if commit { committed } else { rolled_back };
        }
    }

    /// Zero selects the node's default.
    pub fn statement_timeout(&self) -> Duration {
        self.current
            .get("statement_timeout")
            .and_then(|text| parse_timeout(text))
            .unwrap_or_default()
    }

    pub fn default_read_only(&self) -> bool {
        self.current
            .get("default_transaction_read_only")
            .is_some_and(|value| value == "on")
    }

    pub fn show(&self, name: Option<&str>, read_only: bool) -> Result<Cursor, Error> {
        let field = |name: &str| Field::new(name.into(), Type::Text);
        let value = |(name, default, _): (&str, &str, Rule)| match name {
            "transaction_read_only" if read_only => Value::Text("on".into()),
            _ => Value::Text(self.current.get(name).map_or(default, String::as_str).into()),
        };
        let (fields, rows) = match name.map(find).transpose()? {
            Some(variable) => (vec![field(variable.0)], vec![vec![value(variable)]]),
            None => {
                let rows = VARIABLES.map(|variable| vec![Value::Text(variable.0.into()), value(variable)]);
                (vec![field("name"), field("setting")], rows.into())
            }
        };
        Ok(Cursor::of_values(fields, rows, 0))
    }

    /// The reported variables that the client has not seen yet.
    pub fn take_changes(&mut self) -> Vec<(&'static str, String)> {
        if self.reported.as_ref() == Some(&self.current) {
            return Vec::new();
        }
        let previous = self.reported.replace(self.current.clone());
        let changed = |name| {
            previous
                .as_ref()
                .is_none_or(|previous| previous.get(name) != self.current.get(name))
        };
        let value = |name, default| self.current.get(name).map_or(default, String::as_str).to_owned();
        let reported = VARIABLES
            .into_iter()
            .take(REPORTED)
            .filter(|(name, ..)| changed(*name));
        reported
            .map(|(name, default, _)| (name, value(name, default)))
            .collect()
    }
}
