//! Session variables for `SET`, `SHOW` and `RESET`. A rollback undoes a `SET`, as in PostgreSQL.

use crate::options::{VARIABLES, Variable, find, parse_duration};
use crate::results::{Cursor, Field};
use crate::types::Type;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use stead_database::sql::Zone;
use stead_database::{Error, Value};

#[derive(Clone, Default)]
struct Values {
    /// The variables that were set.
    texts: BTreeMap<&'static str, String>,
    zone: Zone,
}

impl Values {
    fn get(&self, variable: &Variable) -> &str {
        self.texts.get(variable.name).map_or(variable.default, String::as_str)
    }

    fn insert(&mut self, variable: &Variable, text: &str) -> Result<(), Error> {
        if variable.name == "TimeZone" {
            self.zone = Zone::named(text)?;
        }
        self.texts.insert(variable.name, text.into());
        Ok(())
    }
}

struct Savepoint {
    name: String,
    read_only: Option<bool>,
    current: Arc<Values>,
    after_commit: Arc<Values>,
}

#[derive(Default)]
pub struct Variables {
    /// The access mode that the transaction has chosen. The end of a savepoint restores it.
    pub read_only: Option<bool>,
    /// The defaults that `RESET` restores.
    startup: Arc<Values>,
    current: Arc<Values>,
    /// The current values without those of `SET LOCAL`.
    after_commit: Arc<Values>,
    after_rollback: Arc<Values>,
    savepoints: Vec<Savepoint>,
    reported: Option<Arc<Values>>,
}

impl Variables {
    /// Applies the parameters of a startup message, and the `-c name=value` switches in its `options`.
    pub fn new(mut parameters: BTreeMap<String, String>) -> Result<Self, Error> {
        let mut variables = Self::default();
        let options = parameters.remove("options").unwrap_or_default().replace("\\ ", "\0");
        for switch in options.split_whitespace().filter(|switch| *switch != "-c") {
            let setting =
                switch.strip_prefix("-c").or(switch.strip_prefix("--")).unwrap_or(switch).split_once('=');
            let (name, value) =
                setting.ok_or_else(|| Error::new("0A000", "options must have the form -c name=value"))?;
            variables.set(&name.replace('-', "_"), Some(&value.replace('\0', " ")), false)?;
        }
        // As in PostgreSQL, a parameter overrides a switch.
        for (name, value) in parameters.iter().filter(|(name, _)| !name.starts_with("_pq_.")) {
            variables.set(name, Some(value), false)?;
        }
        variables.end_transaction(true);
        variables.startup = variables.current.clone();
        Ok(variables)
    }

    pub fn set(&mut self, name: &str, value: Option<&str>, local: bool) -> Result<(), Error> {
        let variable = find(name)?;
        let means_default = |text: &str| variable.name == "TimeZone" && text.eq_ignore_ascii_case("local");
        let text = match value {
            Some(text) if !means_default(text) => variable.accept(text)?,
            _ => self.startup.get(variable).to_owned(),
        };
        if !local {
            Arc::make_mut(&mut self.after_commit).insert(variable, &text)?;
        }
        Arc::make_mut(&mut self.current).insert(variable, &text)
    }

    pub fn reset(&mut self, name: Option<&str>) -> Result<(), Error> {
        if let Some(name) = name {
            return self.set(name, None, false);
        }
        self.current = self.startup.clone();
        self.after_commit = self.startup.clone();
        Ok(())
    }

    pub fn end_transaction(&mut self, commit: bool) {
        if commit {
            self.after_rollback = self.after_commit.clone();
        } else {
            self.after_commit = self.after_rollback.clone();
        }
        self.current = self.after_commit.clone();
        self.read_only = None;
        self.savepoints.clear();
    }

    pub fn add_savepoint(&mut self, name: String) {
        self.savepoints.push(Savepoint {
            name,
            read_only: self.read_only,
            current: self.current.clone(),
            after_commit: self.after_commit.clone(),
        });
    }

    pub fn release_savepoint(&mut self, name: &str) {
        if let Some(index) = self.savepoints.iter().rposition(|saved| saved.name == name) {
            self.read_only = self.savepoints[index].read_only;
            self.savepoints.truncate(index);
        }
    }

    pub fn roll_back_to(&mut self, name: &str) {
        if let Some(index) = self.savepoints.iter().rposition(|saved| saved.name == name) {
            self.read_only = self.savepoints[index].read_only;
            self.savepoints.truncate(index + 1);
            self.current = self.savepoints[index].current.clone();
            self.after_commit = self.savepoints[index].after_commit.clone();
        }
    }

    pub fn zone(&self) -> &Zone {
        &self.current.zone
    }

    pub fn apply_timeouts(&self, session: &mut stead_database::Session) {
        session.set_timeout(self.duration("statement_timeout"));
        session.set_lock_timeout(self.duration("lock_timeout"));
    }

    /// Zero selects the node's default.
    fn duration(&self, name: &str) -> Duration {
        self.current.texts.get(name).and_then(|text| parse_duration(text)).unwrap_or_default()
    }

    /// A change applies from the next transaction.
    pub fn default_read_only(&self) -> bool {
        self.after_rollback.texts.get("default_transaction_read_only").is_some_and(|value| value == "on")
    }

    pub fn show(&self, name: Option<&str>, read_only: bool) -> Result<Cursor, Error> {
        let field = |name: &str| Field::new(name.into(), Type::Text);
        let value = |variable: &Variable| match variable.name {
            "transaction_read_only" if read_only => Value::Text("on".into()),
            _ => Value::Text(self.current.get(variable).into()),
        };
        let (fields, rows) = match name.map(find).transpose()? {
            Some(variable) => (vec![field(variable.name)], vec![vec![value(variable)]]),
            None => {
                let row = |variable: &Variable| vec![Value::Text(variable.name.into()), value(variable)];
                (vec![field("name"), field("setting")], VARIABLES.iter().map(row).collect())
            }
        };
        Ok(Cursor::of_values(fields, rows, 0))
    }

    /// The reported variables that the client has not seen yet.
    pub fn take_changes(&mut self) -> Vec<(&'static str, String)> {
        if self.reported.as_ref().is_some_and(|reported| Arc::ptr_eq(reported, &self.current)) {
            return Vec::new();
        }
        let previous = self.reported.replace(self.current.clone());
        let mut changes = Vec::new();
        for variable in VARIABLES.iter().filter(|variable| variable.is_reported) {
            let value = self.current.get(variable);
            if previous.as_ref().is_none_or(|previous| previous.get(variable) != value) {
                changes.push((variable.name, value.to_owned()));
            }
        }
        changes
    }
}
