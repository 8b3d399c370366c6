//! Moves the states of a key between tables. Versioning follows "How S3 Versioning works" and "Adding objects to
//! versioning-suspended buckets" in the S3 user guide.
//!
//! `current` holds the newest listed state if that is an object, `versions` the other listed states including delete
//! markers, and `history` the states that S3 no longer shows. Rows are stored under the key's
//! [location](super::locations), which is what `key` means once an event is located.

use super::fold::{NamesFold, close_upload};
use super::locations::Layout;
use super::rows;
use super::stored::{StoredBucket, StoredObject};
use crate::error::ViewError;
use crate::tables::{Read, TableId, Tables};
use stead_event::body::{ObjectDeleted, ObjectPut, Versioning};
use stead_event::{Event, EventId};

impl NamesFold {
    pub(super) fn put(
        &mut self,
        tables: &mut Tables<'_>,
        event: &Event,
        put: &ObjectPut,
    ) -> Result<(), ViewError> {
        let Some(bucket) = self.bucket(tables, &put.bucket)? else {
            return Ok(());
        };
        let null = bucket.versioning != Versioning::Enabled;
        let location = Layout::new(tables, &bucket).locate(&put.key)?;
        let counts = self.read_counts(tables, bucket.id)?;
        self.displace(tables, &bucket, event, &location, null)?;
        self.set_current(tables, bucket.id, &location, &StoredObject::put(event, put, null))?;
        self.count_in_folders(tables, &bucket, &put.key, counts)?;
        match &put.upload {
            Some(upload) => close_upload(tables, bucket.id, &put.key, upload),
            None => Ok(()),
        }
    }

    /// Moves the states that a new one displaces: the current state, and the null version.
    fn displace(
        &mut self,
        tables: &mut Tables<'_>,
        bucket: &StoredBucket,
        event: &Event,
        key: &str,
        null: bool,
    ) -> Result<(), ViewError> {
        let current = self.take_current(tables, bucket.id, key)?;
        let null_was_current = current.as_ref().is_some_and(|state| state.null);
        match current {
            Some(state) if null && state.null => to_history(tables, bucket.id, key, state, event)?,
            Some(state) => self.add_version(tables, bucket.id, key, &state)?,
            None => {}
        }
        let elsewhere = null && !null_was_current && bucket.versioning != Versioning::Off;
        if elsewhere && let Some(state) = find_version(tables, bucket.id, key, "null")? {
            self.take_version(tables, bucket.id, key, &state)?;
            to_history(tables, bucket.id, key, state, event)?;
        }
        Ok(())
    }

    pub(super) fn delete(
        &mut self,
        tables: &mut Tables<'_>,
        event: &Event,
        deleted: &ObjectDeleted,
    ) -> Result<(), ViewError> {
        let Some(bucket) = self.bucket(tables, &deleted.bucket)? else {
            return Ok(());
        };
        let key = &Layout::new(tables, &bucket).locate(&deleted.key)?;
        let counts = self.read_counts(tables, bucket.id)?;
        match (&deleted.version, bucket.versioning) {
            (None, Versioning::Off) => self.delete_version(tables, &bucket, event, deleted, (key, "null")),
            (None, versioning) => {
                let null = versioning == Versioning::Suspended;
                self.displace(tables, &bucket, event, key, null)?;
                let marker = StoredObject::marker(event, deleted, null);
                self.add_version(tables, bucket.id, key, &marker)
            }
            (Some(version), _) => self.delete_version(tables, &bucket, event, deleted, (key, version)),
        }?;
        self.count_in_folders(tables, &bucket, &deleted.key, counts)
    }

    fn delete_version(
        &mut self,
        tables: &mut Tables<'_>,
        bucket: &StoredBucket,
        event: &Event,
        deleted: &ObjectDeleted,
        (key, version): (&str, &str),
    ) -> Result<(), ViewError> {
        let row = rows::current(bucket.id, key);
        let current = tables.value::<StoredObject>(TableId::Current, &row)?;
        let is_current = current.as_ref().is_some_and(|state| state.is_version(version));
        let state = if is_current {
            self.take_current(tables, bucket.id, key)?
        } else {
            let found = find_version(tables, bucket.id, key, version)?;
            if let Some(state) = &found {
                self.take_version(tables, bucket.id, key, state)?;
            }
            found
        };
        let Some(state) = state else { return Ok(()) };
        to_history(tables, bucket.id, key, state, event)?;
        if bucket.versioning == Versioning::Off {
            return add_tombstone(tables, bucket.id, key, event, deleted);
        }
        if is_current || current.is_none() {
            self.promote(tables, bucket.id, key)?;
        }
        Ok(())
    }

    /// Makes the newest version current, if it is an object and the key has no current object.
    fn promote(&mut self, tables: &mut Tables<'_>, bucket: u64, key: &str) -> Result<(), ViewError> {
        let newest = newest_version(tables, bucket, key)?;
        let Some(state) = newest.filter(|state| !state.marker) else {
            return Ok(());
        };
        self.take_version(tables, bucket, key, &state)?;
        self.set_current(tables, bucket, key, &state)
    }

    fn set_current(
        &mut self,
        tables: &mut Tables<'_>,
        bucket: u64,
        key: &str,
        state: &StoredObject,
    ) -> Result<(), ViewError> {
        let counts = self.counts(tables, bucket)?;
        counts.objects += 1;
        counts.bytes += state.size;
        tables.set(TableId::Current, &rows::current(bucket, key), state)
    }

