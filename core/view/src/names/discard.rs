//! The history of a single bucket, and the event that discards it.

mod erase;
mod evict;
mod gaps;
pub(super) mod restored;

pub use erase::Erase;
pub use evict::{Evict, PastFile, past_files};
pub(super) use gaps::prune_gaps;
pub use gaps::{discarded_until, has_gaps};

use super::fold::CHUNK;
use super::snapshots::Retained;
use super::stored::StoredObject;
use super::{Names, OWNER, rows};
use crate::error::ViewError;
use crate::modules::ReleasedRoots;
use crate::tables::{Read, TableId, Tables};
use gaps::Gap;
use ipld_core::ipld::Ipld;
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

/// The row in `names.retention` that marks a state as outdated or, if it has a value, as [`restored`].
fn outdated_mark(written: Position) -> Vec<u8> {
    [&b"outdated/"[..], &written.to_be_bytes()].concat()
}

/// Whether a state was erased, or a later state of the same key was discarded. An undelete must not return it.
pub fn is_outdated(names: &Names, written: Position) -> Result<bool, ViewError> {
    let mark =
        names.snapshot.get(TableId::Retention, &outdated_mark(written), |value| Ok(value.is_empty()))?;
    Ok(mark == Some(true))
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
            Some((end, time)) => Gap { exempt: self.exempt, end, end_micros: time.as_micros() }
                .add_to_bucket(tables, self.bucket),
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
}
