//! Looks up single buckets and objects in the current state.

use super::locations::Layout;
use super::states::{find_version, newest_version};
use super::stored::{StoredBucket, StoredCounts, StoredObject};
use super::{BucketRecord, Counts, ObjectRecord, rows};

use crate::database;
use crate::error::ViewError;
use crate::modules::Modules;
use crate::tables::{Read, Snapshot, TableId};
use crate::times;
use std::sync::Arc;
use stead_event::body::Versioning;
use stead_event::{ChainHead, Position, Tenant, Timestamp};
use stead_log::Tail;

/// Buckets and objects at one moment: a read transaction. Every method blocks, but not for long.
#[derive(Clone)]
pub struct Names {
    pub(super) snapshot: Arc<Snapshot>,
    tail: Tail,
    pub(super) modules: Modules,
}

/// The bucket of that name.
pub(super) fn bucket(read: &impl Read, name: &str) -> Result<Option<StoredBucket>, ViewError> {
    read.value(TableId::Buckets, name.as_bytes())
}

/// The newest listed state of a key: an object, or a delete marker.
pub(super) fn newest(
    read: &impl Read,
    bucket: &StoredBucket,
    key: &str,
) -> Result<Option<StoredObject>, ViewError> {
    let key = &Layout::new(read, bucket).locate(key)?;
    let current = read.value(TableId::Current, &rows::current(bucket.id, key))?;
    if current.is_some() || bucket.versioning == Versioning::Off {
        return Ok(current);
    }
    newest_version(read, bucket.id, key)
}

/// A listed state, by its version id.
pub(super) fn version(
    read: &impl Read,
    bucket: &StoredBucket,
    key: &str,
    id: &str,
) -> Result<Option<StoredObject>, ViewError> {
    let (key, bucket) = (&Layout::new(read, bucket).locate(key)?, bucket.id);
    let current = read.value::<StoredObject>(TableId::Current, &rows::current(bucket, key))?;
    match current {
        Some(state) if state.is_version(id) => Ok(Some(state)),
        _ => find_version(read, bucket, key, id),
    }
}

impl Names {
    pub(crate) fn new(snapshot: Snapshot, tail: Tail, modules: Modules) -> Self {
        Self { snapshot: Arc::new(snapshot), tail, modules }
    }

    pub(super) fn id(&self, bucket_name: &str) -> Result<Option<u64>, ViewError> {
        Ok(bucket(&*self.snapshot, bucket_name)?.map(|bucket| bucket.id))
    }

    /// The position of the tenant's log that this is the state at.
    pub fn position(&self) -> Result<Position, ViewError> {
        Ok(database::point(&*self.snapshot, self.tenant())?.head.seq)
    }

    /// The head of every tenant's log in this state.
    pub fn heads(&self) -> Result<Vec<(Tenant, ChainHead)>, ViewError> {
        let points = database::points(&*self.snapshot)?.into_iter();
        Ok(points.map(|(tenant, point)| (tenant, point.head)).collect())
    }

    /// A bucket.
    pub fn bucket(&self, name: &str) -> Result<Option<BucketRecord>, ViewError> {
        Ok(bucket(&*self.snapshot, name)?.map(StoredBucket::record))
    }

    /// Every bucket, by name.
    pub fn buckets(&self) -> Result<Vec<(String, BucketRecord)>, ViewError> {
        let all = self.snapshot.rows(TableId::Buckets, &[], None)?.map(|row| {
            let row = row?;
            let name = String::from_utf8_lossy(row.key()).into_owned();
            Ok((name, row.value::<StoredBucket>()?.record()))
        });
        all.collect()
    }

    /// A bucket's configuration document (`tagging`, `cors`, …).
    pub fn config(&self, bucket: &str, name: &str) -> Result<Option<String>, ViewError> {
        let Some(bucket) = self.id(bucket)? else {
            return Ok(None);
        };
        self.snapshot.get(TableId::Configs, &rows::config(bucket, name), |document| {
            let text = std::str::from_utf8(document);
            text.map(str::to_owned).map_err(|_| ViewError::Damaged("a document is not UTF-8".into()))
        })
    }

    /// The names of a bucket's configuration documents.
    pub fn config_names(&self, bucket: &str) -> Result<Vec<String>, ViewError> {
        let Some(bucket) = self.id(bucket)? else {
            return Ok(Vec::new());
        };
        let prefix = rows::config(bucket, "");
        let rows = self.snapshot.prefixed(TableId::Configs, &prefix)?;
        rows.map(|row| Ok(String::from_utf8_lossy(&row?.key()[prefix.len()..]).into_owned())).collect()
    }

    /// A bucket's totals. They are zero for a missing bucket.
    pub fn counts(&self, bucket: &str) -> Result<Counts, ViewError> {
        let Some(bucket) = self.id(bucket)? else {
            return Ok(Counts::default());
        };
        let counts = self.snapshot.value::<StoredCounts>(TableId::Counts, &bucket.to_be_bytes())?;
        Ok(counts.unwrap_or_default().record())
    }

    /// The newest listed state of a key: an object, or a delete marker (`marker`).
    pub fn object(&self, bucket_name: &str, key: &str) -> Result<Option<ObjectRecord>, ViewError> {
        let Some(bucket) = bucket(&*self.snapshot, bucket_name)? else {
            return Ok(None);
        };
        Ok(newest(&*self.snapshot, &bucket, key)?.map(|state| state.record(true)))
    }

    /// A listed version (`null` names the null version).
    pub fn version(&self, bucket: &str, key: &str, id: &str) -> Result<Option<ObjectRecord>, ViewError> {
        let Some(bucket) = self::bucket(&*self.snapshot, bucket)? else {
            return Ok(None);
        };
        Ok(version(&*self.snapshot, &bucket, key, id)?.map(|state| state.record(true)))
    }

    /// The last position whose event is not later than `time`, or zero.
    pub fn position_at(&self, time: Timestamp) -> Result<Position, ViewError> {
        times::position_at(&*self.snapshot, &self.tail, self.tenant(), self.position()?, time)
    }

    /// The time before which superseded history has been pruned.
    pub fn pruned_before(&self) -> Result<Option<Timestamp>, ViewError> {
        super::pruned_before(&*self.snapshot)
    }
}