    /// Removes and returns the current state, which the caller must store elsewhere.
    pub(super) fn take_current(
        &mut self,
        tables: &mut Tables<'_>,
        bucket: u64,
        key: &str,
    ) -> Result<Option<StoredObject>, ViewError> {
        let row = rows::current(bucket, key);
        let Some(state) = tables.value::<StoredObject>(TableId::Current, &row)? else {
            return Ok(None);
        };
        tables.remove(TableId::Current, &row)?;
        let counts = self.counts(tables, bucket)?;
        counts.objects = counts.objects.saturating_sub(1);
        counts.bytes = counts.bytes.saturating_sub(state.size);
        Ok(Some(state))
    }

    fn add_version(
        &mut self,
        tables: &mut Tables<'_>,
        bucket: u64,
        key: &str,
        state: &StoredObject,
    ) -> Result<(), ViewError> {
        let counts = self.counts(tables, bucket)?;
        counts.versions += 1;
        counts.version_bytes += state.size;
        let id = rows::version_id(bucket, key, state.indexed_id());
        tables.put(TableId::VersionIds, &id, &state.seq.to_be_bytes())?;
        tables.set(TableId::Versions, &rows::state(bucket, key, state.seq), state)
    }

    /// Removes a version, which must be put elsewhere.
    pub(super) fn take_version(
        &mut self,
        tables: &mut Tables<'_>,
        bucket: u64,
        key: &str,
        state: &StoredObject,
    ) -> Result<(), ViewError> {
        let counts = self.counts(tables, bucket)?;
        counts.versions = counts.versions.saturating_sub(1);
        counts.version_bytes = counts.version_bytes.saturating_sub(state.size);
        tables.remove(TableId::VersionIds, &rows::version_id(bucket, key, state.indexed_id()))?;
        tables.remove(TableId::Versions, &rows::state(bucket, key, state.seq))?;
        Ok(())
    }

    /// Changes the tags or the lock of an object or version in place.
    pub(super) fn amend(
        &mut self,
        tables: &mut Tables<'_>,
        (bucket, key, version): (&String, &String, &Option<String>),
        change: impl FnOnce(&mut StoredObject),
    ) -> Result<(), ViewError> {
        let Some(bucket) = self.bucket(tables, bucket)? else {
            return Ok(());
        };
        let key = &Layout::new(tables, &bucket).locate(key)?;
        let row = rows::current(bucket.id, key);
        if let Some(mut state) = tables.value::<StoredObject>(TableId::Current, &row)?
            && version.as_ref().is_none_or(|version| state.is_version(version))
        {
            change(&mut state);
            return tables.set(TableId::Current, &row, &state);
        }
        let Some(version) = version else {
            return Ok(());
        };
        match find_version(tables, bucket.id, key, version)? {
            Some(mut state) if !state.marker => {
                change(&mut state);
                tables.set(TableId::Versions, &rows::state(bucket.id, key, state.seq), &state)
            }
            _ => Ok(()),
        }
    }
}

/// The newest state of a key in `names.versions`.
pub(super) fn newest_version(
    read: &impl Read,
    bucket: u64,
    key: &str,
) -> Result<Option<StoredObject>, ViewError> {
    match read.prefixed(TableId::Versions, &rows::of_key(bucket, key))?.next() {
        Some(row) => row?.value().map(Some),
        None => Ok(None),
    }
}

/// A state in `names.versions`, by its version id.
pub(super) fn find_version(
    read: &impl Read,
    bucket: u64,
    key: &str,
    version: &str,
) -> Result<Option<StoredObject>, ViewError> {
    let id = match version {
        "null" => None,
        id => match id.parse::<EventId>() {
            Ok(id) => Some(id),
            Err(_) => return Ok(None),
        },
    };
    let seq = read.get(TableId::VersionIds, &rows::version_id(bucket, key, id.as_ref()), |bytes| {
        let bytes = bytes.try_into().map_err(|_| ViewError::Damaged("a row of names.version_ids".into()))?;
        Ok(u64::from_be_bytes(bytes))
    })?;
    match seq {
        Some(seq) => read.value(TableId::Versions, &rows::state(bucket, key, seq)),
        None => Ok(None),
    }
}

pub(super) fn to_history(
    tables: &mut Tables<'_>,
    bucket: u64,
    key: &str,
    mut state: StoredObject,
    event: &Event,
) -> Result<(), ViewError> {
    state.superseded = Some((event.seq, event.at.as_micros()));
    let row = rows::state(bucket, key, state.seq);
    tables.put(TableId::Superseded, &rows::superseded(event.at, &row), &[])?;
    tables.set(TableId::History, &row, &state)
}

/// Records the tombstone of a delete that creates no delete marker.
fn add_tombstone(
    tables: &mut Tables<'_>,
    bucket: u64,
    key: &str,
    event: &Event,
    deleted: &ObjectDeleted,
) -> Result<(), ViewError> {
    let row = rows::state(bucket, key, event.seq);
    // A tombstone is useless once all earlier states are pruned, so it expires by its own time.
    tables.put(TableId::Superseded, &rows::superseded(event.at, &row), &[])?;
    tables.set(TableId::History, &row, &StoredObject::marker(event, deleted, true))
}
