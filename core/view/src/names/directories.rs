//! Records when each directory last gained or lost an entry.
//!
//! Every directory that contains a key has a row in `names.retention`. The row is stored under the directory's
//! [location](super::locations), so it follows a redirect.

use super::fold::{CHUNK, NamesFold};
use super::locations::Layout;
use super::scan::{Scan, Start};
use super::stored::StoredBucket;
use super::{DirectoryRename, Names, read};
use crate::error::ViewError;
use crate::tables::{Read, TableId, Tables};
use sha2::{Digest, Sha256};
use std::cmp::Ordering;
use stead_event::body::{ObjectDeleted, ObjectPut};
use stead_event::{Event, Position, Timestamp};

/// Longer locations are hashed, because the rows of a deeply nested key would take quadratic space.
const MAX_PLAIN_LOCATION_BYTES: usize = 128;

fn time_row(bucket: u64, location: &str) -> Vec<u8> {
    let mut row = [&b"modified/"[..], &bucket.to_be_bytes()].concat();
    if location.len() <= MAX_PLAIN_LOCATION_BYTES {
        row.extend_from_slice(location.as_bytes());
    } else {
        row.extend_from_slice(&Sha256::digest(location.as_bytes()));
    }
    row
}

/// Exists while an append moves a directory key by key. It holds the number of keys left, and the destination.
fn move_row(bucket: u64) -> Vec<u8> {
    [&b"moving/"[..], &bucket.to_be_bytes()].concat()
}

fn damaged() -> ViewError {
    ViewError::Damaged("a directory's modification time".into())
}

/// The position and time at which an entry of a directory was last added, removed or renamed.
pub fn directory_modified(
    names: &Names,
    bucket: u64,
    location: &str,
) -> Result<Option<(Position, Timestamp)>, ViewError> {
    let row = time_row(bucket, location);
    names.snapshot.get(TableId::Retention, &row, |bytes| {
        let ([position, micros], []) = bytes.as_chunks::<8>() else {
            return Err(damaged());
        };
        let time = Timestamp::from_micros(i64::from_be_bytes(*micros));
        Ok((u64::from_be_bytes(*position), time))
    })
}

impl NamesFold {
    /// Folds a put, and updates the times of the directories that it changes.
    pub(super) fn put_entry(
        &mut self,
        tables: &mut Tables<'_>,
        event: &Event,
        put: &ObjectPut,
    ) -> Result<(), ViewError> {
        let Some(bucket) = self.bucket(tables, &put.bucket)? else {
            return Ok(());
        };
        let before = self.counts(tables, bucket.id)?.objects;
        self.put(tables, event, put)?;
        let is_new = self.counts(tables, bucket.id)?.objects > before;
        // A rename over an existing file changes the directory too.
        let source = put.source.as_deref().and_then(|source| source.split_once('/'));
        let is_from_other_key = source.is_some_and(|(_, key)| key != put.key);
        if is_new || is_from_other_key {
            added(tables, &bucket, event, &put.key)?;
        }
        Ok(())
    }

    /// Folds a deletion, and updates the times of the directories that it changes.
    pub(super) fn delete_entry(
        &mut self,
        tables: &mut Tables<'_>,
        event: &Event,
        deleted: &ObjectDeleted,
    ) -> Result<(), ViewError> {
        let Some(bucket) = self.bucket(tables, &deleted.bucket)? else {
            return Ok(());
        };
        if let Some((left, destination)) = current_move(tables, bucket.id)? {
            set_move(tables, bucket.id, left.saturating_sub(1), &destination)?;
        }
        let before = self.counts(tables, bucket.id)?.objects;
        self.delete(tables, event, deleted)?;
        let after = self.counts(tables, bucket.id)?.objects;
        match after.cmp(&before) {
            Ordering::Less => removed(tables, &bucket, event, &deleted.key),
            // Removing a delete marker brings the key back.
            Ordering::Greater => added(tables, &bucket, event, &deleted.key),
            Ordering::Equal => Ok(()),
        }
    }
}

