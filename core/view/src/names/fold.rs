//! Folds the events of buckets, uploads and pruning. `states` handles those of objects.

use super::discard::{Discard, Erase, Evict, prune_gaps, remove_state};
use super::states::to_history;
use super::stored::{StoredBucket, StoredCounts, StoredObject, StoredPart, StoredUpload};
use super::{DirectoryRename, SNAPSHOT_DOCUMENT, prune_moment, quotas, rename, rows, snapshots, tenants};

use crate::error::ViewError;
use crate::modules::ReleasedRoots;
use crate::projection::Projection;
use crate::tables::{Read, TableId, Tables};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use stead_event::body::{
    BucketConfigured, BucketCreated, BucketVersioned, UploadPart, UploadStarted, Versioning,
};
use stead_event::{Body, Event, EventId, Tenant, Timestamp};

/// The batch size for removing a range of rows.
pub(super) const CHUNK: usize = 4096;

/// Folds buckets, objects and uploads.
pub(crate) struct NamesFold {
    /// The buckets that this transaction has decoded.
    buckets: BTreeMap<String, Option<StoredBucket>>,
    /// Counts that the transaction has changed.
    counts: BTreeMap<u64, StoredCounts>,
    released: Arc<ReleasedRoots>,
}

impl Projection for NamesFold {
    const NAME: &'static str = "names";
    const TABLES: &'static [TableId] = &[
        TableId::Buckets,
        TableId::GoneBuckets,
        TableId::Configs,
        TableId::Counts,
        TableId::Current,
        TableId::Versions,
        TableId::VersionIds,
        TableId::History,
        TableId::Superseded,
        TableId::Uploads,
        TableId::Parts,
        TableId::Retention,
    ];

    fn fold(&mut self, tables: &mut Tables<'_>, tenant: &Tenant, event: &Event) -> Result<(), ViewError> {
        if tenant.as_str() == "system" {
            return Ok(());
        }
        match &event.body {
            Body::BucketCreated(created) => self.create_bucket(tables, event, created),
            Body::BucketDeleted(deleted) => self.delete_bucket(tables, event, &deleted.bucket),
            Body::BucketVersioned(versioned) => self.set_versioning(tables, versioned),
            Body::BucketConfigured(configured) => self.configure(tables, event, configured),
            Body::ObjectPut(put) => {
                self.put_entry(tables, event, put)?;
                self.mark_restored(tables, event, put)
            }
            Body::ObjectDeleted(deleted) => self.delete_entry(tables, event, deleted),
            Body::ObjectTagged(tagged) => {
                let target = (&tagged.bucket, &tagged.key, &tagged.version);
                self.amend(tables, target, |state| state.tags = tagged.tags.clone())
            }
            Body::ObjectGranted(granted) => {
                let target = (&granted.bucket, &granted.key, &granted.version);
                self.amend(tables, target, |state| state.acl = granted.acl.clone())
            }
            Body::ObjectRetained(retained) => {
                let target = (&retained.bucket, &retained.key, &retained.version);
                self.amend(tables, target, |state| state.retention = retained.retention)
            }
            Body::ObjectHeld(held) => {
                let target = (&held.bucket, &held.key, &held.version);
                self.amend(tables, target, |state| state.set_hold(held.hold))
            }
            Body::ObjectStriped(striped) => {
                let target = (&striped.bucket, &striped.key, &striped.version);
                self.amend(tables, target, |state| {
                    if state.cid == Some(striped.cid) {
                        state.stripes = striped.stripes;
                    }
                })
            }
            Body::UploadStarted(started) => self.start_upload(tables, event, started),
            Body::UploadPart(part) => self.add_part(tables, event, part),
            Body::UploadAborted(aborted) => match self.bucket(tables, &aborted.bucket)? {
                Some(bucket) => close_upload(tables, bucket.id, &aborted.key, &aborted.upload),
                None => Ok(()),
            },
            Body::Ext(ext) if ext.renamed_bucket().is_some() => {
                self.buckets.clear();
                DirectoryRename::of(&event.body).map_or(Ok(()), |rename| rename.fold(tables, event.seq))?;
                quotas::follow(tables, &event.body)?;
                super::directories::renamed(tables, event)
            }
            Body::Ext(ext) if Erase::is_event(ext) => Erase::fold(tables, ext, &self.released),
            Body::Ext(ext) if Evict::is_event(ext) => Evict::fold(tables, ext, &self.released),
            Body::Ext(ext) if tenants::is_close(ext) => tenants::close(tables),
            Body::Ext(ext) if super::deleted::is_event(ext) => {
                self.buckets.clear();
                super::deleted::fold(tables, ext, &self.released)
            }
            Body::Ext(ext) => match prune_moment(ext) {
                Some(before) => prune(tables, before, event.at),
                None => Discard::of(ext).map_or(Ok(()), |discard| discard.fold(tables, &self.released)),
            },
            Body::KeyCreated(_)
            | Body::KeyRevoked(_)
            | Body::LockAcquired(_)
            | Body::LockReleased(_)
            | Body::ConfigSet(_)
            | Body::NodeStarted(_)
            | Body::LogSealed(_)
            | Body::IpfsPublished(_)
            | Body::IpfsUnpublished(_)
            | Body::IpfsRooted(_)
            | Body::IpfsPinned(_)
            | Body::IpfsUnpinned(_) => Ok(()),
        }
    }

    fn finish(&mut self, tables: &mut Tables<'_>) -> Result<(), ViewError> {
        self.buckets.clear();
        for (bucket, counts) in std::mem::take(&mut self.counts) {
            tables.set(TableId::Counts, &bucket.to_be_bytes(), &counts)?;
        }
        Ok(())
    }
}

