//! The history of a single bucket, and the event that discards it. These items are not public API.

use super::snapshots::Retained;
use super::stored::StoredObject;
use super::{Names, OWNER, rows};
use crate::error::ViewError;
use crate::modules::ReleasedRoots;
use crate::tables::{Read, TableId, Tables};
use ipld_core::ipld::Ipld;
use serde::{Deserialize, Serialize};
use stead_event::body::Ext;
use stead_event::{Body, Cid, Position, Timestamp};

/// The bucket document with the limits of its history.
pub const HISTORY_DOCUMENT: &str = "stead-history";

/// An overwritten or deleted state that no snapshot retains.
pub struct PastState {
    row: Vec<u8>,
    /// The position at which it was overwritten or deleted.
    pub ended: Position,
    /// The time of that event.
    pub ended_at: Timestamp,
    /// `None` for a delete marker.
    pub root: Option<Cid>,
    stripes: Option<Cid>,
    /// The object's size in bytes.
    pub size: u64,
}

impl PastState {
    /// The root and size of the current object with the same key.
    pub fn successor(&self, names: &Names) -> Result<Option<(Cid, u64)>, ViewError> {
        let bucket = rows::bucket_of(&self.row).unwrap_or_default();
        let row = rows::current(bucket, &rows::key_of_escaped(&self.row, 8)?);
        let current = names.snapshot.value::<StoredObject>(TableId::Current, &row)?;
        Ok(current.and_then(|state| Some((state.cid?, state.size))))
    }
}

/// Scans a bucket's history in key order, without the states that were written up to the position `exempt`.
pub fn past_states(
    names: &Names,
    bucket: u64,
    exempt: Position,
) -> Result<impl Iterator<Item = Result<PastState, ViewError>>, ViewError> {
    scan(&*names.snapshot, bucket, exempt)
}

fn scan(
    read: &impl Read,
    bucket: u64,
    exempt: Position,
) -> Result<impl Iterator<Item = Result<PastState, ViewError>>, ViewError> {
    let mut retained = Retained::default();
    let history = read.prefixed(TableId::History, &bucket.to_be_bytes())?;
    let states = history.map(move |row| -> Result<Option<PastState>, ViewError> {
        let row = row?;
        let state = row.value::<StoredObject>()?.record(false);
        if state.seq <= exempt || retained.contains(read, row.key())? {
            return Ok(None);
        }
        // The trace of a delete is never superseded, so its own event counts.
        let (ended, ended_at) = state.superseded.unwrap_or((state.seq, state.at));
        Ok(Some(PastState {
            row: row.key().to_vec(),
            ended,
            ended_at,
            root: state.cid,
            stripes: state.stripes,
            size: state.size,
        }))
    });
    Ok(states.filter_map(Result::transpose))
}

/// The roots of a bucket's current objects and noncurrent versions.
pub fn live_roots(
    names: &Names,
    bucket: u64,
) -> Result<impl Iterator<Item = Result<Cid, ViewError>>, ViewError> {
    let prefix = bucket.to_be_bytes();
    let current = names.snapshot.prefixed(TableId::Current, &prefix)?;
    let versions = names.snapshot.prefixed(TableId::Versions, &prefix)?;
    let roots = current
        .chain(versions)
        .map(|row| -> Result<Option<Cid>, ViewError> { Ok(row?.value::<StoredObject>()?.cid) });
    Ok(roots.filter_map(Result::transpose))
}

/// The event that discards one bucket's oldest history.
///
/// Older releases ignore it, so append it together with a module event that they lack.
#[derive(Clone, Copy)]
pub struct Discard {
    /// The bucket's id.
    pub bucket: u64,
    /// States that were written up to this position stay.
    pub exempt: Position,
    /// States that ended after this position stay.
    pub through: Position,
}

/// The positions at which a bucket is incomplete: after `exempt` and before `end`.
#[derive(Serialize, Deserialize)]
struct Gap {
    exempt: Position,
    end: Position,
    end_micros: i64,
}

first_version!(Gap, "history gap");

/// The prefix of a bucket's gaps in `names.retention`.
fn gaps_of(bucket: u64) -> Vec<u8> {
    [&b"gap/"[..], &bucket.to_be_bytes()].concat()
}

/// If states that a bucket had at this position may have been discarded, the time from which it is complete again.
pub fn discarded_until(names: &Names, bucket: u64, at: Position) -> Result<Option<Timestamp>, ViewError> {
    let mut until = None;
    for row in names.snapshot.prefixed(TableId::Retention, &gaps_of(bucket))? {
        let gap = row?.value::<Gap>()?;
        if gap.exempt < at && at < gap.end {
            until = until.max(Some(Timestamp::from_micros(gap.end_micros)));
        }
    }
    Ok(until)
}

/// Whether any history of this bucket alone was discarded.
pub fn has_gaps(names: &Names, bucket: &str) -> Result<bool, ViewError> {
    let Some(bucket) = names.id(bucket)? else {
        return Ok(false);
    };
    Ok(names
        .snapshot
        .prefixed(TableId::Retention, &gaps_of(bucket))?
        .next()
        .is_some())
}

impl Discard {
    /// The event's body.
    pub fn body(self) -> Body {
        let fields = [
            ("discard_bucket", self.bucket),
            ("exempt", self.exempt),
            ("through", self.through),
        ];
        let fields = fields.map(|(name, value)| (name.to_owned(), Ipld::Integer(value.into())));
        Ext {
            body: Ipld::Map(fields.into()),
            owner: OWNER.to_owned(),
            version: 1,
        }
        .into()
    }

    pub(super) fn of(ext: &Ext) -> Option<Self> {
        if ext.owner != OWNER || ext.version != 1 {
            return None;
        }
        let field = |name: &str| match ext.body.get(name) {
            Ok(Some(Ipld::Integer(value))) => u64::try_from(*value).ok(),
            _ => None,
        };
        Some(Self {
            bucket: field("discard_bucket")?,
            exempt: field("exempt")?,
            through: field("through")?,
        })
    }

    pub(super) fn fold(self, tables: &mut Tables<'_>, released: &ReleasedRoots) -> Result<(), ViewError> {
        let mut due = Vec::new();
        for state in scan(&*tables, self.bucket, self.exempt)? {
            let state = state?;
            if state.ended <= self.through {
                due.push(state);
            }
        }
        let Some(last) = due.iter().max_by_key(|state| state.ended) else {
            return Ok(());
        };
        let gap = Gap {
            exempt: self.exempt,
            end: last.ended,
            end_micros: last.ended_at.as_micros(),
        };
        let mut row = gaps_of(self.bucket);
        row.extend(self.exempt.to_be_bytes());
        let known = tables.value::<Gap>(TableId::Retention, &row)?;
        if known.is_none_or(|known| known.end < gap.end) {
            tables.set(TableId::Retention, &row, &gap)?;
        }
        // A full queue of released roots drops its oldest entries, so the largest objects go last.
        due.sort_by_key(|state| state.size);
        for state in due {
            tables.remove(TableId::History, &state.row)?;
            tables.remove(TableId::Superseded, &rows::superseded(state.ended_at, &state.row))?;
            for root in state.root.into_iter().chain(state.stripes) {
                released.push(root);
            }
        }
        Ok(())
    }
}