/// Updates the times after a directory's rename was folded.
pub(super) fn renamed(tables: &mut Tables<'_>, event: &Event) -> Result<(), ViewError> {
    let Some(rename) = DirectoryRename::decode(&event.body) else {
        return Ok(());
    };
    let Some(bucket) = read::bucket(&*tables, &rename.bucket)? else {
        return Ok(());
    };
    if let Some(keys) = rename.keys {
        return set_move(tables, bucket.id, keys, rename.to.as_bytes());
    }
    removed(tables, &bucket, event, &rename.from)?;
    // The directory has kept its own row, so it enters its new parent like a file.
    let entry = rename.to.strip_suffix('/').unwrap_or(&rename.to);
    added(tables, &bucket, event, entry)
}

/// Removes the rows of a deleted bucket.
pub(super) fn forget(tables: &mut Tables<'_>, bucket: u64) -> Result<(), ViewError> {
    loop {
        let rows = tables.keys(TableId::Retention, &time_row(bucket, ""), CHUNK)?;
        if rows.is_empty() {
            return Ok(());
        }
        for row in rows {
            tables.remove(TableId::Retention, &row)?;
        }
    }
}

fn current_move(tables: &Tables<'_>, bucket: u64) -> Result<Option<(u64, Vec<u8>)>, ViewError> {
    tables.get(TableId::Retention, &move_row(bucket), |bytes| {
        let (left, destination) = bytes.split_first_chunk::<8>().ok_or_else(damaged)?;
        Ok((u64::from_be_bytes(*left), destination.to_vec()))
    })
}

fn set_move(tables: &mut Tables<'_>, bucket: u64, left: u64, destination: &[u8]) -> Result<(), ViewError> {
    if left == 0 {
        return tables.remove(TableId::Retention, &move_row(bucket)).map(drop);
    }
    let value = [&left.to_be_bytes()[..], destination].concat();
    tables.put(TableId::Retention, &move_row(bucket), &value)
}

/// The directories that a key is in, from the innermost to the root. A directory's marker is in that directory.
fn directories_of(key: &str) -> impl Iterator<Item = &str> {
    let ends = key.rmatch_indices('/');
    ends.map(move |(slash, _)| &key[..=slash]).chain([""])
}

fn touch(tables: &mut Tables<'_>, row: &[u8], event: &Event) -> Result<(), ViewError> {
    let value = [event.seq.to_be_bytes(), event.at.as_micros().to_be_bytes()];
    tables.put(TableId::Retention, row, value.as_flattened())
}

/// Adds the directories that a new key implies, and updates the first one that existed before.
fn added(tables: &mut Tables<'_>, bucket: &StoredBucket, event: &Event, key: &str) -> Result<(), ViewError> {
    for directory in directories_of(key) {
        let location = Layout::new(&*tables, bucket).locate(directory)?;
        let row = time_row(bucket.id, &location);
        if tables.get(TableId::Retention, &row, |_| Ok(()))?.is_none() {
            touch(tables, &row, event)?;
            continue;
        }
        // A directory that is being moved keeps its entries, and therefore its time.
        let is_moving = current_move(tables, bucket.id)?
            .is_some_and(|(_, destination)| directory.as_bytes().starts_with(&destination));
        if directory != key && !is_moving {
            touch(tables, &row, event)?;
        }
        break;
    }
    Ok(())
}

/// Removes the directories that vanish with a key, and updates the first one that remains.
fn removed(
    tables: &mut Tables<'_>,
    bucket: &StoredBucket,
    event: &Event,
    key: &str,
) -> Result<(), ViewError> {
    for directory in directories_of(key) {
        let layout = Layout::new(&*tables, bucket);
        let row = time_row(bucket.id, &layout.locate(directory)?);
        let start = Start::At(directory.to_owned());
        let remains =
            directory.is_empty() || Scan::new(layout, TableId::Current, directory, &start)?.next()?.is_some();
        if !remains {
            tables.remove(TableId::Retention, &row)?;
            continue;
        }
        if directory != key {
            touch(tables, &row, event)?;
        }
        break;
    }
    Ok(())
}
