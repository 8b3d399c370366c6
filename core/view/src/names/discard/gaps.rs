//! The positions at which a bucket's past is incomplete, because history was discarded.
//!
//! A period leaves a gap in the whole bucket, and a budget only in the directories that lost a state. Both are rows of
//! `names.retention`.

use crate::error::ViewError;
use crate::names::locations::Layout;
use crate::names::{Names, rows};
use crate::tables::{Read, TableId, Tables};
use serde::{Deserialize, Serialize};
use stead_event::{Position, Timestamp};

const BUCKET_GAPS: &[u8] = b"gap/";
const DIRECTORY_GAPS: &[u8] = b"directory-gap/";

/// The positions after `exempt` and before `end`.
#[derive(Serialize, Deserialize)]
pub(super) struct Gap {
    pub exempt: Position,
    pub end: Position,
    pub end_micros: i64,
}

first_version!(Gap, "history gap");

impl Gap {
    fn contains(&self, at: Position) -> bool {
        self.exempt < at && at < self.end
    }

    pub fn add_to_bucket(self, tables: &mut Tables<'_>, bucket: u64) -> Result<(), ViewError> {
        let row = [BUCKET_GAPS, &bucket.to_be_bytes(), &self.exempt.to_be_bytes()].concat();
        self.merge(tables, &row)
    }

    /// Records the gap in the directory that contains `location`.
    pub fn add_to_directory(
        self,
        tables: &mut Tables<'_>,
        bucket: u64,
        location: &str,
    ) -> Result<(), ViewError> {
        let directory = &location[..location.rfind('/').map_or(0, |slash| slash + 1)];
        let row = [DIRECTORY_GAPS, &rows::of_key(bucket, directory)].concat();
        self.merge(tables, &row)
    }

    fn merge(mut self, tables: &mut Tables<'_>, row: &[u8]) -> Result<(), ViewError> {
        if let Some(known) = tables.value::<Self>(TableId::Retention, row)? {
            self.exempt = self.exempt.min(known.exempt);
            if known.end >= self.end {
                self.end = known.end;
                self.end_micros = known.end_micros;
            }
        }
        tables.set(TableId::Retention, row, &self)
    }
}

fn gaps_of(kind: &[u8], bucket: u64) -> Vec<u8> {
    [kind, &bucket.to_be_bytes()].concat()
}

/// Whether a file directly in `directory` can have a key that starts with `path`.
fn overlaps(directory: &str, path: &str) -> bool {
    directory.starts_with(path) || path.strip_prefix(directory).is_some_and(|name| !name.contains('/'))
}

/// If states that a key or prefix had at this position may have been discarded, the time from which it is complete again.
pub fn discarded_until(
    names: &Names,
    bucket: u64,
    path: &str,
    at: Position,
) -> Result<Option<Timestamp>, ViewError> {
    let read = &*names.snapshot;
    let mut until = None;
    for row in read.prefixed(TableId::Retention, &gaps_of(BUCKET_GAPS, bucket))? {
        let gap = row?.value::<Gap>()?;
        if gap.contains(at) {
            until = until.max(Some(gap.end_micros));
        }
    }

    let layout = Layout { read, bucket, at, is_redirected: true };
    for row in read.prefixed(TableId::Retention, &gaps_of(DIRECTORY_GAPS, bucket))? {
        let row = row?;
        let gap = row.value::<Gap>()?;
        if gap.contains(at) {
            let directory = rows::key_of_escaped(&row.key()[DIRECTORY_GAPS.len()..], 0)?;
            if overlaps(&layout.key(&directory)?, path) {
                until = until.max(Some(gap.end_micros));
            }
        }
    }
    Ok(until.map(Timestamp::from_micros))
}

/// Whether any history of this bucket alone was discarded.
pub fn has_gaps(names: &Names, bucket: &str) -> Result<bool, ViewError> {
    let Some(bucket) = names.id(bucket)? else {
        return Ok(false);
    };
    for kind in [BUCKET_GAPS, DIRECTORY_GAPS] {
        if names.snapshot.prefixed(TableId::Retention, &gaps_of(kind, bucket))?.next().is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Removes the gaps of directories that lie in the pruned past, so that their number stays bounded.
pub(crate) fn prune_gaps(tables: &mut Tables<'_>, before: Timestamp) -> Result<(), ViewError> {
    let mut expired = Vec::new();
    for row in tables.prefixed(TableId::Retention, DIRECTORY_GAPS)? {
        let row = row?;
        if row.value::<Gap>()?.end_micros < before.as_micros() {
            expired.push(row.key().to_vec());
        }
    }

    for row in expired {
        tables.remove(TableId::Retention, &row)?;
    }
    Ok(())
}