impl NamesFold {
    pub(crate) fn new(released: Arc<ReleasedRoots>) -> Self {
        Self { buckets: BTreeMap::new(), counts: BTreeMap::new(), released }
    }

    pub(super) fn bucket(
        &mut self,
        tables: &Tables<'_>,
        name: &str,
    ) -> Result<Option<StoredBucket>, ViewError> {
        if let Some(known) = self.buckets.get(name) {
            return Ok(known.clone());
        }
        let bucket = tables.value::<StoredBucket>(TableId::Buckets, name.as_bytes())?;
        self.buckets.insert(name.to_owned(), bucket.clone());
        Ok(bucket)
    }

    pub(super) fn counts(
        &mut self,
        tables: &Tables<'_>,
        bucket: u64,
    ) -> Result<&mut StoredCounts, ViewError> {
        Ok(match self.counts.entry(bucket) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => {
                let stored = tables.value(TableId::Counts, &bucket.to_be_bytes())?;
                unknown.insert(stored.unwrap_or_default())
            }
        })
    }

    /// Unlike [`Self::counts`], this does not create the bucket's row.
    pub(super) fn read_counts(&self, tables: &Tables<'_>, bucket: u64) -> Result<StoredCounts, ViewError> {
        if let Some(changed) = self.counts.get(&bucket) {
            return Ok(*changed);
        }
        let stored = tables.value::<StoredCounts>(TableId::Counts, &bucket.to_be_bytes())?;
        Ok(stored.unwrap_or_default())
    }

    fn create_bucket(
        &mut self,
        tables: &mut Tables<'_>,
        event: &Event,
        created: &BucketCreated,
    ) -> Result<(), ViewError> {
        let name = &created.bucket;
        if self.bucket(tables, name)?.is_some() {
            return Ok(());
        }
        self.buckets.remove(name);
        tables.set(TableId::Buckets, name.as_bytes(), &StoredBucket::new(event, created.owner.clone()))
    }

    fn set_versioning(
        &mut self,
        tables: &mut Tables<'_>,
        versioned: &BucketVersioned,
    ) -> Result<(), ViewError> {
        let Some(mut bucket) = self.bucket(tables, &versioned.bucket)? else {
            return Ok(());
        };
        // A versioned bucket can be suspended, but never becomes unversioned.
        bucket.versioning = match (bucket.versioning, versioned.state) {
            (Versioning::Enabled | Versioning::Suspended, Versioning::Off) => Versioning::Suspended,
            (_, state) => state,
        };
        self.buckets.remove(&versioned.bucket);
        tables.set(TableId::Buckets, versioned.bucket.as_bytes(), &bucket)
    }

    fn configure(
        &mut self,
        tables: &mut Tables<'_>,
        event: &Event,
        configured: &BucketConfigured,
    ) -> Result<(), ViewError> {
        let Some(bucket) = self.bucket(tables, &configured.bucket)? else {
            return Ok(());
        };
        let row = rows::config(bucket.id, &configured.name);
        let mut document = configured.document.clone();
        if let Some(name) = configured.name.strip_prefix(SNAPSHOT_DOCUMENT) {
            snapshots::release(tables, bucket.id, Some(name))?;
            document = document.map(|submitted| snapshots::document(event, name, submitted));
        }
        match document {
            Some(document) => tables.put(TableId::Configs, &row, document.as_bytes())?,
            None => {
                tables.remove(TableId::Configs, &row)?;
            }
        }
        match configured.name.strip_prefix(quotas::FOLDER_QUOTA_DOCUMENT) {
            Some(quotas::EACH_HOME) => quotas::reconcile(tables, &bucket, ""),
            Some(folder) => quotas::reconcile(tables, &bucket, folder),
            None => Ok(()),
        }
    }

    fn delete_bucket(&mut self, tables: &mut Tables<'_>, event: &Event, name: &str) -> Result<(), ViewError> {
        let Some(mut bucket) = self.bucket(tables, name)? else {
            return Ok(());
        };
        let id = bucket.id.to_be_bytes();
        // The writer has checked that the bucket is empty. Remove any remaining rows anyway.
        loop {
            let keys = tables.keys(TableId::Current, &id, CHUNK)?;
            for row in &keys {
                let key = rows::key_of_current(row)?;
                if let Some(state) = self.take_current(tables, bucket.id, key)? {
                    to_history(tables, bucket.id, key, state, event)?;
                }
            }
            let states = tables.keys(TableId::Versions, &id, CHUNK)?;
            for row in &states {
                let key = rows::key_of_escaped(row, 8)?;
                if let Some(state) = tables.value::<StoredObject>(TableId::Versions, row)? {
                    self.take_version(tables, bucket.id, &key, &state)?;
                    to_history(tables, bucket.id, &key, state, event)?;
                }
            }
            let uploads = tables.keys(TableId::Uploads, &id, CHUNK)?;
            for row in &uploads {
                let key = rows::key_of_escaped(row, 16)?;
                if let Some(upload) = tables.value::<StoredUpload>(TableId::Uploads, row)? {
                    close_upload(tables, bucket.id, &key, &upload.id.to_string())?;
                }
            }
            if keys.is_empty() && states.is_empty() && uploads.is_empty() {
                break;
            }
        }
        snapshots::release(tables, bucket.id, None)?;
        for row in tables.keys(TableId::Configs, &id, usize::MAX)? {
            tables.remove(TableId::Configs, &row)?;
        }
        super::directories::forget(tables, bucket.id)?;
        quotas::reconcile(tables, &bucket, "")?;
        self.counts.remove(&bucket.id);
        tables.remove(TableId::Counts, &id)?;
        self.buckets.remove(name);
        tables.remove(TableId::Buckets, name.as_bytes())?;
        bucket.deleted = Some((event.seq, event.at.as_micros()));
        tables.set(TableId::GoneBuckets, &rows::gone_bucket(name, bucket.id), &bucket)
    }

    fn start_upload(
        &mut self,
        tables: &mut Tables<'_>,
        event: &Event,
        started: &UploadStarted,
    ) -> Result<(), ViewError> {
        let Some(bucket) = self.bucket(tables, &started.bucket)? else {
            return Ok(());
        };
        let row = rows::upload(bucket.id, &started.key, &event.id);
        tables.set(TableId::Uploads, &row, &StoredUpload::new(event, started))
    }

    fn add_part(
        &mut self,
        tables: &mut Tables<'_>,
        event: &Event,
        part: &UploadPart,
    ) -> Result<(), ViewError> {
        let Some(bucket) = self.bucket(tables, &part.bucket)? else {
            return Ok(());
        };
        let Ok(upload) = part.upload.parse::<EventId>() else {
            return Ok(());
        };
        let row = rows::upload(bucket.id, &part.key, &upload);
        if tables.get(TableId::Uploads, &row, |_| Ok(()))?.is_none() {
            return Ok(());
        }
        tables.set(TableId::Parts, &rows::part(&upload, part.number), &StoredPart::new(event, part))
    }
}

