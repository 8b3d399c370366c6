//! Deleted buckets and objects that history still holds, and the events that restore or purge such a bucket.

use super::discard::is_outdated;
use super::locations::Layout;
use super::merge::Merge;
use super::scan::{Directory, Scan};
use super::stored::StoredBucket;
use super::{BucketRecord, Names, OWNER, ObjectRecord, listing, read, rename, rows};
use crate::error::ViewError;
use crate::tables::{Read, TableId, Tables};
use ipld_core::ipld::Ipld;
use stead_event::body::Ext;
use stead_event::{Body, Timestamp};

const BUCKET: &str = "deleted_bucket";
const ID: &str = "id";
const NEW_NAME: &str = "as";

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

pub(super) fn fold(tables: &mut Tables<'_>, ext: &Ext) -> Result<(), ViewError> {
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
        states.iter().try_for_each(|state| tables.remove(TableId::History, state).map(drop))?;
    }
}

/// A key without a current object, whose content is still kept.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DeletedObject {
    /// The key.
    pub key: String,
    /// The time of the deletion.
    pub deleted: Timestamp,
    /// The state that an undelete brings back.
    pub last: ObjectRecord,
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

    /// Examines up to `max` keys that have past states, and returns the deleted ones with the key to continue after.
    pub fn list_deleted(
        &self,
        bucket: &str,
        prefix: &str,
        after: Option<&str>,
        max: usize,
    ) -> Result<(Vec<DeletedObject>, Option<String>), ViewError> {
        let (mut found, mut examined) = (Vec::new(), None);
        let Some(bucket) = read::bucket(&*self.snapshot, bucket)? else {
            return Ok((found, None));
        };
        let (layout, start) = (Layout::new(&*self.snapshot, &bucket), listing::start(prefix, after, None));
        let mut merge = Merge::begin(layout, &[TableId::Versions, TableId::History], prefix, &start)?;
        for location in layout.replaced_directories()? {
            let key = layout.key(&location)?.into_owned();
            let scan = Scan::below(Directory { key, location }, layout, TableId::History, prefix, &start)?;
            merge.add(TableId::History, scan)?;
        }
        for _ in 0..max {
            let Some(key) = merge.peek().map(str::to_owned) else {
                return Ok((found, None));
            };
            let (mut last, mut deleted) = (None::<ObjectRecord>, Timestamp::default());
            while merge.peek() == Some(&key)
                && let Some((_, table, state)) = merge.next()?
            {
                let state = state.record(table == TableId::Versions);
                deleted = deleted.max(state.superseded.map_or(state.at, |(_, at)| at));
                if !state.marker
                    && last.as_ref().is_none_or(|last| (last.listed, last.seq) < (state.listed, state.seq))
                {
                    last = Some(state);
                }
            }
            if self
                .snapshot
                .get(TableId::Current, &rows::current(bucket.id, &layout.locate(&key)?), |_| Ok(()))?
                .is_none()
                && let Some(last) = last
                && !is_outdated(self, last.seq)?
            {
                found.push(DeletedObject { key: key.clone(), deleted, last });
            }
            examined = Some(key);
        }
        Ok((found, examined))
    }
}
