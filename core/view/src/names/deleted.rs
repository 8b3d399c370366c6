//! Deleted buckets and objects that history still holds, and the events that restore or purge such a bucket.

use super::locations::Layout;
use super::merge::Merge;
use super::scan::{Directory, Scan, Start};
use super::stored::{StoredBucket, StoredObject};
use super::{BucketRecord, Names, OWNER, listing, read, rename, rows};
use crate::error::ViewError;
use crate::modules::ReleasedRoots;
use crate::tables::{Read, TableId, Tables};
use ipld_core::ipld::Ipld;
use stead_event::Body;
use stead_event::body::Ext;

const BUCKET: &str = "deleted_bucket";
const ID: &str = "id";
const NEW_NAME: &str = "as";
/// A folder with more past states counts as having a history, whatever they are.
const MAX_EMPTY_STATES: usize = 256;

/// The event that gives a deleted bucket a name again, or with `None` drops its history.
pub fn deleted_bucket_body(bucket: &str, id: u64, new_name: Option<&str>) -> Body {
    let fields = [(BUCKET, bucket.into()), (ID, id.into())]
        .into_iter()
        .chain(new_name.map(|name| (NEW_NAME, name.into())));
    let body = Ipld::Map(fields.map(|(key, value)| (key.to_owned(), value)).collect());
    Ext { body, owner: OWNER.to_owned(), version: 1 }.into()
}

pub(super) fn is_event(ext: &Ext) -> bool {
    ext.owner == OWNER && matches!(ext.body.get(BUCKET), Ok(Some(_)))
}

pub(super) fn fold(tables: &mut Tables<'_>, ext: &Ext, released: &ReleasedRoots) -> Result<(), ViewError> {
    let field = |name| ext.body.get(name).ok().flatten();
    let (Some(Ipld::String(name)), Some(Ipld::Integer(id))) = (field(BUCKET), field(ID)) else {
        return Ok(());
    };
    let row = rows::gone_bucket(name, *id as u64);
    let Some(mut bucket) = tables.value::<StoredBucket>(TableId::GoneBuckets, &row)? else {
        return Ok(());
    };
    tables.remove(TableId::GoneBuckets, &row)?;
    if let Some(Ipld::String(new_name)) = field(NEW_NAME) {
        bucket.deleted = None;
        return tables.set(TableId::Buckets, new_name.as_bytes(), &bucket);
    }
    rename::forget(tables, bucket.id)?;
    // Pruning removes the matching rows of `names.superseded`.
    loop {
        let states = tables.keys(TableId::History, &bucket.id.to_be_bytes(), 4096)?;
        if states.is_empty() {
            return Ok(());
        }
        for row in &states {
            if let Some(state) = tables.value::<StoredObject>(TableId::History, row)? {
                state.cid.into_iter().chain(state.stripes).for_each(|root| released.push_erased(root));
            }
            tables.remove(TableId::History, row)?;
        }
    }
}

impl Names {
    /// The deleted buckets whose history has not expired.
    pub fn deleted_buckets(&self) -> Result<Vec<(String, BucketRecord)>, ViewError> {
        let all = self.snapshot.rows(TableId::GoneBuckets, &[], None)?.map(|row| {
            let row = row?;
            let name = row.key().split(|byte| *byte == 0).next().unwrap_or_default();
            Ok((String::from_utf8_lossy(name).into_owned(), row.value::<StoredBucket>()?.record()))
        });
        all.collect()
    }

    /// Examines up to `max` keys that have past states. Returns those that were deleted or renamed at least once, and
    /// the key to continue after.
    pub fn list_deleted(
        &self,
        bucket: &str,
        prefix: &str,
        after: Option<&str>,
        max: usize,
    ) -> Result<(Vec<String>, Option<String>), ViewError> {
        let mut found = Vec::new();
        let Some(bucket) = read::bucket(&*self.snapshot, bucket)? else {
            return Ok((found, None));
        };

        let layout = Layout::new(&*self.snapshot, &bucket);
        let start = listing::start(prefix, after, None);
        let mut merge = Merge::begin(layout, &[TableId::Versions, TableId::History], prefix, &start)?;
        for location in layout.replaced_directories()? {
            let key = layout.key(&location)?.into_owned();
            let scan = Scan::below(Directory { key, location }, layout, TableId::History, prefix, &start)?;
            merge.add(TableId::History, scan)?;
        }

        let mut examined = None;
        for _ in 0..max {
            let Some(key) = merge.peek().map(str::to_owned) else {
                return Ok((found, None));
            };

            // The states of a key that was only overwritten form a chain up to the current one.
            let row = rows::current(bucket.id, &layout.locate(&key)?);
            let mut successor =
                self.snapshot.value::<StoredObject>(TableId::Current, &row)?.map(|state| state.seq);
            let mut was_deleted = successor.is_none();
            while merge.peek() == Some(&key)
                && let Some((_, _, state)) = merge.next()?
            {
                was_deleted |=
                    state.marker || state.superseded.is_some_and(|(end, _)| Some(end) != successor);
                successor = Some(state.seq);
            }

            if was_deleted {
                found.push(key.clone());
            }
            examined = Some(key);
        }
        Ok((found, examined))
    }

    /// Whether a folder has deletions or earlier versions. The empty states with which files begin do not count.
    pub fn has_history(&self, bucket: &str, folder: &str) -> Result<bool, ViewError> {
        let Some(bucket) = read::bucket(&*self.snapshot, bucket)? else {
            return Ok(false);
        };
        let layout = Layout::new(&*self.snapshot, &bucket);
        let location = layout.locate(folder)?;
        if layout.is_redirected && layout.next_redirect(&location, location.as_bytes())?.is_some() {
            return Ok(true);
        }

        let mut scan = Scan::new(layout, TableId::History, folder, &Start::At(folder.to_owned()))?;
        for _ in 0..MAX_EMPTY_STATES {
            let Some((_, row)) = scan.next()? else {
                return Ok(false);
            };
            let state = row.value::<StoredObject>()?;
            if state.marker || state.size > 0 {
                return Ok(true);
            }
        }
        Ok(true)
    }
}
