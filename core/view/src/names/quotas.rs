//! Counts the contents of folders that have a quota, and moves quotas with their folders.
//!
//! Each quota is a bucket document. The counts are rows of `names.retention`.

use super::fold::NamesFold;
use super::locations::Layout;
use super::scan::{Scan, Start};
use super::stored::{StoredBucket, StoredCounts, StoredObject};
use super::{Counts, DirectoryRename, Names, read, rows};
use crate::error::ViewError;
use crate::tables::{Read, TableId, Tables};
use stead_event::Body;

/// The start of a quota document's name. The folder's key or [`EACH_HOME`] follows.
pub const FOLDER_QUOTA_DOCUMENT: &str = "stead-quota/";
/// Stands for every top-level folder without a quota of its own.
pub const EACH_HOME: &str = "*";
const HOME_BUCKET: &str = "home";

fn document_row(bucket: u64, folder: &str) -> Vec<u8> {
    rows::config(bucket, &format!("{FOLDER_QUOTA_DOCUMENT}{folder}"))
}

fn counts_row(bucket: u64, folder: &str) -> Vec<u8> {
    [&b"usage/"[..], &bucket.to_be_bytes()[..], folder.as_bytes()].concat()
}

/// The rest of each row key that starts with `prefix`.
fn suffixes(read: &impl Read, table: TableId, prefix: &[u8]) -> Result<Vec<String>, ViewError> {
    let mut found = Vec::new();
    for row in read.prefixed(table, prefix)? {
        found.push(String::from_utf8_lossy(&row?.key()[prefix.len()..]).into_owned());
    }
    Ok(found)
}

fn has_document(read: &impl Read, bucket: u64, folder: &str) -> Result<bool, ViewError> {
    let row = document_row(bucket, folder);
    Ok(read.get(TableId::Configs, &row, |_| Ok(()))?.is_some())
}

fn has_quotas(read: &impl Read, bucket: u64) -> Result<bool, ViewError> {
    let mut documents = read.prefixed(TableId::Configs, &document_row(bucket, ""))?;
    Ok(documents.next().is_some())
}

fn is_limited(read: &impl Read, bucket: u64, folder: &str) -> Result<bool, ViewError> {
    let is_top_level = folder.matches('/').count() == 1;
    Ok(has_document(read, bucket, folder)? || (is_top_level && has_document(read, bucket, EACH_HOME)?))
}

fn limited_above<'k>(read: &impl Read, bucket: u64, key: &'k str) -> Result<Vec<&'k str>, ViewError> {
    let mut folders = Vec::new();
    if !has_quotas(read, bucket)? {
        return Ok(folders);
    }
    for (slash, _) in key.match_indices('/') {
        if is_limited(read, bucket, &key[..=slash])? {
            folders.push(&key[..=slash]);
        }
    }
    Ok(folders)
}

fn limited_below(read: &impl Read, bucket: &StoredBucket, prefix: &str) -> Result<Vec<String>, ViewError> {
    let named = suffixes(read, TableId::Configs, &document_row(bucket.id, prefix))?;
    let mut folders = Vec::from_iter(named.iter().map(|rest| format!("{prefix}{rest}")));
    if let Some(index) = folders.iter().position(|folder| folder == EACH_HOME) {
        folders.remove(index);
        let layout = Layout::new(read, bucket);
        let mut scan = Scan::new(layout, TableId::Current, "", &Start::At(String::new()))?;
        while let Some((key, _)) = scan.next()? {
            if let Some(slash) = key.find('/') {
                let home = key[..=slash].to_owned();
                scan = Scan::new(layout, TableId::Current, "", &Start::AfterPrefix(home.clone()))?;
                folders.push(home);
            }
        }
    } else if is_limited(read, bucket.id, prefix)? {
        folders.push(prefix.to_owned());
    }
    folders.sort();
    folders.dedup();
    Ok(folders)
}

/// The stored counts of a folder. Without any, it scans the folder.
fn count(read: &impl Read, bucket: &StoredBucket, folder: &str) -> Result<StoredCounts, ViewError> {
    if let Some(counts) = read.value::<StoredCounts>(TableId::Retention, &counts_row(bucket.id, folder))? {
        return Ok(counts);
    }
    let total = |table: TableId| -> Result<(u64, u64), ViewError> {
        let start = Start::At(folder.to_owned());
        let mut scan = Scan::new(Layout::new(read, bucket), table, folder, &start)?;
        let mut states = 0;
        let mut bytes = 0;
        while let Some((_, row)) = scan.next()? {
            states += 1;
            bytes += row.value::<StoredObject>()?.size;
        }
        Ok((states, bytes))
    };
    let (objects, bytes) = total(TableId::Current)?;
    let (versions, version_bytes) = total(TableId::Versions)?;
    Ok(StoredCounts { objects, bytes, versions, version_bytes })
}

/// The folders with a quota that contain a key or equal it, outermost first.
pub fn quotas_above<'k>(names: &Names, bucket: &str, key: &'k str) -> Result<Vec<&'k str>, ViewError> {
    match names.id(bucket)? {
        Some(id) => limited_above(&*names.snapshot, id, key),
        None => Ok(Vec::new()),
    }
}

/// The folders with a quota at or below a folder, sorted.
pub fn quotas_below(names: &Names, bucket: &str, folder: &str) -> Result<Vec<String>, ViewError> {
    match read::bucket(&*names.snapshot, bucket)? {
        Some(bucket) => limited_below(&*names.snapshot, &bucket, folder),
        None => Ok(Vec::new()),
    }
}

