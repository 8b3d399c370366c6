//! The retained states of a key, and buckets as of a past position.

use super::listing::{rolled_up, start};
use super::locations::Layout;
use super::merge::Merge;
use super::read::Names;
use super::scan::Start;
use super::stored::{StoredBucket, StoredObject};
use super::{BucketRecord, ListQuery, ObjectRecord, Page, rows};
use crate::error::ViewError;
use crate::tables::{Read, Snapshot, TableId};
use stead_event::Position;

pub(super) const TABLES: [TableId; 3] = [TableId::Current, TableId::Versions, TableId::History];

pub(super) fn states(
    snapshot: &Snapshot,
    bucket: u64,
    key: &str,
) -> Result<Vec<(TableId, StoredObject)>, ViewError> {
    let current = snapshot.value(TableId::Current, &rows::current(bucket, key))?;
    let mut states: Vec<(TableId, StoredObject)> =
        current.map(|state| (TableId::Current, state)).into_iter().collect();
    for table in [TableId::Versions, TableId::History] {
        for row in snapshot.prefixed(table, &rows::of_key(bucket, key))? {
            states.push((table, row?.value()?));
        }
    }
    states.sort_by_key(|(_, state)| std::cmp::Reverse(state.seq));
    Ok(states)
}

/// The better of two candidates for "the state at that position": the newer.
fn newer(
    best: Option<(TableId, StoredObject)>,
    table: TableId,
    state: StoredObject,
) -> Option<(TableId, StoredObject)> {
    match best {
        Some(best) if best.1.seq > state.seq => Some(best),
        _ => Some((table, state)),
    }
}

/// The record that S3 showed for a state, or `None` for the tombstone of an unversioned delete.
fn shown((table, state): (TableId, StoredObject)) -> Option<ObjectRecord> {
    let trace = table == TableId::History && state.marker && state.superseded.is_none();
    (!trace).then(|| state.record(table != TableId::History))
}

impl Names {
    pub(super) fn bucket_then(
        &self,
        name: &str,
        position: Position,
    ) -> Result<Option<StoredBucket>, ViewError> {
        // Deleted buckets come first: a restored one is older than those that had its name in between.
        let prefix = [name.as_bytes(), &[0]].concat();
        for row in self.snapshot.prefixed(TableId::GoneBuckets, &prefix)? {
            let bucket: StoredBucket = row?.value()?;
            if bucket.id <= position && bucket.deleted.is_none_or(|(seq, _)| seq > position) {
                return Ok(Some(bucket));
            }
        }
        Ok(super::read::bucket(&*self.snapshot, name)?.filter(|bucket| bucket.id <= position))
    }

    /// Total size of the deleted and overwritten objects in history, before deduplication and replication.
    /// Scans the history table.
    pub fn history_bytes(&self) -> Result<u64, ViewError> {
        let rows = self.snapshot.owned_rows(TableId::History)?;
        rows.map(|row| Ok(row?.value::<StoredObject>()?.size)).sum()
    }

    /// The bucket that had the name at `position`.
    pub fn bucket_at(&self, name: &str, position: Position) -> Result<Option<BucketRecord>, ViewError> {
        Ok(self.bucket_then(name, position)?.map(StoredBucket::record))
    }

    /// All retained states of a key, newest first: current, versions and history. For a deleted bucket, it reads the
    /// last one of that name. History moves with a renamed directory.
    pub fn versions(&self, bucket: &str, key: &str) -> Result<Vec<ObjectRecord>, ViewError> {
        let prefix = [bucket.as_bytes(), &[0]].concat();
        let bucket = match super::read::bucket(&*self.snapshot, bucket)? {
            Some(bucket) => bucket,
            None => match self.snapshot.prefixed(TableId::GoneBuckets, &prefix)?.next() {
                Some(row) => row?.value()?,
                None => return Ok(Vec::new()),
            },
        };
        let mut all = Vec::new();
        let layers = Layout::new(&*self.snapshot, &bucket).layers(key)?;
        for location in &layers {
            let states = states(&self.snapshot, bucket.id, location)?.into_iter();
            all.extend(states.map(|(table, state)| state.record(table != TableId::History)));
        }
        // A current object can be older than the history of a directory that it replaced.
        all.sort_by_key(|record| std::cmp::Reverse((layers.len() > 1 && record.listed, record.seq)));
        Ok(all)
    }

