//! Events, as the API sends and receives them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use stead_event::{Position, Timestamp};

/// An event's id: its log position and time. After a restore, the time tells apart events at the same position.
pub fn event_id(position: Position, at: Timestamp) -> String {
    format!("{position}-{:x}", at.as_micros())
}

pub fn position_of(id: &str) -> Option<Position> {
    id.split_once('-').filter(|_| !id.contains('/'))?.0.parse().ok()
}

/// An event of a stream, or a change to an object.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct StreamEvent {
    pub id: String,
    /// `bucket/NAME` for a change to an object.
    pub stream: String,
    /// Its number in the stream, from 1. Changes to objects have none.
    pub version: Option<u64>,
    /// Orders the events of all streams and buckets.
    pub position: Position,
    pub r#type: String,
    #[schemars(with = "Value")]
    pub data: Box<RawValue>,
    /// `SCHEMA:Type@VERSION`, if the stream had a type.
    pub schema: Option<String>,
    pub correlation_id: String,
    pub causation_id: Option<String>,
    pub at: String,
    pub actor: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct EventPage {
    pub events: Vec<StreamEvent>,
    /// Pass it as `after` to continue.
    pub next: u64,
    /// Whether more events may already exist.
    pub more: bool,
    /// Set if events of the bucket before this position may be missing, because they were archived or dropped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_start: Option<u64>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewEvent {
    pub r#type: String,
    /// Any JSON value of at most 64 KiB.
    #[schemars(with = "Value")]
    pub data: Box<RawValue>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AppendRequest {
    /// 1 to 100 events, which are appended together or not at all.
    pub events: Vec<NewEvent>,
    /// The version of the stream's last event; 0 for a new stream.
    pub expected_version: Option<u64>,
    /// Repeating a request with the same key appends nothing, and returns the first result.
    pub idempotency_key: Option<String>,
    /// The id of the event that caused these, or the `BUCKET/KEY` of an object.
    pub causation_id: Option<String>,
    /// Groups related events. The default is that of the cause, or else the event's own id.
    pub correlation_id: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct AppendResult {
    /// The version of the last event of this append.
    pub version: u64,
    pub position: Position,
    pub ids: Vec<String>,
    /// Whether an earlier request with the same key appended them.
    pub duplicate: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct StreamInfo {
    pub name: String,
    pub version: u64,
    pub updated: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
}

/// A stream's retention rule. An event expires when it exceeds either limit.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "StreamRetention")]
pub struct Retention {
    /// The number of newest events to keep.
    pub max_events: Option<u64>,
    /// The age in seconds at which an event expires.
    pub max_age_secs: Option<u64>,
}

impl stead_module::retention::Limit for Retention {
    fn is_shorter_than(&self, old: &Self) -> bool {
        let is_lower = |new: Option<u64>, old: Option<u64>| new.unwrap_or(u64::MAX) < old.unwrap_or(u64::MAX);
        is_lower(self.max_events, old.max_events) || is_lower(self.max_age_secs, old.max_age_secs)
    }
}
