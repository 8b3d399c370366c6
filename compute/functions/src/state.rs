//! Events and tables. The subject of every event is a function's name.

use crate::invalid;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stead_cron::Calendar;
use stead_event::{Position, Timestamp};
use stead_module::Failure;
use stead_module::jobs::CalendarSet;
use stead_module::net::client::TcpEndpoint;
use stead_module::state::{Blob, EventKind, Schema, Table};

pub const FUNCTIONS: Table<Function> = Table::new("functions");

/// A function's limits, grants and triggers.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FunctionSettings {
    pub timeout_millis: u64,
    pub memory_bytes: u64,
    /// Anyone may call it, without an access key.
    pub public: bool,
    /// The origins that it may send requests to, such as `https://api.example.org`.
    pub origins: Vec<String>,
    /// The access key with which it calls `http://stead/api/v1/`.
    pub key: Option<String>,
    /// Environment variables. They are stored as plain text.
    pub environment: BTreeMap<String, String>,
    /// Environment variables whose values are the cluster secrets of these names.
    pub secrets: BTreeMap<String, String>,
    /// Calls it at this interval.
    pub every_secs: Option<u64>,
    /// Calls it at the times of a cron expression instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub calendar: Option<Calendar>,
    /// Calls it for each log event that matches `KIND[:STREAM]`. Either part may end in `*`.
    pub events: Vec<String>,
}

impl Default for FunctionSettings {
    fn default() -> Self {
        Self {
            timeout_millis: 10_000,
            memory_bytes: 128 << 20,
            public: false,
            origins: Vec::new(),
            key: None,
            environment: BTreeMap::new(),
            secrets: BTreeMap::new(),
            every_secs: None,
            calendar: None,
            events: Vec::new(),
        }
    }
}

impl FunctionSettings {
    /// Validates the calendar, and derives the interval from it.
    pub fn resolve_calendar(mut self, now: Timestamp) -> Result<Self, Failure> {
        let Some(calendar) = self.calendar else {
            return Ok(self);
        };
        if calendar.cron.is_none() || calendar.extra_snapshots() > 0 {
            return Err(invalid("a function's calendar needs a cron expression, and has no retention rules"));
        }
        let (every_secs, calendar) = Calendar::resolve((0, Some(calendar)), None, now).map_err(invalid)?;
        (self.every_secs, self.calendar) = (Some(every_secs), calendar);
        Ok(self)
    }

    pub fn check(&self) -> Result<(), Failure> {
        let is_origin = |origin: &String| {
            TcpEndpoint::from_url(origin).is_ok_and(|endpoint| endpoint.origin() == *origin)
        };
        let is_kind = |pattern: &String| {
            stead_event::Body::KINDS
                .iter()
                .any(|kind| crate::triggers::matches(pattern.split(':').next().unwrap_or_default(), kind))
        };
        let has_bucket = |pattern: &String| match pattern.split_once(':') {
            Some((kind, stream)) if kind.starts_with("object.") => {
                stream.starts_with("bucket/") || crate::triggers::matches(stream, "bucket/")
            }
            _ => true,
        };
        let rules = [
            (self.events.iter().all(has_bucket), "the stream of an object's event is bucket/NAME".to_owned()),
            (
                (1..=300_000).contains(&self.timeout_millis),
                "the timeout must be from 1 ms to 5 minutes".to_owned(),
            ),
            (
                (1 << 20..=1 << 30).contains(&self.memory_bytes),
                "the memory limit must be from 1 MiB to 1 GiB".into(),
            ),
            (
                self.origins.iter().all(is_origin),
                "an origin must be https://HOST[:PORT] or http://HOST[:PORT], without a path".into(),
            ),
            (self.every_secs != Some(0), "the interval must be at least a second".into()),
            (
                self.events.iter().all(is_kind),
                format!("the event kinds are {}", stead_event::Body::KINDS.join(", ")),
            ),
        ];
        rules.into_iter().try_for_each(|(holds, problem)| holds.then_some(()).ok_or_else(|| invalid(problem)))
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Function {
    pub code: Blob,
    pub settings: FunctionSettings,
    pub deployed: Timestamp,
    /// The last log position that its event trigger has handled.
    pub cursor: Position,
    /// The last scheduled call, or its first deployment.
    pub scheduled: Timestamp,
    /// Whether `scheduled` is a call.
    #[serde(default)]
    pub has_run: bool,
}

stead_module::events! {
    "deployed" Deployed { code: Blob, settings: FunctionSettings }
    "delivered" Delivered { cursor: Position }
    "scheduled" Scheduled {}
}

#[derive(Serialize, Deserialize)]
pub struct Deleted {}

impl EventKind for Deleted {
    const KIND: &'static str = "deleted";
    const DELETES: bool = true;
}

pub fn schema() -> Schema {
    Schema::new(1)
        .on::<CalendarSet>(|_, _| Ok(()))
        .on::<Deployed>(|tables, event| {
            let (old, Deployed { code, settings }) = (tables.get(&FUNCTIONS, &event.subject)?, event.data);
            // An update continues with the events that the old code has not handled.
            let cursor = old
                .as_ref()
                .filter(|old| !old.settings.events.is_empty())
                .map_or(event.position, |old| old.cursor);
            tables.put(
                &FUNCTIONS,
                event.subject,
                &Function {
                    code,
                    settings,
                    deployed: event.at,
                    cursor,
                    has_run: old.as_ref().is_some_and(|old| old.has_run),
                    scheduled: old.map_or(event.at, |old| old.scheduled),
                },
            )
        })
        .on::<Delivered>(|tables, event| match tables.get(&FUNCTIONS, &event.subject)? {
            Some(function) => tables.put(
                &FUNCTIONS,
                event.subject,
                &Function { cursor: event.data.cursor.max(function.cursor), ..function },
            ),
            None => Ok(()),
        })
        .on::<Scheduled>(|tables, event| match tables.get(&FUNCTIONS, &event.subject)? {
            Some(function) => tables.put(
                &FUNCTIONS,
                event.subject,
                &Function { scheduled: event.at, has_run: true, ..function },
            ),
            None => Ok(()),
        })
        .on::<Deleted>(|tables, event| tables.remove(&FUNCTIONS, event.subject))
}
