//! Finds the moves that took a file out of somebody's reach. A move is a copy, and the same user's later deletion of its source.

use crate::log_index::{Subject, log_error, split_source};
use crate::{ObjectError, ReadContext};
use std::collections::BTreeSet;
use stead_auth::access::files::parent;
use stead_auth::access::{AccessRequest, HOME_BUCKET};
use stead_event::{Body, Event, Position};
use stead_log::Line;
use stead_log::archive::read_kept;
use stead_view::{Names, ObjectRecord};

/// Limits the work of following one file through its names.
const MAX_MOVES: usize = 50;

/// Whether somebody can still reach a file at this bucket and key.
type Reach<'a> = &'a dyn Fn(&str, &str) -> Result<bool, ObjectError>;

/// Whether two keys of a bucket are in different homes.
pub fn changes_owner(bucket: &str, from: &str, to: &str) -> bool {
    bucket == HOME_BUCKET && home_of(from) != home_of(to)
}

fn home_of(key: &str) -> Option<&str> {
    key.split_once('/').map(|(home, _)| home)
}

/// The position of the last move, from `since` on, that took the file at `ask.key` out of the caller's reach: out of its
/// shares, or behind permissions that refuse it. The caller may not see the past states up to it.
///
/// Returns 0 if there is no such move.
pub fn withdrawn_through(
    context: &ReadContext,
    ask: &AccessRequest<'_>,
    since: Position,
) -> Result<Position, ObjectError> {
    let key = ask.key.unwrap_or_default();
    let is_recipient = context.access().check_key_history(ask)? > 0;
    // A home's owner gets back whatever others have moved out of it.
    let is_in_home = ask.who.is_in_home(ask.bucket, key);
    if !is_recipient && (is_in_home || context.access().files(ask.who, ask.bucket)?.is_none()) {
        return Ok(0);
    }

    let names = context.views.names()?;
    let states = names.versions(ask.bucket, key)?;
    let reach = |bucket: &str, key: &str| match is_recipient {
        true => can_reach(context, ask, bucket, key),
        false => is_permitted(context, ask, bucket, key),
    };
    last_withdrawal(context, &names, (ask.bucket, key), &states, since, &reach)
}

/// Whether a state that `ask.key` once had was moved out of a recipient's reach, alone or with its folder.
pub(crate) fn is_withdrawn(
    context: &ReadContext,
    ask: &AccessRequest<'_>,
    record: &ObjectRecord,
) -> Result<bool, ObjectError> {
    let names = context.views.names()?;
    let mut key = ask.key.unwrap_or_default().to_owned();
    let mut states = names.versions(ask.bucket, &key)?;
    if !states.iter().any(|state| state.seq == record.seq) {
        // A renamed folder takes its history along.
        let Some((present_key, _)) = names.follow_state(ask.bucket, &key, record.seq)? else {
            return Ok(true);
        };
        key = present_key;
        states = names.versions(ask.bucket, &key)?;
        if !can_reach(context, ask, ask.bucket, &key)? {
            return Ok(true);
        }
    }

    let reach = |bucket: &str, key: &str| can_reach(context, ask, bucket, key);
    Ok(last_withdrawal(context, &names, (ask.bucket, &key), &states, record.seq, &reach)? > 0)
}

