//! Tells moves from deletions. In the log, a move is a copy that is followed by the deletion of its source.

use crate::{ObjectError, ReadContext};
use std::collections::BTreeSet;
use stead_auth::access::{AccessRequest, HOME_BUCKET};
use stead_event::{Body, Cid, Event, Position};
use stead_log::archive::read_kept;
use stead_view::{Names, ObjectRecord};

/// S3 clients copy and delete in separate requests, so the copy may be this many events before the deletion.
const MAX_COPY_DISTANCE: u64 = 64;
/// Limits the work of following one file through its names.
const MAX_MOVES: usize = 50;

/// The destination of a move.
pub struct Move {
    /// Its bucket.
    pub bucket: String,
    /// Its key, after any later renames of the folders above it.
    pub key: String,
    /// Whether one request made both the copy and the deletion.
    pub is_atomic: bool,
    /// The position of the copy.
    position: Position,
    content: Cid,
}

/// Whether two keys of a bucket are in different homes.
pub fn changes_owner(bucket: &str, from: &str, to: &str) -> bool {
    bucket == HOME_BUCKET && home_of(from) != home_of(to)
}

fn home_of(key: &str) -> Option<&str> {
    key.split_once('/').map(|(home, _)| home)
}

/// The new name of a deleted key, if it was moved within its bucket and kept its owner. It is then not in the trash.
pub fn renamed_to(
    context: &ReadContext,
    names: &Names,
    bucket: &str,
    key: &str,
) -> Result<Option<Move>, ObjectError> {
    let states = names.versions(bucket, key)?;
    let Some(marker) = states.iter().find(|state| state.marker) else {
        return Ok(None);
    };
    let Some(to) = find_move(context, names, bucket, marker.seq, 1)? else {
        return Ok(None);
    };
    // A copy of an earlier version does not preserve the deleted content.
    let is_same_content = states.iter().find_map(|state| state.cid) == Some(to.content);
    let is_same_owner = to.bucket == bucket && !changes_owner(bucket, key, &to.key);
    Ok((is_same_content && is_same_owner).then_some(to))
}

/// The position of the last move, from `since` on, that took the file at `ask.key` out of a recipient's reach.
///
/// The recipient may not see the past states up to it. Returns 0 if there is no such move, or if the caller's access
/// does not depend on a share.
pub fn withdrawn_through(
    context: &ReadContext,
    ask: &AccessRequest<'_>,
    since: Position,
) -> Result<Position, ObjectError> {
    if context.access().check_key_history(ask)? == 0 {
        return Ok(0);
    }
    let names = context.views.names()?;
    let states = names.versions(ask.bucket, ask.key.unwrap_or_default())?;
    last_withdrawal(context, &names, ask, &states, since)
}

/// Whether a state that `ask.key` once had was moved out of a recipient's reach, alone or with its folder.
pub(crate) fn is_withdrawn(
    context: &ReadContext,
    ask: &AccessRequest<'_>,
    record: &ObjectRecord,
) -> Result<bool, ObjectError> {
    let names = context.views.names()?;
    let key = ask.key.unwrap_or_default();
    let has_record = |states: &[ObjectRecord]| states.iter().any(|state| state.seq == record.seq);
    let mut states = names.versions(ask.bucket, key)?;
    if !has_record(&states) {
        // A renamed folder takes its history along.
        let key = current_key(&names, ask.bucket, key, record.seq)?;
        states = names.versions(ask.bucket, &key)?;
        if !has_record(&states) || !can_reach(context, ask, ask.bucket, &key)? {
            return Ok(true);
        }
    }
    Ok(last_withdrawal(context, &names, ask, &states, record.seq)? > 0)
}

fn last_withdrawal(
    context: &ReadContext,
    names: &Names,
    ask: &AccessRequest<'_>,
    states: &[ObjectRecord],
    since: Position,
) -> Result<Position, ObjectError> {
    for deletion in deletions(states).range(since..).rev() {
        if leaves_reach(context, names, ask, *deletion)? {
            return Ok(*deletion);
        }
    }
    Ok(0)
}

/// The positions at which a key with these states may have been deleted.
fn deletions(states: &[ObjectRecord]) -> BTreeSet<Position> {
    let mut positions = BTreeSet::new();
    for state in states {
        if state.marker {
            positions.insert(state.seq);
        } else if let Some((position, _)) = state.superseded {
            // A snapshot keeps a state for longer than the marker of its deletion.
            positions.insert(position);
        }
    }
    for overwrite in states.iter().filter(|state| !state.marker) {
        positions.remove(&overwrite.seq);
    }
    // The removal of a delete marker undoes the deletion, and makes an older state current again.
    let newest = states.iter().find(|state| state.listed);
    if let Some(current) = newest.filter(|state| !state.marker) {
        positions.retain(|position| *position < current.seq);
    }
    positions
}

