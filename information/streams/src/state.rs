//! Events and tables. A stream's subject is its name, and a subscription's is its name after a slash.

use crate::index::categories;
use crate::model::Retention;
use crate::removal::fold as removal;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use stead_event::{Position, Timestamp};
use stead_module::retention::{Holds, RetentionHeld};
use stead_module::state::{EventKind, Reader, Recorded, Schema, StateError, Table, Writer};
use stead_objects::{ObjectError, ReadContext};
use stead_types::Edge;

/// Events by position.
pub const EVENTS: Table<Stored> = Table::new("events");
/// By name. A deleted stream keeps its row, so that its versions are not reused.
pub const STREAMS: Table<Stream> = Table::new("streams");
/// Versions by stream and position. The names of indexes are short, because every key repeats them.
pub const BY_STREAM: Table<u64> = Table::new("s");
/// Versions by [category](categories) and position.
pub const BY_CATEGORY: Table<u64> = Table::new("c");
/// Versions by event type and position.
pub const BY_TYPE: Table<u64> = Table::new("t");
/// One row, with an empty key: the position of the last appended event.
pub const LAST_POSITION: Table<Position> = Table::new("last-position");
/// The names of the streams that have a retention rule, or deleted events that still have rows.
pub const TO_TRIM: Table<bool> = Table::new("to-trim");
/// The first and last position of an append, by stream and idempotency key.
pub const KEYS: Table<(Position, Position)> = Table::new("keys");
/// Positions by correlation id and position.
pub const CORRELATED: Table<Position> = Table::new("correlated");
/// Positions by the CID that the event links to, and position.
pub const LINKING: Table<Position> = Table::new("linking");
/// One row, with an empty key: the total [size](Appended::size) of all events.
pub const USAGE: Table<u64> = Table::new("usage");
pub const SUBSCRIPTIONS: Table<Subscription> = Table::new("subscriptions");
/// By subscription and position.
pub const DEAD_LETTERS: Table<DeadLetter> = Table::new("dead-letters");

/// The approximate size of a log line without its payload. Empty events must count towards a quota too.
const EVENT_OVERHEAD_BYTES: usize = 512;

/// The size of a tenant's events.
pub fn used_bytes(context: &ReadContext) -> Result<u64, ObjectError> {
    let read = || context.views.module(crate::NAME, &context.tenant)?.get(&USAGE, "");
    read().map(Option::unwrap_or_default).map_err(|error| ObjectError::Behind(error.to_string()))
}