/// The position of the last deletion of a key, from `since` on, that moved its file out of `reach`; or 0.
pub(crate) fn last_withdrawal(
    context: &ReadContext,
    names: &Names,
    path: (&str, &str),
    states: &[ObjectRecord],
    since: Position,
    reach: Reach<'_>,
) -> Result<Position, ObjectError> {
    for deletion in deletions(states).range(since..).rev() {
        if leaves_reach(context, names, path, *deletion, reach)? {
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

/// Follows a file from a deletion through its later names, until one of them is out of reach.
fn leaves_reach(
    context: &ReadContext,
    names: &Names,
    (bucket, key): (&str, &str),
    mut deletion: Position,
    reach: Reach<'_>,
) -> Result<bool, ObjectError> {
    let mut path = (bucket.to_owned(), key.to_owned());
    for _ in 0..MAX_MOVES {
        let Some((bucket, key, copied)) = find_move(context, names, (&path.0, &path.1), deletion)? else {
            return Ok(false);
        };
        if !reach(&bucket, &key)? {
            return Ok(true);
        }

        let later = deletions(&names.versions(&bucket, &key)?);
        let Some(next) = later.range(copied..).next() else {
            return Ok(false);
        };
        deletion = *next;
        path = (bucket, key);
    }
    Ok(true)
}

/// Whether a key is in one of the caller's folders or the caller may read its history, and no permissions refuse that.
fn can_reach(
    context: &ReadContext,
    ask: &AccessRequest<'_>,
    bucket: &str,
    key: &str,
) -> Result<bool, ObjectError> {
    if ask.who.folders().iter().any(|folder| folder.contains(bucket, key)) {
        return is_permitted(context, ask, bucket, key);
    }
    let request = AccessRequest::object(ask.who, ask.action, bucket, key);
    match context.access().check_key_history(&request) {
        Ok(_) => is_permitted(context, ask, bucket, key),
        Err(ObjectError::Denied { .. } | ObjectError::NoSuchBucket(_)) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Whether file permissions let the caller read the last file that a key had.
fn is_permitted(
    context: &ReadContext,
    ask: &AccessRequest<'_>,
    bucket: &str,
    key: &str,
) -> Result<bool, ObjectError> {
    let Some(files) = context.access().files(ask.who, bucket)? else {
        return Ok(true);
    };

    match context.views.names()?.versions(bucket, key)?.iter().find(|state| !state.marker) {
        Some(last) => files.may_read_past(key, last),
        None => files.may_enter(parent(key)),
    }
}

/// The bucket, present key and position of the copy that makes the deletion of a key a move.
fn find_move(
    context: &ReadContext,
    names: &Names,
    (bucket, key): (&str, &str),
    deletion: Position,
) -> Result<Option<(String, String, Position)>, ObjectError> {
    let states = names.versions(bucket, key)?;
    let Some(deleted) = states.iter().find(|state| !state.marker && state.seq < deletion) else {
        return Ok(None);
    };

    // Most moves are renames, whose copy directly precedes the deletion. Finding it reads only one part of the log.
    let subject = Subject::copy_of(key, deleted.size);
    for range in [deletion - 1..deletion, deleted.seq + 1..deletion - 1] {
        for position in context.log_index().find(context, &subject, range)? {
            let Some(copy) = read_events(context, position, 1)?.pop() else {
                continue;
            };
            let Body::ObjectPut(put) = &copy.body else {
                continue;
            };
            let Some((source_bucket, source_key)) = put.source.as_deref().and_then(split_source) else {
                continue;
            };

            // The marker may have expired, and the bucket may have been restored under another name.
            let is_same_user = match states.iter().find(|state| state.seq == deletion) {
                Some(marker) if source_bucket == bucket => marker.actor == copy.actor,
                _ => read_events(context, deletion, 1)?.iter().any(|event| {
                    let is_source =
                        matches!(&event.body, Body::ObjectDeleted(gone) if gone.bucket == source_bucket);
                    is_source && event.actor == copy.actor
                }),
            };
            if !is_same_user || names.current_key(bucket, source_key, position)? != key {
                continue;
            }

            let to_bucket = if put.bucket == source_bucket { bucket } else { put.bucket.as_str() };
            let to_key = names.current_key(to_bucket, &put.key, position)?;
            if (to_bucket, to_key.as_str()) != (bucket, key) {
                return Ok(Some((to_bucket.to_owned(), to_key, position)));
            }
        }
    }
    Ok(None)
}

/// The events at `count` positions, without those that were archived while no state referred to them.
pub(crate) fn read_events(
    context: &ReadContext,
    first: Position,
    count: u64,
) -> Result<Vec<Event>, ObjectError> {
    read_lines(context, first, count)?.iter().map(|line| line.event().map_err(log_error)).collect()
}

/// Like [`read_events`], without decoding them.
pub(crate) fn read_lines(
    context: &ReadContext,
    first: Position,
    count: u64,
) -> Result<Vec<Line>, ObjectError> {
    let mut found = Vec::new();
    let mut next = first;
    let end = first + count;

    // One read ends where the archived lines end.
    while next < end {
        let lines =
            read_kept(&context.tail, &context.tenant, next, (end - next) as usize).map_err(log_error)?;
        next = lines.last().ok_or_else(|| log_error(format!("the log has no position {next}")))?.seq + 1;
        found.extend(lines.into_iter().filter(|line| line.seq < end));
    }
    Ok(found)
}
