//! The history of a single bucket, and the event that discards it.

mod erase;

pub use erase::Erase;

use super::fold::CHUNK;
use super::snapshots::Retained;
use super::stored::StoredObject;
use super::{Names, OWNER, rows};
use crate::error::ViewError;
use crate::modules::ReleasedRoots;
use crate::tables::{Read, TableId, Tables};
use ipld_core::ipld::Ipld;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_event::body::Ext;
use stead_event::{Body, Cid, Position, Timestamp};

/// The bucket document with the limits of its history.
pub const HISTORY_DOCUMENT: &str = "stead-history";

/// An overwritten or deleted state.
pub struct PastState {
    row: Vec<u8>,
    written: Position,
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
    fn new(row: &[u8], state: StoredObject) -> Self {
        let state = state.record(false);
        // The trace of a delete is never superseded, so its own event counts.
        let (ended, ended_at) = state.superseded.unwrap_or((state.seq, state.at));
        Self {
            row: row.to_vec(),
            written: state.seq,
            ended,
            ended_at,
            root: state.cid,
            stripes: state.stripes,
            size: state.size,
        }
    }

    /// Whether a discard must keep the state, however old it is.
    fn is_spared(
        &self,
        read: &impl Read,
        exempt: Position,
        retained: &mut Retained,
    ) -> Result<bool, ViewError> {
        // An exempt file needs the last permissions of its folder when it is restored.
        let is_needed_folder =
            exempt > 0 && self.size == 0 && rows::key_of_escaped(&self.row, 8)?.ends_with('/');
        Ok(self.written <= exempt || is_needed_folder || retained.contains(read, &self.row)?)
    }

    /// The root and size of the current object with the same key.
    pub fn successor(&self, names: &Names) -> Result<Option<(Cid, u64)>, ViewError> {
        let bucket = rows::bucket_of(&self.row).unwrap_or_default();
        let row = rows::current(bucket, &rows::key_of_escaped(&self.row, 8)?);
        let current = names.snapshot.value::<StoredObject>(TableId::Current, &row)?;
        Ok(current.and_then(|state| Some((state.cid?, state.size))))
    }
}

/// Scans a bucket's history in key order, without the states in snapshots and those written up to `exempt`.
pub fn past_states(
    names: &Names,
    bucket: u64,
    exempt: Position,
) -> Result<impl Iterator<Item = Result<PastState, ViewError>>, ViewError> {
    let read = &*names.snapshot;
    let mut retained = Retained::default();
    let history = read.prefixed(TableId::History, &bucket.to_be_bytes())?;
    let states = history.map(move |row| -> Result<Option<PastState>, ViewError> {
        let row = row?;
        let state = PastState::new(row.key(), row.value()?);
        let is_spared = state.is_spared(read, exempt, &mut retained)?;
        Ok((!is_spared).then_some(state))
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
    Ok(names.snapshot.prefixed(TableId::Retention, &gaps_of(bucket))?.next().is_some())
}

/// The row in `names.retention` that marks a state as outdated.
fn outdated_mark(written: Position) -> Vec<u8> {
    [&b"outdated/"[..], &written.to_be_bytes()].concat()
}

/// Whether a state was erased, or a later state of the same key was discarded. An undelete must not return it.
pub fn is_outdated(names: &Names, written: Position) -> Result<bool, ViewError> {
    let mark = names.snapshot.get(TableId::Retention, &outdated_mark(written), |_| Ok(()))?;
    Ok(mark.is_some())
}

/// Removes a row of `names.history`, and its mark.
pub(super) fn remove_state(tables: &mut Tables<'_>, row: &[u8]) -> Result<(), ViewError> {
    tables.remove(TableId::History, row)?;
    // The row ends with the inverted position.
    if let Some(suffix) = row.last_chunk::<8>() {
        tables.remove(TableId::Retention, &outdated_mark(!u64::from_be_bytes(*suffix)))?;
    }
    Ok(())
}

impl Discard {
    /// The event's body.
    pub fn body(self) -> Body {
        let fields = [("discard_bucket", self.bucket), ("exempt", self.exempt), ("through", self.through)];
        let fields = fields.map(|(name, value)| (name.to_owned(), Ipld::Integer(value.into())));
        Ext { body: Ipld::Map(fields.into()), owner: OWNER.to_owned(), version: 1 }.into()
    }

    pub(super) fn of(ext: &Ext) -> Option<Self> {
        if ext.owner != OWNER || ext.version != 1 {
            return None;
        }
        let field = |name: &str| match ext.body.get(name) {
            Ok(Some(Ipld::Integer(value))) => u64::try_from(*value).ok(),
            _ => None,
        };
        Some(Self { bucket: field("discard_bucket")?, exempt: field("exempt")?, through: field("through")? })
    }

    pub(super) fn fold(self, tables: &mut Tables<'_>, released: &ReleasedRoots) -> Result<(), ViewError> {
        let mut retained = Retained::default();
        let mut from = self.bucket.to_be_bytes().to_vec();
        let mut end = None;
        let mut largest = BTreeSet::new();
        let mut discarded_key = Vec::new();
        loop {
            let chunk = self.read_chunk(tables, &from)?;
            let Some(last) = chunk.last() else {
                break;
            };
            from = [last.row.as_slice(), &[0]].concat();
            for state in chunk.iter().filter(|state| state.ended <= self.through) {
                // The states of a key are adjacent, newest first.
                let key = &state.row[..state.row.len() - size_of::<Position>()];
                if state.is_spared(&*tables, self.exempt, &mut retained)? {
                    if key == discarded_key.as_slice() {
                        tables.put(TableId::Retention, &outdated_mark(state.written), &[])?;
                    }
                    continue;
                }
                remove_state(tables, &state.row)?;
                tables.remove(TableId::Superseded, &rows::superseded(state.ended_at, &state.row))?;
                end = end.max(Some((state.ended, state.ended_at)));
                if state.root.is_some() {
                    discarded_key = key.to_vec();
                }
                for root in state.root.into_iter().chain(state.stripes) {
                    largest.insert((state.size, root));
                }
            }
            // Scheduled GC frees the small objects that do not fit into the queue.
            while largest.len() > ReleasedRoots::CAPACITY {
                largest.pop_first();
            }
        }
        for (_, root) in largest {
            released.push(root);
        }
        match end {
            Some((position, time)) => self.extend_gap(tables, position, time),
            None => Ok(()),
        }
    }

    fn read_chunk(self, tables: &Tables<'_>, from: &[u8]) -> Result<Vec<PastState>, ViewError> {
        let to = self.bucket.saturating_add(1).to_be_bytes();
        let mut chunk = Vec::new();
        for row in tables.rows(TableId::History, from, Some(&to))?.take(CHUNK) {
            let row = row?;
            chunk.push(PastState::new(row.key(), row.value()?));
        }
        Ok(chunk)
    }

    fn extend_gap(self, tables: &mut Tables<'_>, end: Position, time: Timestamp) -> Result<(), ViewError> {
        let mut row = gaps_of(self.bucket);
        row.extend(self.exempt.to_be_bytes());
        let known = tables.value::<Gap>(TableId::Retention, &row)?;
        if known.is_some_and(|known| known.end >= end) {
            return Ok(());
        }
        let gap = Gap { exempt: self.exempt, end, end_micros: time.as_micros() };
        tables.set(TableId::Retention, &row, &gap)
    }
}
