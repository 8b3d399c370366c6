//! Finds what has changed in a folder since a position. It reads only that folder's rows, and never the log.

use super::history::TABLES;
use super::listing::start;
use super::locations::{Index, Layout};
use super::merge::Merge;
use super::stored::Lifetime;
use super::{Names, rows};
use crate::error::ViewError;
use crate::tables::{Read, Snapshot, TableId};
use std::collections::BTreeMap;
use stead_event::Position;

/// Limits the time of one call in a large folder with few changes.
const MAX_EXAMINED_KEYS: usize = 50_000;

/// A folder in the past, and the folder that it is compared with in the present.
pub struct FolderComparison<'a> {
    /// The bucket and prefix at `at`.
    pub then: (&'a str, &'a str),
    /// The position in the past.
    pub at: Position,
    /// The present bucket and prefix.
    pub now: (&'a str, &'a str),
}

/// A page of the keys that may differ between two folders.
#[derive(Default)]
pub struct ChangedKeys {
    /// The keys without the folder's prefix, ascending.
    pub names: Vec<String>,
    /// The `after` of the next page, if there is one. A page can be empty.
    pub next: Option<String>,
}

/// All states below one prefix.
#[derive(Default)]
struct Walk<'a> {
    merge: Merge<'a>,
    prefix_bytes: usize,
}

/// The summary of a key in one walk.
#[derive(Default)]
struct Summary {
    /// The position of the object that the key had at the compared position.
    object: Option<Position>,
    /// Whether any state began or ended after that position.
    has_changed: bool,
}

impl<'a> Walk<'a> {
    fn begin(layout: Layout<'a, Snapshot>, prefix: &str, after: Option<&str>) -> Result<Self, ViewError> {
        let after = after.map(|name| format!("{prefix}{name}"));
        let merge = Merge::begin(layout, &TABLES, prefix, &start(prefix, after.as_deref(), None))?;
        Ok(Self { merge, prefix_bytes: prefix.len() })
    }

    fn peek(&self) -> Option<&str> {
        self.merge.peek().map(|key| &key[self.prefix_bytes..])
    }

    fn take(&mut self, name: &str, at: Position) -> Result<Summary, ViewError> {
        let mut has_changed = false;
        let mut newest = None;
        while self.peek() == Some(name)
            && let Some((_, _, row)) = self.merge.next_row()?
        {
            let Lifetime { marker, seq, superseded } = row.value()?;
            let end = superseded.map(|(position, _)| position);

            has_changed |= end.unwrap_or(seq) > at;
            if seq <= at && end.is_none_or(|end| end > at) {
                newest = newest.max(Some((seq, marker)));
            }
        }

        let object = newest.and_then(|(position, is_marker)| (!is_marker).then_some(position));
        Ok(Summary { object, has_changed })
    }
}

impl Names {
    /// Lists up to `max` keys that were written, deleted or moved since the position, even if they are back to the same.
    pub fn changed_keys(
        &self,
        folders: &FolderComparison<'_>,
        after: Option<&str>,
        max: usize,
    ) -> Result<ChangedKeys, ViewError> {
        let FolderComparison { then, at, now } = *folders;
        let walk = |(bucket, prefix): (&str, &str), position| match self.bucket_then(bucket, position)? {
            Some(bucket) => Walk::begin(Layout::new(&*self.snapshot, &bucket).at(position), prefix, after),
            None => Ok(Walk::default()),
        };

        // Without renames, both sides have the same rows.
        let is_in_place = then == now && self.moved_directories(now.0, at)?.is_empty();
        let mut present = walk(now, Position::MAX)?;
        let mut past = if is_in_place { Walk::default() } else { walk(then, at)? };

        let mut page = ChangedKeys::default();
        for _ in 0..MAX_EXAMINED_KEYS {
            let Some(name) = past.peek().into_iter().chain(present.peek()).min().map(str::to_owned) else {
                page.next = None;
                break;
            };

            let old = past.take(&name, at)?;
            let new = present.take(&name, at)?;
            if old.has_changed || new.has_changed || (!is_in_place && (old.object != new.object)) {
                page.names.push(name.clone());
            }
            page.next = Some(name);
            if page.names.len() >= max {
                break;
            }
        }
        Ok(page)
    }

    /// Lists up to `max` keys in a folder that have any retained state, without the folder's prefix.
    pub fn retained_keys(
        &self,
        (bucket, folder): (&str, &str),
        after: Option<&str>,
        max: usize,
    ) -> Result<Vec<String>, ViewError> {
        let mut names = Vec::new();
        let Some(bucket) = self.bucket_then(bucket, Position::MAX)? else {
            return Ok(names);
        };

        let mut walk = Walk::begin(Layout::new(&*self.snapshot, &bucket), folder, after)?;
        while names.len() < max
            && let Some(name) = walk.peek().map(str::to_owned)
        {
            walk.take(&name, Position::MAX)?;
            names.push(name);
        }
        Ok(names)
    }

    /// The locations of the directories that renames after `since` have redirected, with the positions of those renames.
    pub fn moved_directories(
        &self,
        bucket: &str,
        since: Position,
    ) -> Result<BTreeMap<String, Vec<Position>>, ViewError> {
        let mut moved = BTreeMap::<String, Vec<Position>>::new();
        let Some(bucket) = self.id(bucket)? else {
            return Ok(moved);
        };

        for row in self.snapshot.prefixed(TableId::Retention, &Index::Entries.row(&bucket.to_be_bytes()))? {
            let row = row?;
            let position = row.key().last_chunk().map_or(0, |bytes| !u64::from_be_bytes(*bytes));
            if position > since {
                moved.entry(rows::key_of_escaped(&row.key()[1..], 8)?).or_default().push(position);
            }
        }
        Ok(moved)
    }
}
