//! The event that discards the states of deleted files.

use super::{PastState, outdated_mark, remove_state};
use crate::error::ViewError;
use crate::modules::ReleasedRoots;
use crate::names::snapshots::Retained;
use crate::names::{OWNER, rows};
use crate::tables::{Read, TableId, Tables};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use stead_event::body::Ext;
use stead_event::{Body, Position};

/// Removes deleted files from the trash.
///
/// Unlike a [`Discard`](super::Discard), it records no gap, because one user's erasure must not close the bucket's past
/// to all others.
#[derive(Serialize, Deserialize)]
pub struct Erase {
    /// The bucket's id.
    erase_bucket: u64,
    /// Unlike keys, these are not affected by a concurrent rename.
    locations: Vec<String>,
    /// Selects the states that ended up to this position. Only earlier releases set it.
    through: Position,
    /// Selects the states that were written at these positions.
    #[serde(default)]
    written: BTreeSet<Position>,
    /// The positions of the states that only leave the trash, because they are also versions of another file.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    shared: BTreeSet<Position>,
}

impl Erase {
    /// Selects past states of a bucket, each by its location and the position at which it was written.
    pub fn new<'a>(bucket: u64, states: impl IntoIterator<Item = (&'a str, Position)>) -> Self {
        let (locations, written): (BTreeSet<_>, BTreeSet<_>) = states.into_iter().unzip();
        let locations = locations.into_iter().map(str::to_owned).collect();
        Self { erase_bucket: bucket, locations, through: 0, written, shared: BTreeSet::new() }
    }

    /// Keeps those of the selected states that `is_shared` accepts, and only takes them out of the trash.
    #[must_use]
    pub fn keeping(mut self, is_shared: impl Fn(&Position) -> bool) -> Self {
        self.shared = self.written.iter().copied().filter(is_shared).collect();
        self
    }

    /// The event's body.
    pub fn into_body(self) -> Result<Body, ipld_core::serde::SerdeError> {
        let ext = Ext { body: ipld_core::serde::to_ipld(self)?, owner: OWNER.to_owned(), version: 1 };
        Ok(ext.into())
    }

    pub(crate) fn is_event(ext: &Ext) -> bool {
        ext.owner == OWNER && ext.version == 1 && matches!(ext.body.get("erase_bucket"), Ok(Some(_)))
    }

    pub(crate) fn fold(
        tables: &mut Tables<'_>,
        ext: &Ext,
        released: &ReleasedRoots,
    ) -> Result<(), ViewError> {
        let event = ipld_core::serde::from_ipld::<Self>(ext.body.clone());
        let event = event.map_err(|error| ViewError::Damaged(format!("invalid erase event: {error}")))?;
        let mut retained = Retained::default();
        for location in &event.locations {
            for state in event.states(tables, location)? {
                if event.shared.contains(&state.written) {
                    // The mark of a restore also hides the state, and links it to the restored file.
                    let mark = outdated_mark(state.written);
                    if tables.get(TableId::Retention, &mark, |_| Ok(()))?.is_none() {
                        tables.put(TableId::Retention, &mark, &[])?;
                    }
                    continue;
                }

                // Another file of a folder needs the folder's last permissions when it is restored.
                let is_folder = state.size == 0 && location.ends_with('/');
                if is_folder || retained.contains(&*tables, &state.row)? {
                    tables.put(TableId::Retention, &outdated_mark(state.written), &[])?;
                    continue;
                }
                remove_state(tables, &state.row)?;
                tables.remove(TableId::Superseded, &rows::superseded(state.ended_at, &state.row))?;
                state.root.into_iter().chain(state.stripes).for_each(|root| released.push_erased(root));
            }
        }
        Ok(())
    }

    fn states(&self, tables: &Tables<'_>, location: &str) -> Result<Vec<PastState>, ViewError> {
        let mut states = Vec::new();
        for row in tables.prefixed(TableId::History, &rows::of_key(self.erase_bucket, location))? {
            let row = row?;
            let state = PastState::new(row.key(), row.value()?);
            // Markers stay, because they show where the file's earlier names lead.
            if state.root.is_some() && (state.ended <= self.through || self.written.contains(&state.written))
            {
                states.push(state);
            }
        }
        Ok(states)
    }
}