/// Read access to the tables, for code that runs both inside and outside the fold.
pub trait Rows {
    fn get<V: DeserializeOwned>(&self, table: &Table<V>, key: &[u8]) -> Result<Option<V>, StateError>;
    fn scan<V: DeserializeOwned>(
        &self,
        table: &Table<V>,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Page<V>;
}

type Page<V> = Result<Vec<(Vec<u8>, V)>, StateError>;

macro_rules! impl_rows {
    ($($tables:ty),*) => {$(
        impl Rows for $tables {
            fn get<V: DeserializeOwned>(&self, table: &Table<V>, key: &[u8]) -> Result<Option<V>, StateError> {
                Self::get(self, table, key)
            }

            fn scan<V: DeserializeOwned>(&self, table: &Table<V>, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Page<V> {
                Self::scan(self, table, prefix, after, limit)
            }
        }
    )*};
}
impl_rows!(Reader, Writer<'_, '_>);

/// Whether an event precedes a deletion of its stream. The rows of a long stream outlast its deletion briefly.
pub fn is_deleted(tables: &Reader, stored: &Stored) -> Result<bool, StateError> {
    let stream = tables.get(&STREAMS, &stored.stream)?;
    Ok(stream.is_some_and(|stream| stored.position < stream.deleted_position))
}

/// The event at a position, unless it was deleted or has expired.
pub fn live_event(tables: &Reader, position: Position) -> Result<Option<Stored>, StateError> {
    match tables.get(&EVENTS, position.to_be_bytes())? {
        Some(stored) if !is_deleted(tables, &stored)? => Ok(Some(stored)),
        _ => Ok(None),
    }
}

pub fn prefix(name: &str) -> Vec<u8> {
    [name.as_bytes(), &[0]].concat()
}

pub fn numbered(name: &str, number: u64) -> Vec<u8> {
    [name.as_bytes(), &[0], &number.to_be_bytes()].concat()
}

pub fn idempotency(stream: &str, key: &str) -> String {
    format!("{stream}\0{key}")
}

#[derive(Default, Serialize, Deserialize)]
pub struct Stream {
    /// The version of its last event or deletion.
    pub version: u64,
    pub updated: Timestamp,
    /// The version of its last deletion, or 0.
    pub deleted_version: u64,
    /// The position of its last deletion, or 0.
    pub deleted_position: Position,
    pub retention: Option<Retention>,
    /// The longer rules that are still in force.
    #[serde(default, skip_serializing_if = "Holds::is_empty")]
    pub holds: Holds<Retention>,
}

impl Stream {
    pub fn exists(&self) -> bool {
        self.version > self.deleted_version
    }
}

#[derive(Serialize, Deserialize)]
pub struct Appended {
    pub r#type: String,
    /// JSON, which is sealed if [`Self::is_sealed`] says so.
    pub data: String,
    /// Unset in the events of earlier releases, which sealed data in every tenant except `main`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sealed: bool,
    /// The idempotency key, and the event's index in its append.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<(String, u64)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub causation: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub correlation: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Edge>,
}

impl Appended {
    pub fn is_sealed(&self, is_main_tenant: bool) -> bool {
        self.sealed || !is_main_tenant
    }

    /// The bytes that it adds to its tenant's usage.
    pub fn size(&self) -> u64 {
        (EVENT_OVERHEAD_BYTES + self.data.len()) as u64
    }
}

impl EventKind for Appended {
    const KIND: &'static str = "appended";
}

#[derive(Serialize, Deserialize)]
pub struct Stored {
    pub stream: String,
    pub version: u64,
    pub position: Position,
    pub at: Timestamp,
    pub actor: String,
    pub event: Appended,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Webhook {
    /// The scheme, host and port. The rest of the URL may hold a token.
    pub origin: String,
    pub sealed_url: String,
    pub sealed_secret: String,
    pub attempts: u32,
    /// Set if the user chose the number of attempts, and it equals the default.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub explicit_attempts: bool,
    pub allow_private: bool,
    /// The access key whose rights it has. One that was created in a session or on the socket has none.
    pub access_key: Option<String>,
    /// The account of the administrator whose session created it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub administrator: Option<String>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Definition {
    pub source: String,
    pub types: Vec<String>,
    pub webhook: Option<Webhook>,
    pub owner: String,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Subscription {
    pub definition: Definition,
    /// Every event up to here was acknowledged, or is a dead letter.
    pub position: Position,
    /// The position of its last change, replay or retry. It invalidates older deliveries.
    pub epoch: Position,
    pub dead_letters: u64,
    /// Dead letters that were recorded before this position are delivered again.
    pub retried: Position,
}

#[derive(Serialize, Deserialize)]
pub struct DeadLetter {
    pub position: Position,
    pub error: String,
    pub at: Timestamp,
    /// The position of the event that recorded the failure.
    pub recorded: Position,
}

stead_module::events! {
    /// `from` applies only to a new subscription.
    "subscribed" Subscribed { definition: Definition, from: Position }
    /// With an error, the event becomes a dead letter.
    "acknowledged" Acknowledged { epoch: Position, position: Position, error: Option<String> }
    "replayed" Replayed { after: Position }
    "retried" Retried {}
    /// It keeps the subject's revision: a revision of 0 would admit an append that expects a new stream.
    "deleted" Deleted {}
    "retention-set" RetentionSet { retention: Option<Retention> }
    /// Removes the oldest events up to a position, if the stream still has this rule.
    "trimmed" Trimmed { stream: String, retention: Option<Retention>, through: Position }
}

#[derive(Serialize, Deserialize)]
pub struct Unsubscribed {}

impl EventKind for Unsubscribed {
    const KIND: &'static str = "unsubscribed";
    const DELETES: bool = true;
}

pub type Folded = Result<(), StateError>;

fn append(tables: &mut Writer<'_, '_>, recorded: Recorded<Appended>) -> Folded {
    let Recorded { subject: stream, data: event, position, at, actor, .. } = recorded;
    if let Some((key, index)) = &event.key {
        // Two requests with one key can both reach the log. The stream gets only the first.
        let (key, first) = (idempotency(&stream, key), position - index);
        if tables.get(&KEYS, &key)?.is_some_and(|(known, _)| known != first) {
            return Ok(());
        }
        tables.put(&KEYS, key, &(first, position))?;
    }
    let used = tables.get(&USAGE, "")?.unwrap_or(0);
    tables.put(&USAGE, "", &(used + event.size()))?;
    let mut row = tables.get(&STREAMS, &stream)?.unwrap_or_default();
    row.version += 1;
    row.updated = at;
    let version = row.version;
    tables.put(&STREAMS, &stream, &row)?;
    tables.put(&LAST_POSITION, "", &position)?;
    tables.put(&BY_STREAM, numbered(&stream, position), &version)?;
    tables.put(&BY_TYPE, numbered(&event.r#type, position), &version)?;
    for category in categories(&stream) {
        tables.put(&BY_CATEGORY, numbered(category, position), &version)?;
    }
    if let Some(correlation) = &event.correlation {
        tables.put(&CORRELATED, numbered(correlation, position), &position)?;
    }
    for link in &event.links {
        tables.put(&LINKING, numbered(&link.cid, position), &position)?;
    }
    tables.put(
        &EVENTS,
        position.to_be_bytes(),
        &Stored { stream, version, position, at, actor: actor.0, event },
    )
}

fn acknowledge(tables: &mut Writer<'_, '_>, event: Recorded<Acknowledged>) -> Folded {
    let (name, Acknowledged { epoch, position, error }) = (&event.subject[1..], event.data);
    let Some(mut own) = tables.get(&SUBSCRIPTIONS, name)?.filter(|own| own.epoch == epoch) else {
        return Ok(());
    };
    // An event can be removed during its delivery. As a dead letter, it could never be retried.
    let is_removed = error.is_some()
        && !own.definition.source.starts_with("bucket/")
        && tables.get(&EVENTS, position.to_be_bytes())?.is_none();
    let error = error.filter(|_| !is_removed);
    let key = numbered(name, position);
    let was_dead = tables.get(&DEAD_LETTERS, &key)?.is_some();
    own.dead_letters = own.dead_letters + u64::from(error.is_some()) - u64::from(was_dead);
    own.position = own.position.max(position);
    match error {
        Some(error) => tables.put(
            &DEAD_LETTERS,
            key,
            &DeadLetter { position, error, at: event.at, recorded: event.position },
        )?,
        None => tables.remove(&DEAD_LETTERS, key)?,
    }
    tables.put(&SUBSCRIPTIONS, name, &own)
}

/// Removes the dead letters after a position, and returns their number.
fn drop_dead_letters(tables: &mut Writer<'_, '_>, name: &str, after: Position) -> Result<u64, StateError> {
    let mut dropped = 0;
    loop {
        let rows = tables.scan(&DEAD_LETTERS, &prefix(name), Some(&numbered(name, after)), 1000)?;
        if rows.is_empty() {
            return Ok(dropped);
        }
        dropped += rows.len() as u64;
        rows.into_iter().try_for_each(|(key, _)| tables.remove(&DEAD_LETTERS, key))?;
    }
}

pub fn schema() -> Schema {
    Schema::new(3)
        .on::<Appended>(append)
        .on::<Deleted>(removal::delete)
        .on::<RetentionSet>(removal::set_retention)
        .on::<RetentionHeld<Retention>>(removal::hold_retention)
        .on::<Trimmed>(removal::trim)
        .on::<Acknowledged>(acknowledge)
        .on::<Subscribed>(|tables, event| {
            let (name, Subscribed { definition, from }, epoch) =
                (&event.subject[1..], event.data, event.position);
            let own = match tables.get(&SUBSCRIPTIONS, name)? {
                Some(old) => Subscription { definition, epoch, ..old },
                None => Subscription { definition, epoch, position: from, dead_letters: 0, retried: 0 },
            };
            tables.put(&SUBSCRIPTIONS, name, &own)
        })
        .on::<Replayed>(|tables, event| {
            let name = &event.subject[1..];
            let Some(old) = tables.get(&SUBSCRIPTIONS, name)? else {
                return Ok(());
            };
            let dead_letters = old.dead_letters - drop_dead_letters(tables, name, event.data.after)?;
            tables.put(
                &SUBSCRIPTIONS,
                name,
                &Subscription { position: event.data.after, epoch: event.position, dead_letters, ..old },
            )
        })
        .on::<Retried>(|tables, event| {
            let name = &event.subject[1..];
            let Some(old) = tables.get(&SUBSCRIPTIONS, name)? else {
                return Ok(());
            };
            tables.put(
                &SUBSCRIPTIONS,
                name,
                &Subscription { epoch: event.position, retried: event.position, ..old },
            )
        })
        .on::<Unsubscribed>(|tables, event| {
            drop_dead_letters(tables, &event.subject[1..], 0)?;
            tables.remove(&SUBSCRIPTIONS, &event.subject[1..])
        })
}