pub(super) fn close_upload(
    tables: &mut Tables<'_>,
    bucket: u64,
    key: &str,
    upload: &str,
) -> Result<(), ViewError> {
    let Ok(id) = upload.parse::<EventId>() else {
        return Ok(());
    };
    if tables.remove(TableId::Uploads, &rows::upload(bucket, key, &id))? {
        for row in tables.keys(TableId::Parts, id.as_bytes(), usize::MAX)? {
            tables.remove(TableId::Parts, &row)?;
        }
    }
    Ok(())
}

/// Removes history superseded before a moment, and buckets that were deleted before it.
fn prune(tables: &mut Tables<'_>, before: Timestamp, now: Timestamp) -> Result<(), ViewError> {
    let end = rows::superseded_before(before);
    let mut retained = snapshots::Retained::default();
    loop {
        let due = tables.rows(TableId::Superseded, &[], Some(&end))?.take(CHUNK);
        let due: Vec<Vec<u8>> = due.map(|row| Ok(row?.key().to_vec())).collect::<Result<_, ViewError>>()?;
        for row in &due {
            if !retained.contains(tables, &row[8..])? {
                remove_state(tables, &row[8..])?;
            }
            tables.remove(TableId::Superseded, row)?;
        }
        if due.len() < CHUNK {
            break;
        }
    }
    let mut gone = Vec::new();
    for row in tables.rows(TableId::GoneBuckets, &[], None)? {
        let row = row?;
        let bucket = row.value::<StoredBucket>()?;
        if bucket.deleted.is_some_and(|(_, micros)| micros < before.as_micros()) {
            gone.push((row.key().to_vec(), bucket.id));
        }
    }
    for (row, bucket) in gone {
        rename::forget(tables, bucket)?;
        tables.remove(TableId::GoneBuckets, &row)?;
    }
    prune_gaps(tables, before)?;
    let pruned = super::pruned_before(tables)?;
    // A limit set by a clock that was ahead would hide all new history. Pruning at the epoch resets it.
    let reset = before == Timestamp::default() && pruned.is_some_and(|pruned| pruned > now);
    let before = if reset { now } else { before };
    if reset || pruned.is_none_or(|pruned| pruned < before) {
        tables.put(TableId::Retention, super::PRUNED_KEY, &before.as_micros().to_be_bytes())?;
    }
    Ok(())
}
