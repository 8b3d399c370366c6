//! The process file.

use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use stead_module::{Failure, codes};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Process {
    /// Schema files by name, relative to the process file.
    #[serde(default)]
    pub schemas: BTreeMap<String, PathBuf>,
    /// The buckets to create, each with its type or null.
    #[serde(default)]
    pub buckets: BTreeMap<String, Option<String>>,
    /// Types by stream pattern.
    #[serde(default)]
    pub streams: BTreeMap<String, String>,
    /// The shell command that runs the process.
    pub worker: Option<String>,
    timeout_secs: Option<u32>,
    quiet_secs: Option<u32>,
    pub scenarios: Vec<Scenario>,
    #[serde(skip)]
    pub directory: PathBuf,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    pub name: String,
    #[serde(default)]
    pub given: Vec<Step>,
    pub when: Vec<Step>,
    #[serde(default)]
    pub then: Vec<Step>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Step {
    /// `rejected` is text that the error must contain.
    Put {
        path: String,
        data: Value,
        rejected: Option<String>,
    },
    Append {
        stream: String,
        r#type: String,
        #[serde(default = "empty")]
        data: Value,
        rejected: Option<String>,
    },
    /// `caused_by` is an object whose put must be among the event's causes.
    Event {
        stream: String,
        r#type: String,
        data: Option<Value>,
        caused_by: Option<String>,
    },
    NoEvent {
        stream: String,
        r#type: Option<String>,
    },
    Object {
        path: String,
        data: Option<Value>,
    },
}

fn empty() -> Value {
    Value::Object(Default::default())
}

impl Step {
    pub fn writes(&self) -> bool {
        matches!(self, Self::Put { .. } | Self::Append { .. })
    }

    fn asserts(&self) -> bool {
        !matches!(self, Self::Put { rejected: None, .. } | Self::Append { rejected: None, .. })
    }
}

impl Process {
    pub fn load(file: &Path) -> Result<Self, Failure> {
        let mut process: Self = stead_types::read_yaml(file)?;
        process.directory = std::path::absolute(file).map_err(|error| Failure::io(file.display(), &error))?;
        process.directory.pop();
        for Scenario { name, when, then, .. } in &process.scenarios {
            let problem = if when.is_empty() || !when.iter().all(Step::writes) {
                "`when` must have put or append steps, and no others"
            } else if then.iter().any(Step::writes) {
                "`then` cannot have put or append steps"
            } else if !when.iter().chain(then).any(Step::asserts) {
                "it expects nothing"
            } else {
                continue;
            };
            return Err(Failure::new(
                codes::INVALID,
                format!("{}: scenario {name:?}: {problem}", file.display()),
            )
            .next("correct the file"));
        }
        Ok(process)
    }

    /// The time limit of each step.
    pub fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout_secs.unwrap_or(30).into())
    }

    /// How long `no_event` watches.
    pub fn quiet(&self) -> Duration {
        Duration::from_secs(self.quiet_secs.unwrap_or(2).into())
    }
}
