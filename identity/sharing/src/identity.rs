//! Decides whether the file or folder at a path is still the one that was shared.
//!
//! S3 folders have no record that could carry an id. A folder is therefore the same for as long as it has any content.
//! After a gap, the write that created the path again decides: a restore brings the folder back, and any other starts a
//! new one.

use crate::grants::Grant;
use crate::target::is_folder;
use stead_accounts::Result;
use stead_event::Position;
use stead_event::body::Versioning;
use stead_view::names::discarded_until;
use stead_view::{ListQuery, Names, ObjectRecord};

/// The objects that one step through a folder's history reads.
const SAMPLE: usize = 100;

#[derive(Clone, Copy, PartialEq)]
pub enum Presence {
    Same,
    Gone,
    /// An unrelated file or folder has the path.
    Replaced,
}

type Object = (String, ObjectRecord);

/// The first objects at a grant's path, now or at a position.
pub fn contents(names: &Names, grant: &Grant, at: Option<Position>, max: usize) -> Result<Vec<Object>> {
    let (bucket, path) = grant.target();
    let query = ListQuery {
        prefix: path.to_owned(),
        max: if is_folder(path) { max } else { 1 },
        ..ListQuery::default()
    };
    let mut page = match at {
        Some(at) => names.list_at(bucket, &query, at)?,
        None => names.list(bucket, &query)?,
    };
    page.objects.retain(|(key, _)| is_folder(path) || key == path);
    Ok(page.objects)
}

/// Goes back to the write that created the path, or to any object that was written up to `since`.
fn origin(names: &Names, grant: &Grant, since: Position) -> Result<Option<Object>> {
    let Some(mut oldest) = contents(names, grant, None, 1)?.pop() else {
        return Ok(None);
    };
    while oldest.1.seq > since {
        let earlier = contents(names, grant, Some(oldest.1.seq - 1), SAMPLE)?;
        match earlier.into_iter().min_by_key(|(_, record)| record.seq) {
            Some(object) => oldest = object,
            None => break,
        }
    }
    Ok(Some(oldest))
}

/// A restore names the object itself as its source, possibly by the key that it had before a rename.
fn is_restored(names: &Names, bucket: &str, (key, record): &Object) -> Result<bool> {
    let Some(source) = &record.source else {
        return Ok(false);
    };
    let source = source.rsplit_once("?versionId=").map_or(source.as_str(), |(path, _)| path);
    if source == format!("{bucket}/{key}") {
        return Ok(true);
    }
    for state in names.versions(bucket, key)? {
        if !state.marker && source == format!("{bucket}/{}", names.original_key(bucket, key, state.seq)?) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The last deletion of a restored object, if the history still has it.
fn deletion(names: &Names, bucket: &str, (key, record): &Object) -> Result<Option<ObjectRecord>> {
    let mut states = names.versions(bucket, key)?.into_iter();
    Ok(states.find(|state| state.marker && state.seq < record.seq))
}

/// A folder without a marker vanishes with its last file. Returns whether this write only fills it again.
fn refills(names: &Names, grant: &Grant, owner: &str, record: &ObjectRecord) -> Result<bool> {
    let (bucket, path) = grant.target();
    let markers = names.versions(bucket, path)?;
    if markers.iter().any(|state| state.marker && state.at >= grant.created()) {
        return Ok(false);
    }
    // S3 tools often delete before they upload.
    Ok(record.via.protocol == "s3" || record.actor.0 != owner)
}

/// `since` is the last position at which an active grant's path was checked, or that of the suspension.
pub fn presence(names: &Names, grant: &Grant, owner: &str, since: Position) -> Result<Presence> {
    let (name, path) = grant.target();
    let Some(bucket) = names.bucket(name)? else {
        return Ok(Presence::Gone);
    };
    let is_same_bucket =
        bucket.created <= grant.created() || (bucket.id <= since && grant.suspension.is_none());
    if path.is_empty() && is_same_bucket {
        return Ok(Presence::Same);
    }
    let Some(origin) = origin(names, grant, since)? else {
        return Ok(Presence::Gone);
    };
    let record = &origin.1;
    if grant.suspension.is_none() && is_same_bucket {
        // Many programs save a file by replacing it.
        if record.seq <= since || !is_folder(path) {
            return Ok(Presence::Same);
        }
        // Without its history, an overwritten file looks like a new one.
        let lacks_history = discarded_until(names, bucket.id, path, record.seq - 1)?.is_some()
            || names.pruned_before()?.is_some_and(|pruned| pruned >= record.at);
        if lacks_history || is_restored(names, name, &origin)? || refills(names, grant, owner, record)? {
            return Ok(Presence::Same);
        }
        return Ok(Presence::Replaced);
    }
    if record.seq <= since {
        // An old object appears when its delete marker is removed or, without versioning, through a rename.
        if bucket.versioning == Versioning::Off || !is_same_bucket {
            return Ok(Presence::Replaced);
        }
        return Ok(Presence::Same);
    }
    if !is_restored(names, name, &origin)? {
        return Ok(Presence::Replaced);
    }
    if deletion(names, name, &origin)?.is_none_or(|deleted| deleted.at >= grant.created()) {
        return Ok(Presence::Same);
    }
    // That object is older than the grant, and may be from an earlier folder of this name. The others decide.
    let was_shared = |deleted: ObjectRecord| deleted.at >= grant.created() && deleted.seq <= since;
    let mut found = Presence::Gone;
    for object in contents(names, grant, None, SAMPLE)? {
        if !is_restored(names, name, &object)? {
            return Ok(Presence::Replaced);
        }
        if deletion(names, name, &object)?.is_some_and(was_shared) {
            found = Presence::Same;
        }
    }
    Ok(found)
}
