//! The event that discards the history of single deleted keys.

use super::{PastState, outdated_mark, remove_state};
use crate::error::ViewError;
use crate::names::locations::Layout;
use crate::names::snapshots::Retained;
use crate::names::{Names, OWNER, read, rows};
use crate::tables::{Read, TableId, Tables};
use serde::{Deserialize, Serialize};
use stead_event::body::Ext;
use stead_event::{Body, Position};

/// Removes deleted keys from the trash.
///
/// Unlike a [`Discard`](super::Discard), it records no gap, because one user's erasure must not close the bucket's past
/// to all others. It leaves the blocks to scheduled GC, because a running backup may need them.
#[derive(Serialize, Deserialize)]
pub struct Erase {
    /// The bucket's id.
    erase_bucket: u64,
    /// Unlike keys, these are not affected by a concurrent rename.
    locations: Vec<String>,
    /// States that ended after this position stay.
    through: Position,
}

impl Erase {
    /// Selects the past states that the keys have in `names`. Returns `None` if the bucket does not exist.
    pub fn new(names: &Names, bucket: &str, keys: &[String]) -> Result<Option<Self>, ViewError> {
        let Some(bucket) = read::bucket(&*names.snapshot, bucket)? else {
            return Ok(None);
        };
        let layout = Layout::new(&*names.snapshot, &bucket);
        let mut locations = Vec::new();
        for key in keys {
            locations.extend(layout.layers(key)?);
        }
        Ok(Some(Self { erase_bucket: bucket.id, locations, through: names.position()? }))
    }

    /// The event's body.
    pub fn into_body(self) -> Result<Body, ipld_core::serde::SerdeError> {
        let ext = Ext { body: ipld_core::serde::to_ipld(self)?, owner: OWNER.to_owned(), version: 1 };
        Ok(ext.into())
    }

    pub(crate) fn is_event(ext: &Ext) -> bool {
        ext.owner == OWNER && ext.version == 1 && matches!(ext.body.get("erase_bucket"), Ok(Some(_)))
    }

    pub(crate) fn fold(tables: &mut Tables<'_>, ext: &Ext) -> Result<(), ViewError> {
        let event = ipld_core::serde::from_ipld::<Self>(ext.body.clone());
        let event = event.map_err(|error| ViewError::Damaged(format!("invalid erase event: {error}")))?;
        let mut retained = Retained::default();
        for location in &event.locations {
            for state in event.states(tables, location)? {
                // Another file of a folder needs the folder's last permissions when it is restored.
                let is_folder = state.size == 0 && location.ends_with('/');
                if is_folder || retained.contains(&*tables, &state.row)? {
                    tables.put(TableId::Retention, &outdated_mark(state.written), &[])?;
                    continue;
                }
                remove_state(tables, &state.row)?;
                tables.remove(TableId::Superseded, &rows::superseded(state.ended_at, &state.row))?;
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
            if state.root.is_some() && state.ended <= self.through {
                states.push(state);
            }
        }
        Ok(states)
    }
}