    /// The folders whose marker has a past state, and no current one. It scans the bucket's history.
    pub fn unmarked_folders(&self, bucket: &str) -> Result<Vec<String>, ViewError> {
        let Some(bucket) = super::read::bucket(&*self.snapshot, bucket)? else {
            return Ok(Vec::new());
        };
        let layout = Layout::new(&*self.snapshot, &bucket);

        let mut folders = Vec::new();
        let mut previous = String::new();
        for row in self.snapshot.prefixed(TableId::History, &bucket.id.to_be_bytes())? {
            let location = rows::key_of_escaped(row?.key(), 8)?;
            if !location.ends_with('/') || location == previous {
                continue;
            }

            let current = rows::current(bucket.id, &location);
            if self.snapshot.value::<StoredObject>(TableId::Current, &current)?.is_none() {
                folders.push(layout.key(&location)?.into_owned());
            }
            previous = location;
        }
        Ok(folders)
    }

    /// The key under which one of a key's [states](Self::versions) was written.
    pub fn original_key(&self, bucket: &str, key: &str, position: Position) -> Result<String, ViewError> {
        if let Some(bucket) = super::read::bucket(&*self.snapshot, bucket)?.filter(|bucket| bucket.redirected)
        {
            let layout = Layout::new(&*self.snapshot, &bucket);
            for location in layout.layers(key)? {
                let states = states(&self.snapshot, bucket.id, &location)?;
                if states.iter().any(|(_, state)| state.seq == position) {
                    return Ok(layout.at(position).key(&location)?.into_owned());
                }
            }
        }
        Ok(key.to_owned())
    }

    /// The newest listed state of a key as of `position`: an object, or a delete marker.
    pub fn object_at(
        &self,
        bucket: &str,
        key: &str,
        position: Position,
    ) -> Result<Option<ObjectRecord>, ViewError> {
        let Some(bucket) = self.bucket_then(bucket, position)? else {
            return Ok(None);
        };
        let location = Layout::new(&*self.snapshot, &bucket).at(position).locate(key)?;
        let states = states(&self.snapshot, bucket.id, &location)?;
        Ok(states.into_iter().find(|(_, state)| state.stood_at(position)).and_then(shown))
    }

    /// Like [`Self::list`], as of `position`.
    pub fn list_at(&self, bucket: &str, query: &ListQuery, position: Position) -> Result<Page, ViewError> {
        let mut page = Page::default();
        let Some(bucket) = self.bucket_then(bucket, position)? else {
            return Ok(page);
        };
        if query.max == 0 {
            return Ok(page);
        }
        let delimiter = query.delimiter.as_deref();
        let begin = start(&query.prefix, query.after.as_deref(), delimiter);
        let layout = Layout::new(&*self.snapshot, &bucket).at(position);
        let mut merge = Merge::begin(layout, &TABLES, &query.prefix, &begin)?;
        let mut last = None;
        while let Some((key, record)) = next_then(&mut merge, position)? {
            if page.objects.len() + page.prefixes.len() == query.max {
                page.next = last;
                return Ok(page);
            }
            if let Some(common) = rolled_up(&key, &query.prefix, delimiter) {
                page.prefixes.push(common.to_owned());
                let behind = Start::AfterPrefix(common.to_owned());
                merge = Merge::begin(layout, &TABLES, &query.prefix, &behind)?;
                last = Some(common.to_owned());
            } else {
                last = Some(key.clone());
                page.objects.push((key, record));
            }
        }
        Ok(page)
    }
}

/// The next key that was an object at `position`.
fn next_then(merge: &mut Merge<'_>, position: Position) -> Result<Option<(String, ObjectRecord)>, ViewError> {
    while let Some(key) = merge.peek() {
        let key = key.to_owned();
        let mut best = None;
        while merge.peek() == Some(&key)
            && let Some((_, table, state)) = merge.next()?
        {
            if state.stood_at(position) {
                best = newer(best, table, state);
            }
        }
        if let Some(record) = best.and_then(shown).filter(|record| !record.marker) {
            return Ok(Some((key, record)));
        }
    }
    Ok(None)
}
