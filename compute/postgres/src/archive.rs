//! The bucket with a database's WAL.
//!
//! The server writes `LINEAGE-SEGMENT.gz` through a mount. A recovery reads `LINEAGE-restore-SEGMENT.gz`, which are copies
//! that share their blocks with the originals. A branch therefore never has access to its source's bucket.

use crate::history::{Base, Lineage};
use futures::{StreamExt, TryStreamExt};
use std::collections::BTreeSet;
use stead_event::Position;
use stead_module::auth::{Caller, Identity};
use stead_module::{Failure, Host};
use stead_objects::{CopyRequest, DeleteTarget, ObjectError, Objects};
use stead_view::names::ListQuery;

const PAGE: usize = 1000;
const CONCURRENT_COPIES: usize = 16;
const SEGMENT_NAME_BYTES: usize = 24;
/// A segment has 16 MiB, and a group 4 GiB.
const SEGMENTS_PER_GROUP: u64 = 256;
const RESTORE: &str = "restore-";

/// An object of the bucket.
pub struct Entry {
    pub key: String,
    pub bytes: u64,
}

/// The position of a segment in the WAL. Its name has a timeline, a group and a number, each as eight hexadecimal digits.
fn segment_number(name: &str) -> Option<u64> {
    let part = |range| u64::from_str_radix(name.get(range)?, 16).ok();
    Some(part(8..16)? * SEGMENTS_PER_GROUP + part(16..SEGMENT_NAME_BYTES)?)
}

impl Entry {
    fn is_archived_by(&self, lineage: &Lineage) -> bool {
        self.lineage() == Some(lineage.millis) && self.key.ends_with(".gz")
    }

    /// The [`Lineage::millis`] of its lineage.
    pub fn lineage(&self) -> Option<i64> {
        i64::from_str_radix(self.key.split_once('-')?.0, 16).ok()
    }

    /// The name of the segment, if the lineage's own server has archived it or has begun to.
    pub fn segment(&self) -> Option<&str> {
        let name = self.key.split_once('-')?.1.split_once('.')?.0;
        Some(name).filter(|name| name.len() == SEGMENT_NAME_BYTES)
    }
}

pub struct Archive {
    objects: Objects,
    caller: Caller,
    bucket: String,
}

impl Archive {
    pub fn new(host: &Host, lineage: &Lineage) -> Self {
        Self {
            objects: Objects::new(host.context().clone()),
            caller: Caller::new(Identity::local(host.name()), Default::default()),
            bucket: lineage.bucket(),
        }
    }

    /// Creates the bucket unless it exists.
    pub async fn create(&self) -> Result<(), Failure> {
        match self.objects.create_bucket(&self.bucket, Default::default(), self.caller.clone()).await {
            Err(ObjectError::BucketExists(_)) => Ok(()),
            result => Ok(result?),
        }
    }

    /// The objects, now or at a past position. Blocking.
    fn list_at(&self, at: Option<Position>) -> Result<Vec<Entry>, ObjectError> {
        let (reader, who, mut entries) = (self.objects.reader(), &self.caller.identity, Vec::new());
        let mut query = ListQuery { max: PAGE, ..ListQuery::default() };
        loop {
            let page = match at {
                Some(at) => reader.list_at(who, &self.bucket, &query, at)?,
                None => reader.list(who, &self.bucket, &query)?.0,
            };
            entries.extend(page.objects.into_iter().map(|(key, record)| Entry { key, bytes: record.size }));
            query.after = page.next;
            if query.after.is_none() {
                return Ok(entries);
            }
        }
    }

    /// The objects, as this node knows them.
    pub fn list(&self) -> Result<Vec<Entry>, Failure> {
        Ok(tokio::task::block_in_place(|| self.list_at(None))?)
    }

    /// The first segment from `first` on that is missing, although a later one or `last` was archived.
    pub fn first_gap(&self, lineage: &Lineage, first: &str, last: &str) -> Result<Option<String>, Failure> {
        let entries = self.list()?;
        let own = entries.iter().filter(|entry| entry.is_archived_by(lineage));
        let stored = BTreeSet::from_iter(own.filter_map(|entry| segment_number(entry.segment()?)));
        let end = stored.last().copied().max(segment_number(last));
        let gap = segment_number(first)
            .zip(end)
            .and_then(|(start, end)| (start..=end).find(|one| !stored.contains(one)));
        Ok(gap.map(|number| {
            format!("{first:.8}{:08X}{:08X}", number / SEGMENTS_PER_GROUP, number % SEGMENTS_PER_GROUP)
        }))
    }

    /// Copies objects, given their keys in `source` and here.
    async fn copy(
        &self,
        source: &Self,
        at: Option<Position>,
        keys: Vec<(String, String)>,
    ) -> Result<(), Failure> {
        let copies = futures::stream::iter(keys).map(|(source_key, key)| {
            self.objects.copy(CopyRequest {
                source_bucket: source.bucket.clone(),
                source_key,
                source_version: None,
                source_at: at,
                source_etag: None,
                bucket: self.bucket.clone(),
                key,
                metadata: None,
                tags: None,
                lock: Default::default(),
                acl: Default::default(),
                checksum_algorithm: None,
                encryption: Default::default(),
                source_customer_key: None,
                single_part: false,
                expect: None,
                caller: self.caller.clone(),
            })
        });
        let copies = copies.buffer_unordered(CONCURRENT_COPIES);
        Ok(copies.try_for_each(|_| async { Ok(()) }).await?)
    }

    /// Provides a new lineage with the WAL that follows a base of another.
    pub async fn stage(
        &self,
        new: &Lineage,
        source: &Self,
        old: &Lineage,
        base: &Base,
    ) -> Result<(), Failure> {
        let entries = source.list()?;
        let keys = entries.iter().filter(|entry| entry.is_archived_by(old)).filter_map(|entry| {
            let segment = entry.segment().filter(|segment| *segment >= base.first_segment.as_str())?;
            Some((entry.key.clone(), format!("{}-{RESTORE}{segment}.gz", new.key())))
        });
        Box::pin(self.copy(source, None, keys.collect())).await
    }

    /// Brings back the objects that the bucket had at a position.
    pub async fn undelete(&self, at: Position) -> Result<(), Failure> {
        let entries = tokio::task::block_in_place(|| self.list_at(Some(at)))?;
        let keys = entries.into_iter().map(|entry| (entry.key.clone(), entry.key));
        Box::pin(self.copy(self, Some(at), keys.collect())).await
    }

    /// Deletes the objects that match.
    pub async fn delete(&self, is_expired: impl Fn(&Entry) -> bool) -> Result<(), Failure> {
        let expired = Vec::from_iter(self.list()?.into_iter().filter(is_expired));
        for entries in expired.chunks(PAGE) {
            let targets = Vec::from_iter(entries.iter().map(|entry| DeleteTarget {
                key: entry.key.clone(),
                version: None,
                expect: None,
                bypass: false,
            }));
            let results = self.objects.delete_many(&self.bucket, targets, self.caller.clone());
            Box::pin(results).await?.into_iter().try_for_each(|result| result.map(drop))?;
        }
        Ok(())
    }

    /// Empties the bucket and moves it to the trash, if it exists.
    pub async fn remove(&self) -> Result<(), Failure> {
        match self.objects.require_bucket(&self.bucket) {
            Err(ObjectError::NoSuchBucket(_)) => return Ok(()),
            result => result?,
        }
        self.delete(|_| true).await?;
        self.objects.delete_bucket(&self.bucket, self.caller.clone()).await?;
        Ok(())
    }
}
