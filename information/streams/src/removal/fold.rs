//! Folds deletions and retention. A stream loses only its oldest events, so the remaining versions have no gaps.

use crate::index::{categories, load, next_entry};
use crate::model::Retention;
use crate::read::{has_stream, has_type};
use crate::state::{
    BY_CATEGORY, BY_STREAM, BY_TYPE, CORRELATED, DEAD_LETTERS, Deleted, EVENTS, Folded, LINKING,
    RetentionSet, Rows, STREAMS, SUBSCRIPTIONS, Stored, Stream, Subscription, TO_TRIM, Trimmed, USAGE,
    numbered,
};
use stead_event::Position;
use stead_module::retention::{Holds, RetentionHeld};
use stead_module::state::{Recorded, StateError, Writer};

/// The most events that the fold of one log event removes.
pub const STEP: usize = 1000;

/// The subscriptions whose source includes a stream.
pub fn subscribers(tables: &impl Rows, stream: &str) -> Result<Vec<(String, Subscription)>, StateError> {
    let rows = tables.scan(&SUBSCRIPTIONS, b"", None, usize::MAX)?.into_iter();
    Ok(rows
        .filter(|(_, subscription)| has_stream(&subscription.definition.source, stream))
        .map(|(name, subscription)| (String::from_utf8_lossy(&name).into_owned(), subscription))
        .collect())
}

/// Whether a subscriber has yet to acknowledge an event, or holds it as a dead letter.
fn is_held(
    tables: &impl Rows,
    subscribers: &[(String, Subscription)],
    stored: &Stored,
) -> Result<bool, StateError> {
    for (name, subscription) in subscribers {
        let is_pending = stored.position > subscription.position
            && has_type(&subscription.definition.types, &stored.event.r#type);
        let key = numbered(name, stored.position);
        if is_pending || (subscription.dead_letters > 0 && tables.get(&DEAD_LETTERS, &key)?.is_some()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The positions of up to [`STEP`] of a stream's oldest events that are deleted, or expired and not held.
pub fn removable(
    tables: &impl Rows,
    name: &str,
    stream: &Stream,
    is_expired: impl Fn(&Stored) -> bool,
) -> Result<Vec<Position>, StateError> {
    let mut positions = Vec::new();
    // Most calls find nothing expired, and need not read the subscriptions.
    let mut cached = None;
    while positions.len() < STEP
        && let Some((position, _)) =
            next_entry(tables, &BY_STREAM, name, positions.last().copied().unwrap_or(0))?
    {
        if position > stream.deleted_position {
            let stored = load(tables, position)?;
            if !is_expired(&stored) {
                break;
            }
            let holders = match &cached {
                Some(holders) => holders,
                None => &*cached.insert(subscribers(tables, name)?),
            };
            if is_held(tables, holders, &stored)? {
                break;
            }
        }
        positions.push(position);
    }
    Ok(positions)
}

/// Removes an event, its index entries and its usage. Its idempotency key stays, so that a repeat appends nothing.
fn remove_event(tables: &mut Writer<'_, '_>, position: Position) -> Folded {
    let Stored { stream, event, .. } = load(tables, position)?;
    tables.remove(&EVENTS, position.to_be_bytes())?;
    tables.remove(&BY_STREAM, numbered(&stream, position))?;
    tables.remove(&BY_TYPE, numbered(&event.r#type, position))?;
    for category in categories(&stream) {
        tables.remove(&BY_CATEGORY, numbered(category, position))?;
    }
    if let Some(correlation) = &event.correlation {
        tables.remove(&CORRELATED, numbered(correlation, position))?;
    }
    for link in &event.links {
        tables.remove(&LINKING, numbered(&link.cid, position))?;
    }
    let used = tables.get(&USAGE, "")?.unwrap_or(0);
    tables.put(&USAGE, "", &used.saturating_sub(event.size()))
}

/// Removes one step of events, and records whether the leader must keep watching the stream.
fn remove_step(tables: &mut Writer<'_, '_>, name: &str, stream: &Stream, through: Position) -> Folded {
    let positions = removable(tables, name, stream, |stored| stored.position <= through)?;
    for position in &positions {
        remove_event(tables, *position)?;
    }
    // Only a forced deletion removes events that are dead letters.
    for (subscriber, mut subscription) in subscribers(tables, name)? {
        for position in &positions {
            let key = numbered(&subscriber, *position);
            if subscription.dead_letters > 0 && tables.get(&DEAD_LETTERS, &key)?.is_some() {
                tables.remove(&DEAD_LETTERS, key)?;
                subscription.dead_letters -= 1;
                tables.put(&SUBSCRIPTIONS, &subscriber, &subscription)?;
            }
        }
    }
    let oldest = next_entry(tables, &BY_STREAM, name, 0)?;
    let has_deleted_events = oldest.is_some_and(|(position, _)| position < stream.deleted_position);
    match has_deleted_events || stream.retention.is_some() {
        true => tables.put(&TO_TRIM, name, &true),
        false => tables.remove(&TO_TRIM, name),
    }
}

pub fn delete(tables: &mut Writer<'_, '_>, event: Recorded<Deleted>) -> Folded {
    let Some(old) = tables.get(&STREAMS, &event.subject)?.filter(Stream::exists) else {
        return Ok(());
    };
    // The deletion takes a version, so that no version that was read before it can be expected after it.
    let stream = Stream {
        version: old.version + 1,
        updated: event.at,
        deleted_version: old.version + 1,
        deleted_position: event.position,
        retention: None,
        holds: Holds::default(),
    };
    tables.put(&STREAMS, &event.subject, &stream)?;
    remove_step(tables, &event.subject, &stream, 0)
}

pub fn set_retention(tables: &mut Writer<'_, '_>, event: Recorded<RetentionSet>) -> Folded {
    let Some(mut stream) = tables.get(&STREAMS, &event.subject)?.filter(Stream::exists) else {
        return Ok(());
    };
    stream.retention = event.data.retention;
    tables.put(&STREAMS, &event.subject, &stream)?;
    remove_step(tables, &event.subject, &stream, 0)
}

pub fn hold_retention(tables: &mut Writer<'_, '_>, event: Recorded<RetentionHeld<Retention>>) -> Folded {
    let Some(mut stream) = tables.get(&STREAMS, &event.subject)?.filter(Stream::exists) else {
        return Ok(());
    };
    stream.holds = event.data.holds;
    tables.put(&STREAMS, &event.subject, &stream)
}

pub fn trim(tables: &mut Writer<'_, '_>, event: Recorded<Trimmed>) -> Folded {
    let Trimmed { stream: name, retention, through } = event.data;
    // The rule may have changed since the event was proposed. So may the subscriptions, which `removable` checks.
    match tables.get(&STREAMS, &name)? {
        Some(stream) if stream.retention == retention => remove_step(tables, &name, &stream, through),
        _ => Ok(()),
    }
}