/// Follows a file from a deletion through its later names, until one of them is out of the caller's reach.
fn leaves_reach(
    context: &ReadContext,
    names: &Names,
    ask: &AccessRequest<'_>,
    mut deletion: Position,
) -> Result<bool, ObjectError> {
    let mut bucket = ask.bucket.to_owned();
    for _ in 0..MAX_MOVES {
        let Some(to) = find_move(context, names, &bucket, deletion, MAX_COPY_DISTANCE)? else {
            return Ok(false);
        };
        if !can_reach(context, ask, &to.bucket, &to.key)? {
            return Ok(true);
        }
        let later = deletions(&names.versions(&to.bucket, &to.key)?);
        let Some(next) = later.range(to.position..).next() else {
            return Ok(false);
        };
        deletion = *next;
        bucket = to.bucket;
    }
    Ok(true)
}

/// Whether a key is in one of the caller's folders, or the caller may read its history for another reason.
fn can_reach(
    context: &ReadContext,
    ask: &AccessRequest<'_>,
    bucket: &str,
    key: &str,
) -> Result<bool, ObjectError> {
    if ask.who.folders().iter().any(|folder| folder.contains(bucket, key)) {
        return Ok(true);
    }
    let request = AccessRequest::object(ask.who, ask.action, bucket, key);
    match context.access().check_key_history(&request) {
        Ok(_) => Ok(true),
        Err(ObjectError::Denied { .. } | ObjectError::NoSuchBucket(_)) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Searches the `distance` events before a deletion for the same user's copy of the deleted state.
fn find_move(
    context: &ReadContext,
    names: &Names,
    bucket: &str,
    deletion: Position,
    distance: u64,
) -> Result<Option<Move>, ObjectError> {
    let Some(last) = read_events(context, deletion, deletion)?.pop() else {
        return Ok(None);
    };
    let Body::ObjectDeleted(deleted) = &last.body else {
        return Ok(None);
    };
    // File protocols rename in one commit, so only the previous event can be the copy.
    let has_separate_copy = matches!(deleted.via.protocol.as_str(), "s3" | "api" | "cli");
    let distance = if has_separate_copy { distance } else { 1 };
    let events = read_events(context, deletion.saturating_sub(distance).max(1), deletion - 1)?;
    let source = format!("{}/{}", deleted.bucket, deleted.key);
    for event in events.iter().rev() {
        let Body::ObjectPut(put) = &event.body else {
            continue;
        };
        let is_same_bucket = put.bucket == deleted.bucket;
        if is_same_bucket && put.key == deleted.key {
            // Any earlier copy has other content.
            break;
        }
        let suffix = put.source.as_deref().and_then(|name| name.strip_prefix(source.as_str()));
        let is_copy = suffix.is_some_and(|suffix| suffix.is_empty() || suffix.starts_with("?versionId="));
        if !is_copy || event.actor != last.actor {
            continue;
        }
        // The bucket may have been restored under another name since.
        let bucket = if is_same_bucket { bucket } else { put.bucket.as_str() };
        return Ok(Some(Move {
            bucket: bucket.to_owned(),
            key: current_key(names, bucket, &put.key, event.seq)?,
            is_atomic: put.via == deleted.via,
            position: event.seq,
            content: put.cid,
        }));
    }
    Ok(None)
}

fn read_events(context: &ReadContext, first: Position, last: Position) -> Result<Vec<Event>, ObjectError> {
    let mut events = Vec::new();
    let mut next = first;
    while next <= last {
        let lines = read_kept(&context.tail, &context.tenant, next, (last - next + 1) as usize);
        let lines = lines.map_err(|error| ObjectError::State(error.to_string()))?;
        if lines.is_empty() {
            return Err(ObjectError::State(format!("the log has no position {next}")));
        }
        for line in lines {
            next = line.seq + 1;
            if line.seq > last {
                break;
            }
            events.push(line.event().map_err(|error| ObjectError::State(error.to_string()))?);
        }
    }
    Ok(events)
}

/// Applies the renames of folders since a position to a key.
fn current_key(names: &Names, bucket: &str, key: &str, at: Position) -> Result<String, ObjectError> {
    let Some(past) = names.locations(bucket, Some(at))? else {
        return Ok(key.to_owned());
    };
    let location = past.locate(key)?;
    Ok(past.at(Position::MAX).key(&location)?)
}
