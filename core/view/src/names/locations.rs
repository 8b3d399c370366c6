//! Maps keys to the locations at which their rows are stored.
//!
//! A key is its own location until a directory above it is renamed. A rename moves no rows. It redirects the new name to
//! the directory's location, and the old name to an unused one. A directory's location is therefore its identity, like
//! an inode number. An *entry* is the location of a parent directory followed by a name and a slash.
//!
//! Redirects are versioned by log position, so past states resolve as they did. They are rows of `names.retention`, so
//! that the set of tables is the same in every release.

use super::stored::StoredBucket;
use super::{Names, ObjectRecord, rows};
use crate::error::ViewError;
use crate::tables::{Read, Snapshot, TableId, successor};
use std::borrow::Cow;
use std::sync::Arc;
use stead_event::Position;

/// The kinds of rows. Each is keyed by bucket, location and position, and holds a location.
#[derive(Clone, Copy)]
pub(super) enum Index {
    /// From an entry to its directory.
    Redirects = 1,
    /// From a directory to its entry.
    Entries = 2,
    /// From an entry to each directory that a rename replaced while it had history.
    Replaced = 3,
}

impl Index {
    pub(super) const ALL: [Self; 3] = [Self::Redirects, Self::Entries, Self::Replaced];

    pub(super) fn row(self, rest: &[u8]) -> Vec<u8> {
        [&[self as u8], rest].concat()
    }
}

/// No key contains a NUL, so locations that start with one are unused.
pub(super) fn unused_location(position: Position) -> String {
    format!("\0{position}/")
}

/// Splits a location before its last segment.
pub(super) fn split_last(location: &str) -> (&str, &str) {
    let name = location.strip_suffix('/').unwrap_or(location);
    location.split_at(name.rfind('/').map_or(0, |slash| slash + 1))
}

fn text(bytes: &[u8]) -> Result<String, ViewError> {
    String::from_utf8(bytes.to_vec()).map_err(|_| ViewError::Damaged("a directory's redirect".into()))
}

/// The redirects of one bucket at one position.
pub(super) struct Layout<'a, R> {
    pub read: &'a R,
    pub bucket: u64,
    pub at: Position,
    /// False if no directory was ever redirected.
    pub is_redirected: bool,
}

impl<R> Clone for Layout<'_, R> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<R> Copy for Layout<'_, R> {}

impl<'a, R: Read> Layout<'a, R> {
    /// The current layout.
    pub fn new(read: &'a R, bucket: &StoredBucket) -> Self {
        Self { read, bucket: bucket.id, at: Position::MAX, is_redirected: bucket.redirected }
    }

    pub fn at(self, at: Position) -> Self {
        Self { at, ..self }
    }

    /// The newest row of a location, and its position.
    pub fn find(&self, index: Index, location: &str) -> Result<Option<(String, Position)>, ViewError> {
        let from = index.row(&rows::state(self.bucket, location, self.at));
        let to = successor(&index.row(&rows::of_key(self.bucket, location)));
        let Some(row) = self.read.rows(TableId::Retention, &from, to.as_deref())?.next() else {
            return Ok(None);
        };
        let row = row?;
        let position = row.key().last_chunk().map_or(0, |bytes| !u64::from_be_bytes(*bytes));
        Ok(Some((text(row.bytes())?, position)))
    }

    /// The directory that an entry names.
    pub fn follow(&self, entry: String) -> Result<String, ViewError> {
        Ok(self.find(Index::Redirects, &entry)?.map_or(entry, |(directory, _)| directory))
    }

    pub fn locate<'k>(&self, key: &'k str) -> Result<Cow<'k, str>, ViewError> {
        if !self.is_redirected {
            return Ok(key.into());
        }
        // Such a key cannot exist, and must not reach another directory.
        let mut location = String::from(if key.starts_with('\0') { "\0" } else { "" });
        for segment in key.split_inclusive('/') {
            location.push_str(segment);
            if segment.ends_with('/') {
                location = self.follow(location)?;
            }
        }
        Ok(location.into())
    }

    /// The inverse of [`Self::locate`]. A directory that was replaced keeps its last name.
    pub fn key<'k>(&self, location: &'k str) -> Result<Cow<'k, str>, ViewError> {
        if !self.is_redirected {
            return Ok(location.into());
        }
        let (directory, name) = location.split_at(location.rfind('/').map_or(0, |slash| slash + 1));
        let (mut directory, mut key) = (directory.to_owned(), name.to_owned());
        while !directory.is_empty() {
            let entry = self.find(Index::Entries, &directory)?.map_or(directory, |(entry, _)| entry);
            let (parent, name) = split_last(&entry);
            key.insert_str(0, name);
            directory = parent.to_owned();
        }
        Ok(key.into())
    }

    /// The first redirected entry below `directory` that sorts after the location `after`.
    pub fn next_redirect(&self, directory: &str, after: &[u8]) -> Result<Option<String>, ViewError> {
        let row = |location: &[u8]| Index::Redirects.row(&rows::escaped(self.bucket, location));
        let (mut from, to) = (row(&[after, &[0]].concat()), successor(&row(directory.as_bytes())));
        while let Some(found) = self.read.rows(TableId::Retention, &from, to.as_deref())?.next() {
            let entry = rows::key_of_escaped(&found?.key()[1..], 8)?;
            if self.at == Position::MAX || self.find(Index::Redirects, &entry)?.is_some() {
                return Ok(Some(entry));
            }
            from = row(&[entry.as_bytes(), &[0]].concat());
        }
        Ok(None)
    }

    /// The replaced directories of the rows that start with `prefix`.
    fn replaced(&self, prefix: &[u8]) -> Result<Vec<String>, ViewError> {
        let rows = self.read.prefixed(TableId::Retention, &Index::Replaced.row(prefix))?;
        rows.map(|row| text(row?.bytes())).collect()
    }

    /// Every directory of the bucket that a rename replaced while it had history.
    pub fn replaced_directories(&self) -> Result<Vec<String>, ViewError> {
        self.replaced(&self.bucket.to_be_bytes())
    }

    /// The locations that can hold states of a key: its own, and those in replaced directories.
    pub fn layers(&self, key: &str) -> Result<Vec<String>, ViewError> {
        if !self.is_redirected || key.starts_with('\0') {
            return Ok(vec![self.locate(key)?.into_owned()]);
        }
        let mut locations = vec![String::new()];
        for segment in key.split_inclusive('/') {
            for parent in std::mem::take(&mut locations) {
                let entry = parent + segment;
                if segment.ends_with('/') {
                    locations.extend(self.replaced(&rows::of_key(self.bucket, &entry))?);
                    locations.push(self.follow(entry)?);
                } else {
                    locations.push(entry);
                }
            }
        }
        Ok(locations)
    }
}

