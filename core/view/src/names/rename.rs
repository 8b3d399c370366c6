//! The event that renames a directory, its precondition and its fold.

use super::locations::{Index, Layout, split_last, unused_location};
use super::scan::{Scan, Start};
use super::stored::StoredBucket;
use super::{OWNER, read, rows};
use crate::error::ViewError;
use crate::tables::{Read, TableId, Tables};
use serde::{Deserialize, Serialize};
use stead_event::body::{Ext, Versioning};
use stead_event::{Body, Position, Via};

/// Gives every key that starts with `from` the prefix `to` instead.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DirectoryRename {
    /// The bucket.
    pub bucket: String,
    /// The old prefix, which ends with a slash.
    pub from: String,
    /// The new prefix, which ends with a slash.
    pub to: String,
    /// The number of keys below `to`. The same append must delete them before this event.
    #[serde(default)]
    pub replaced: u64,
    /// If set, the number of keys below `from`. The same append then moves them one by one, and the event only makes sure
    /// that there are no others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<u64>,
    /// The protocol and the client.
    pub via: Via,
}

impl DirectoryRename {
    /// A rename to an empty destination.
    pub fn new(bucket: &str, from: &str, to: &str, via: Via) -> Self {
        Self {
            bucket: bucket.to_owned(),
            from: from.to_owned(),
            to: to.to_owned(),
            replaced: 0,
            keys: None,
            via,
        }
    }

    /// Decodes a rename whose keys have no events of their own.
    pub fn of(body: &Body) -> Option<Self> {
        Self::decode(body).filter(|rename| rename.keys.is_none())
    }

    /// Decodes any rename.
    pub fn decode(body: &Body) -> Option<Self> {
        match body {
            Body::Ext(ext) if ext.renamed_bucket().is_some() => {
                ipld_core::serde::from_ipld(ext.body.clone()).ok()
            }
            _ => None,
        }
    }

    /// The body of the event.
    pub fn into_body(self) -> Result<Body, ipld_core::serde::SerdeError> {
        let ext = Ext { body: ipld_core::serde::to_ipld(self)?, owner: OWNER.to_owned(), version: 1 };
        Ok(ext.into())
    }

    /// The bucket, if the rename is valid and the destination has `replaced` keys.
    fn check(&self, read: &impl Read, replaced: u64) -> Result<Option<StoredBucket>, ViewError> {
        let (from, to) = (&self.from, &self.to);
        let is_valid = [from, to].iter().all(|prefix| prefix.ends_with('/') && !prefix.contains('\0'))
            && !from.starts_with(to)
            && !to.starts_with(from);
        let Some(bucket) = read::bucket(read, &self.bucket)?.filter(|_| is_valid) else {
            return Ok(None);
        };
        let count = |prefix: &str, max: u64| {
            let start = Start::At(prefix.to_owned());
            let (mut scan, mut count) =
                (Scan::new(Layout::new(read, &bucket), TableId::Current, prefix, &start)?, 0);
            while count < max && scan.next()?.is_some() {
                count += 1;
            }
            Ok::<_, ViewError>(count)
        };
        let source_matches = match self.keys {
            Some(keys) => count(from, keys.saturating_add(1))? == keys,
            // Versions must stay under their keys, and only versioned buckets have object locks.
            None => bucket.versioning == Versioning::Off && count(from, 1)? == 1,
        };
        let holds = source_matches && count(to, replaced.saturating_add(1))? == replaced;
        Ok(holds.then_some(bucket))
    }

    /// Whether an append with this event may be applied.
    pub(super) fn holds(&self, read: &impl Read) -> Result<bool, ViewError> {
        Ok(self.check(read, self.replaced)?.is_some())
    }

    pub(super) fn fold(&self, tables: &mut Tables<'_>, position: Position) -> Result<(), ViewError> {
        let Some(mut bucket) = self.check(tables, 0)? else {
            return Ok(());
        };
        bucket.redirected = true;
        let layout = Layout::new(&*tables, &bucket);
        let resolve = |key| {
            let (parent, name) = split_last(key);
            let entry = layout.locate(parent)?.into_owned() + name;
            Ok::<_, ViewError>((layout.follow(entry.clone())?, entry))
        };
        let ((moved, old_entry), (replaced, new_entry)) = (resolve(&self.from)?, resolve(&self.to)?);
        let (unused, keeps_history) = (unused_location(position), may_have_history(layout, &replaced)?);
        let mut put = |index: Index, key: &str, value: &str| {
            let row = index.row(&rows::state(bucket.id, key, position));
            tables.put(TableId::Retention, &row, value.as_bytes())
        };
        for (entry, directory) in [(&new_entry, &moved), (&old_entry, &unused)] {
            put(Index::Redirects, entry, directory)?;
            put(Index::Entries, directory, entry)?;
        }
        if keeps_history {
            put(Index::Replaced, &new_entry, &replaced)?;
        }
        tables.set(TableId::Buckets, self.bucket.as_bytes(), &bucket)
    }
}

fn may_have_history(layout: Layout<'_, impl Read>, directory: &str) -> Result<bool, ViewError> {
    let prefix = rows::escaped(layout.bucket, directory.as_bytes());
    Ok(layout.read.prefixed(TableId::History, &prefix)?.next().is_some()
        || layout.next_redirect(directory, directory.as_bytes())?.is_some())
}

/// Removes the redirects of a bucket that can no longer be restored.
pub(super) fn forget(tables: &mut Tables<'_>, bucket: u64) -> Result<(), ViewError> {
    for index in Index::ALL {
        for row in tables.keys(TableId::Retention, &index.row(&bucket.to_be_bytes()), usize::MAX)? {
            tables.remove(TableId::Retention, &row)?;
        }
    }
    Ok(())
}
