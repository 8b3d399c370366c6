//! Listings with prefix, delimiter and paging. They seek past the keys that they omit.

use super::locations::Layout;
use super::merge::Merge;
use super::read::{self, Names};
use super::scan::{Scan, Start};
use super::stored::{StoredBucket, StoredObject};
use super::{ListQuery, Page, VersionEntry, VersionPage, VersionQuery, rows};
use crate::error::ViewError;
use crate::tables::{Read, TableId};

/// The entry of a key in a listing: the key itself, or its common prefix.
pub(super) fn rolled_up<'k>(key: &'k str, prefix: &str, delimiter: Option<&str>) -> Option<&'k str> {
    let delimiter = delimiter.filter(|delimiter| !delimiter.is_empty())?;
    let at = key.strip_prefix(prefix)?.find(delimiter)?;
    Some(&key[..prefix.len() + at + delimiter.len()])
}

/// The start of a listing that continues after `after`. It skips the common prefix that contains `after`.
pub(super) fn start(prefix: &str, after: Option<&str>, delimiter: Option<&str>) -> Start {
    let Some(after) = after.filter(|after| *after >= prefix) else {
        return Start::At(prefix.into());
    };
    match rolled_up(after, prefix, delimiter) {
        Some(common) => Start::AfterPrefix(common.into()),
        None => Start::After(after.into()),
    }
}

impl Names {
    /// Lists current objects by key. A missing bucket is empty.
    pub fn list(&self, bucket: &str, query: &ListQuery) -> Result<Page, ViewError> {
        let mut page = Page::default();
        let Some(bucket) = read::bucket(&*self.snapshot, bucket)? else {
            return Ok(page);
        };
        if query.max == 0 {
            return Ok(page);
        }
        let delimiter = query.delimiter.as_deref();
        let layout = Layout::new(&*self.snapshot, &bucket);
        let seek = |start| Scan::new(layout, TableId::Current, &query.prefix, &start);
        let mut scan = seek(start(&query.prefix, query.after.as_deref(), delimiter))?;
        let mut last = String::new();
        while let Some((key, row)) = scan.next()? {
            if page.objects.len() + page.prefixes.len() == query.max {
                page.next = Some(last);
                break;
            }
            if let Some(common) = rolled_up(&key, &query.prefix, delimiter) {
                last = common.to_owned();
                page.prefixes.push(last.clone());
                scan = seek(Start::AfterPrefix(last.clone()))?;
            } else {
                last.clone_from(&key);
                page.objects.push((key, row.value::<StoredObject>()?.record(true)));
            }
        }
        Ok(page)
    }

    /// Listed versions and delete markers, by key, newest first.
    pub fn list_versions(&self, bucket: &str, query: &VersionQuery) -> Result<VersionPage, ViewError> {
        let mut page = VersionPage::default();
        let Some(bucket) = read::bucket(&*self.snapshot, bucket)? else {
            return Ok(page);
        };
        if query.max == 0 {
            return Ok(page);
        }
        let delimiter = query.delimiter.as_deref();
        const TABLES: [TableId; 2] = [TableId::Current, TableId::Versions];
        let begin = self.versions_start(&bucket, query)?;
        let layout = Layout::new(&*self.snapshot, &bucket);
        // When a page resumes inside a key, its first version is the latest only if all newer ones were deleted.
        let mut before = match &begin {
            Start::Within(key, seq) => {
                let newest = Merge::begin(layout, &TABLES, &query.prefix, &Start::At(key.clone()))?.next()?;
                newest.filter(|(found, _, state)| found == key && state.seq >= *seq).map(|(found, ..)| found)
            }
            _ => None,
        };
        let mut merge = Merge::begin(layout, &TABLES, &query.prefix, &begin)?;
        let mut last = None;
        while let Some(key) = merge.peek() {
            if page.versions.len() + page.prefixes.len() == query.max {
                page.next = last;
                return Ok(page);
            }
            if let Some(common) = rolled_up(key, &query.prefix, delimiter) {
                let common = common.to_owned();
                page.prefixes.push(common.clone());
                last = Some((common.clone(), None));
                let behind = Start::AfterPrefix(common);
                merge = Merge::begin(layout, &TABLES, &query.prefix, &behind)?;
                continue;
            }
            let Some((key, _, state)) = merge.next()? else {
                break;
            };
            let latest = before.as_ref() != Some(&key);
            before = Some(key.clone());
            let record = state.record(true);
            last = Some((key.clone(), Some(record.version_id().to_owned())));
            page.versions.push(VersionEntry { key, latest, record });
        }
        Ok(page)
    }

    fn versions_start(&self, bucket: &StoredBucket, query: &VersionQuery) -> Result<Start, ViewError> {
        let begin = start(&query.prefix, query.key_marker.as_deref(), query.delimiter.as_deref());
        let (Start::After(key), Some(version)) = (&begin, &query.version_marker) else {
            return Ok(begin);
        };
        // The marker's version may have been deleted since the last page, but the history still has its position. If
        // that is gone too, skip the key's remaining versions.
        let seq = match read::version(&*self.snapshot, bucket, key, version)? {
            Some(state) => Some(state.seq),
            None => self.superseded_version(bucket, key, version)?,
        };
        Ok(match seq {
            Some(seq) => Start::Within(key.clone(), seq),
            None => begin,
        })
    }

    fn superseded_version(
        &self,
        bucket: &StoredBucket,
        key: &str,
        version: &str,
    ) -> Result<Option<u64>, ViewError> {
        let location = Layout::new(&*self.snapshot, bucket).locate(key)?;
        for row in self.snapshot.prefixed(TableId::History, &rows::of_key(bucket.id, &location))? {
            let state: StoredObject = row?.value()?;
            if state.is_version(version) {
                return Ok(Some(state.seq));
            }
        }
        Ok(None)
    }
}