/// Converts between the keys of a bucket and their locations, which stay the same when a directory is renamed.
#[derive(Clone)]
pub struct Locations {
    snapshot: Arc<Snapshot>,
    bucket: u64,
    at: Position,
    is_redirected: bool,
}

impl Names {
    /// The locations in a bucket as of a position, or with `None` as of now.
    pub fn locations(&self, bucket: &str, at: Option<Position>) -> Result<Option<Locations>, ViewError> {
        let bucket = match at {
            Some(at) => self.bucket_then(bucket, at)?,
            None => super::read::bucket(&*self.snapshot, bucket)?,
        };
        Ok(bucket.map(|bucket| Locations {
            snapshot: self.snapshot.clone(),
            bucket: bucket.id,
            at: at.unwrap_or(Position::MAX),
            is_redirected: bucket.redirected,
        }))
    }

    /// The present key of what had `key` at a position: it applies the renames of folders since then.
    pub fn current_key(&self, bucket: &str, key: &str, at: Position) -> Result<String, ViewError> {
        match self.locations(bucket, Some(at))? {
            Some(past) => past.at(Position::MAX).key(&past.locate(key)?),
            None => Ok(key.to_owned()),
        }
    }

    /// Finds the state from position `written` that had `key` at some time, whatever folders were renamed before and
    /// after. Returns its present key, and the last position at which it had `key`.
    pub fn follow_state(
        &self,
        bucket: &str,
        key: &str,
        written: Position,
    ) -> Result<Option<(String, Position)>, ViewError> {
        let Some(present) = self.locations(bucket, None)? else {
            return Ok(None);
        };

        let mut at = Position::MAX;
        while at >= written {
            let past = present.at(at);
            let location = past.locate(key)?;
            if present.states(&location)?.iter().any(|state| state.seq == written) {
                return Ok(Some((present.key(&location)?, at)));
            }

            let Some(renamed) = past.renames("", key)?.into_iter().max() else {
                break;
            };
            at = renamed - 1;
        }
        Ok(None)
    }
}

impl Locations {
    fn layout(&self) -> Layout<'_, Snapshot> {
        Layout { read: &self.snapshot, bucket: self.bucket, at: self.at, is_redirected: self.is_redirected }
    }

    /// The same bucket at another position.
    #[must_use]
    pub fn at(&self, at: Position) -> Self {
        Self { at, ..self.clone() }
    }

    /// Whether any key can differ from its location.
    pub fn is_redirected(&self) -> bool {
        self.is_redirected
    }

    /// The location of a key.
    pub fn locate(&self, key: &str) -> Result<String, ViewError> {
        Ok(self.layout().locate(key)?.into_owned())
    }

    /// The key of a location. If its directory was replaced, that key now has another location.
    pub fn key(&self, location: &str) -> Result<String, ViewError> {
        Ok(self.layout().key(location)?.into_owned())
    }

    /// The locations that can hold states of a key: its own, and those in replaced directories.
    pub fn layers(&self, key: &str) -> Result<Vec<String>, ViewError> {
        self.layout().layers(key)
    }

    /// All retained states at a location, newest first.
    pub fn states(&self, location: &str) -> Result<Vec<ObjectRecord>, ViewError> {
        let states = super::history::states(&self.snapshot, self.bucket, location)?;
        Ok(states.into_iter().map(|(table, state)| state.record(table != TableId::History)).collect())
    }

    /// The position of the last rename that affected each directory on the way from `directory` to a key below it.
    pub fn renames(&self, directory: &str, key: &str) -> Result<Vec<Position>, ViewError> {
        let (layout, mut positions) = (self.layout(), Vec::new());
        let mut location = self.locate(directory)?;
        let segments = key.strip_prefix(directory).unwrap_or_default().split_inclusive('/');
        for segment in segments.filter(|segment| self.is_redirected && segment.ends_with('/')) {
            location.push_str(segment);
            if let Some((target, position)) = layout.find(Index::Redirects, &location)? {
                location = target;
                positions.push(position);
            }
        }
        Ok(positions)
    }
}