/// The contents of a folder. This takes one lookup if it has a quota, and a scan otherwise.
pub fn folder_counts(names: &Names, bucket: &str, folder: &str) -> Result<Counts, ViewError> {
    match read::bucket(&*names.snapshot, bucket)? {
        Some(bucket) => Ok(count(&*names.snapshot, &bucket, folder)?.record()),
        None => Ok(Counts::default()),
    }
}

/// Updates a folder's counts for a change that the other tables already contain.
fn adjust(
    tables: &mut Tables<'_>,
    bucket: &StoredBucket,
    folder: &str,
    added: StoredCounts,
    removed: StoredCounts,
) -> Result<(), ViewError> {
    let row = counts_row(bucket.id, folder);
    let counts = match tables.value::<StoredCounts>(TableId::Retention, &row)? {
        Some(old) => StoredCounts {
            objects: (old.objects + added.objects).saturating_sub(removed.objects),
            bytes: (old.bytes + added.bytes).saturating_sub(removed.bytes),
            versions: (old.versions + added.versions).saturating_sub(removed.versions),
            version_bytes: (old.version_bytes + added.version_bytes).saturating_sub(removed.version_bytes),
        },
        // A new home under the default quota.
        None => count(&*tables, bucket, folder)?,
    };
    tables.set(TableId::Retention, &row, &counts)
}

impl NamesFold {
    /// Applies the change of the bucket's counts since `before` to the folders above a key.
    pub(super) fn count_in_folders(
        &mut self,
        tables: &mut Tables<'_>,
        bucket: &StoredBucket,
        key: &str,
        before: StoredCounts,
    ) -> Result<(), ViewError> {
        let after = self.read_counts(tables, bucket.id)?;
        for folder in limited_above(&*tables, bucket.id, key)? {
            adjust(tables, bucket, folder, after, before)?;
        }
        Ok(())
    }
}

/// Keeps counts for exactly those folders at or below `prefix` that have a quota.
pub(super) fn reconcile(
    tables: &mut Tables<'_>,
    bucket: &StoredBucket,
    prefix: &str,
) -> Result<(), ViewError> {
    for rest in suffixes(&*tables, TableId::Retention, &counts_row(bucket.id, prefix))? {
        let folder = format!("{prefix}{rest}");
        if !is_limited(&*tables, bucket.id, &folder)? {
            tables.remove(TableId::Retention, &counts_row(bucket.id, &folder))?;
        }
    }
    for folder in limited_below(&*tables, bucket, prefix)? {
        let counts = count(&*tables, bucket, &folder)?;
        tables.set(TableId::Retention, &counts_row(bucket.id, &folder), &counts)?;
    }
    Ok(())
}

/// Moves the rows with one prefix to another, except where the new row exists.
fn move_rows(tables: &mut Tables<'_>, table: TableId, from: &[u8], to: &[u8]) -> Result<(), ViewError> {
    for old in tables.keys(table, from, usize::MAX)? {
        let new = [to, &old[from.len()..]].concat();
        if tables.get(table, &new, |_| Ok(()))?.is_none()
            && let Some(value) = tables.get(table, &old, |bytes| Ok(bytes.to_vec()))?
        {
            tables.remove(table, &old)?;
            tables.put(table, &new, &value)?;
        }
    }
    Ok(())
}

/// Moves the counts of a directory that was redirected, since its keys have no events of their own.
fn move_counts(
    tables: &mut Tables<'_>,
    bucket: &StoredBucket,
    from: &str,
    to: &str,
) -> Result<(), ViewError> {
    let destination = counts_row(bucket.id, to);
    for row in tables.keys(TableId::Retention, &destination, usize::MAX)? {
        tables.remove(TableId::Retention, &row)?;
    }
    move_rows(tables, TableId::Retention, &counts_row(bucket.id, from), &destination)?;

    let mut left = limited_above(&*tables, bucket.id, from)?;
    left.retain(|folder| *folder != from && !to.starts_with(*folder));
    let mut entered = limited_above(&*tables, bucket.id, to)?;
    entered.retain(|folder| *folder != to && !from.starts_with(*folder));
    if left.is_empty() && entered.is_empty() {
        return Ok(());
    }
    let moved = count(&*tables, bucket, to)?;
    for folder in left {
        adjust(tables, bucket, folder, StoredCounts::default(), moved)?;
    }
    for folder in entered {
        adjust(tables, bucket, folder, moved, StoredCounts::default())?;
    }
    Ok(())
}

/// Moves the quotas at or below a renamed directory. A redirect must already be folded.
pub(super) fn follow(tables: &mut Tables<'_>, body: &Body) -> Result<(), ViewError> {
    let Some(rename) = DirectoryRename::decode(body) else {
        return Ok(());
    };
    let DirectoryRename { from, to, .. } = &rename;
    let Some(bucket) = read::bucket(&*tables, &rename.bucket)? else {
        return Ok(());
    };
    if !has_quotas(&*tables, bucket.id)? {
        return Ok(());
    }
    if rename.keys.is_none() {
        move_counts(tables, &bucket, from, to)?;
    }
    // Otherwise a member could shed the quota of a home by moving it into a shared folder.
    let leaves_home = rename.bucket == HOME_BUCKET && from.split('/').next() != to.split('/').next();
    if !leaves_home {
        move_rows(tables, TableId::Configs, &document_row(bucket.id, from), &document_row(bucket.id, to))?;
    }
    reconcile(tables, &bucket, from)?;
    reconcile(tables, &bucket, to)
}
