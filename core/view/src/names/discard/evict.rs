//! The history that budgets measure, and the event that discards single states of it.

use super::gaps::Gap;
use super::{PastState, outdated_mark, remove_state};
use crate::error::ViewError;
use crate::modules::ReleasedRoots;
use crate::names::snapshots::Retained;
use crate::names::stored::StoredObject;
use crate::names::{Names, OWNER, rows};
use crate::tables::{Read, TableId, Tables, successor};
use serde::{Deserialize, Serialize};
use stead_event::body::Ext;
use stead_event::{Body, Cid, Position, Principal};

/// A past state that has content, and the change that ended it.
pub struct PastFile {
    /// The state.
    pub state: PastState,
    /// The root of its content.
    pub root: Cid,
    /// The [location](crate::names::Locations) of its key.
    pub location: String,
    /// The position at which it was written.
    pub written: Position,
    /// The actor who wrote it.
    pub writer: Principal,
    /// The actor of the key's next state that is still known.
    pub ended_by: Principal,
    /// Whether it was deleted or renamed, rather than overwritten.
    pub is_deleted: bool,
}

/// The state that follows the one being read, in time.
struct Next {
    location: String,
    actor: Principal,
    /// Its position, if it is a tombstone.
    deletion: Option<Position>,
}

fn is_tombstone(state: &StoredObject) -> bool {
    state.marker && state.superseded.is_none()
}

/// Like [`past_states`](super::past_states), without markers and empty files. The states of a key are adjacent, newest
/// first.
pub fn past_files(
    names: &Names,
    bucket: u64,
    exempt: Position,
) -> Result<impl Iterator<Item = Result<PastFile, ViewError>>, ViewError> {
    let read = &*names.snapshot;
    let mut retained = Retained::default();
    let mut last: Option<Next> = None;
    let history = read.prefixed(TableId::History, &bucket.to_be_bytes())?;

    let files = history.map(move |row| -> Result<Option<PastFile>, ViewError> {
        let row = row?;
        let stored = row.value::<StoredObject>()?;
        let location = rows::key_of_escaped(row.key(), 8)?;
        let writer = stored.actor.clone();
        let deletion = is_tombstone(&stored).then_some(stored.seq);
        let next = last.replace(Next { location: location.clone(), actor: writer.clone(), deletion });

        let state = PastState::new(row.key(), stored);
        let Some(root) = state.root.filter(|_| state.size > 0) else {
            return Ok(None);
        };
        if state.is_spared(read, exempt, &mut retained)? {
            return Ok(None);
        }

        let (ended_by, is_deleted) = match next.filter(|next| next.location == location) {
            Some(next) => (next.actor, next.deletion == Some(state.ended)),
            None => {
                let current =
                    read.value::<StoredObject>(TableId::Current, &rows::current(bucket, &location))?;
                (current.map_or_else(|| writer.clone(), |current| current.actor), false)
            }
        };
        Ok(Some(PastFile { written: state.written, state, root, location, writer, ended_by, is_deleted }))
    });
    Ok(files.filter_map(Result::transpose))
}

/// Discards the states that exceed a budget. It names each one, so the rules of the selection are not part of the log.
#[derive(Serialize, Deserialize)]
pub struct Evict {
    /// The bucket's id.
    evict_bucket: u64,
    /// The location of each state, and the position at which it was written.
    states: Vec<(String, Position)>,
}

impl Evict {
    /// Each state is a location, and the position at which it was written.
    pub fn new(bucket: u64, states: Vec<(String, Position)>) -> Self {
        Self { evict_bucket: bucket, states }
    }

    /// The event's body.
    pub fn into_body(self) -> Result<Body, ipld_core::serde::SerdeError> {
        let ext = Ext { body: ipld_core::serde::to_ipld(self)?, owner: OWNER.to_owned(), version: 1 };
        Ok(ext.into())
    }

    pub(crate) fn is_event(ext: &Ext) -> bool {
        ext.owner == OWNER && ext.version == 1 && matches!(ext.body.get("evict_bucket"), Ok(Some(_)))
    }

    pub(crate) fn fold(
        tables: &mut Tables<'_>,
        ext: &Ext,
        released: &ReleasedRoots,
    ) -> Result<(), ViewError> {
        let event = ipld_core::serde::from_ipld::<Self>(ext.body.clone());
        let event = event.map_err(|error| ViewError::Damaged(format!("invalid evict event: {error}")))?;

        let mut retained = Retained::default();
        for (location, written) in &event.states {
            let mut file =
                File { tables: &mut *tables, retained: &mut retained, bucket: event.evict_bucket, location };
            if let Some(state) = file.evict(*written)? {
                for root in state.root.into_iter().chain(state.stripes) {
                    released.push(root);
                }
            }
        }
        Ok(())
    }
}

/// The history of one location during a fold.
struct File<'a, 't> {
    tables: &'a mut Tables<'t>,
    retained: &'a mut Retained,
    bucket: u64,
    location: &'a str,
}

impl File<'_, '_> {
    /// Removes a state with the rows that only serve it. Returns `None` if it is gone, or a new snapshot keeps it.
    fn evict(&mut self, written: Position) -> Result<Option<PastState>, ViewError> {
        let row = rows::state(self.bucket, self.location, written);
        let Some(stored) = self.tables.value::<StoredObject>(TableId::History, &row)? else {
            return Ok(None);
        };
        let state = PastState::new(&row, stored);
        let was_outdated =
            self.tables.get(TableId::Retention, &outdated_mark(written), |_| Ok(()))?.is_some();
        if !self.remove(&state)? {
            return Ok(None);
        }

        let tombstone = self.tombstone_of(&state)?;
        if let Some(tombstone) = &tombstone {
            self.remove(tombstone)?;
        }

        // File protocols create or empty a file before they write to it.
        let mut first = written;
        if let Some(empty) = self.previous(&row)?
            && empty.size == 0
            && empty.ended == written
            && !self.location.ends_with('/')
            && self.remove(&empty)?
        {
            first = empty.written;
        }

        // An undelete must not return an earlier version in place of a deleted file's last one.
        if (tombstone.is_some() || was_outdated)
            && let Some(previous) = self.previous(&row)?.filter(|previous| previous.root.is_some())
        {
            self.tables.put(TableId::Retention, &outdated_mark(previous.written), &[])?;
        }

        let gap =
            Gap { exempt: first.saturating_sub(1), end: state.ended, end_micros: state.ended_at.as_micros() };
        gap.add_to_directory(self.tables, self.bucket, self.location)?;
        Ok(Some(state))
    }

    /// Returns false if a snapshot keeps the state.
    fn remove(&mut self, state: &PastState) -> Result<bool, ViewError> {
        if self.retained.contains(&*self.tables, &state.row)? {
            return Ok(false);
        }
        remove_state(self.tables, &state.row)?;
        self.tables.remove(TableId::Superseded, &rows::superseded(state.ended_at, &state.row))?;
        Ok(true)
    }

    fn tombstone_of(&self, state: &PastState) -> Result<Option<PastState>, ViewError> {
        let row = rows::state(self.bucket, self.location, state.ended);
        let stored = self.tables.value::<StoredObject>(TableId::History, &row)?;
        Ok(stored.filter(is_tombstone).map(|stored| PastState::new(&row, stored)))
    }

    /// The newest state that is older than a removed row.
    fn previous(&self, removed: &[u8]) -> Result<Option<PastState>, ViewError> {
        let end = successor(&rows::of_key(self.bucket, self.location));
        let Some(row) = self.tables.rows(TableId::History, removed, end.as_deref())?.next() else {
            return Ok(None);
        };
        let row = row?;
        let stored = row.value()?;
        Ok(Some(PastState::new(row.key(), stored)))
    }
}
