//! Folder pins. A pin is a snapshot of one folder at a position that had already passed when the pin was created.
//!
//! It is stored among its bucket's snapshots, under a name that no snapshot can have.

use super::locations::{Layout, Locations};
use super::stored::StoredObject;
use super::{Names, ObjectRecord, SNAPSHOT_DOCUMENT, read, rows};
use crate::error::ViewError;
use crate::tables::{Read, TableId};
use stead_event::Position;

/// The prefix of a pin's name.
pub const PIN_PREFIX: &str = "pin:";

/// A retained state of one folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FolderPin {
    /// Unique within the bucket. It starts with [`PIN_PREFIX`].
    pub id: String,
    /// The folder as it was named at `position`. It is empty, or ends with a slash.
    pub folder: String,
    /// The log position of the state.
    pub position: Position,
}

impl FolderPin {
    /// The content of its bucket document.
    pub fn document(&self) -> String {
        format!("{} {}", self.position, self.folder)
    }

    /// Whether it keeps a state at a location, even if the folder has been renamed since.
    pub fn keeps(
        &self,
        locations: &Locations,
        location: &str,
        state: &ObjectRecord,
    ) -> Result<bool, ViewError> {
        Ok(state.existed_at(self.position) && self.needs(&locations.at(self.position).key(location)?))
    }

    /// A restore also needs the permissions of the folders above.
    fn needs(&self, key: &str) -> bool {
        key.starts_with(&self.folder) || (key.ends_with('/') && self.folder.starts_with(key))
    }

    /// Whether it keeps this row of `names.history`.
    pub(super) fn keeps_row(
        &self,
        read: &impl Read,
        row: &[u8],
        state: &StoredObject,
    ) -> Result<bool, ViewError> {
        let is_wanted = match state.superseded {
            Some(_) => state.stood_at(self.position),
            // A later tombstone tells who deleted the file.
            None => state.seq > self.position,
        };
        if !is_wanted {
            return Ok(false);
        }

        let bucket = rows::bucket_of(row).unwrap_or_default();
        let layout = Layout { read, bucket, at: self.position, is_redirected: true };
        let location = rows::key_of_escaped(row, 8)?;
        Ok(self.needs(&layout.key(&location)?))
    }
}

pub(super) fn list(read: &impl Read, bucket: u64) -> Result<Vec<FolderPin>, ViewError> {
    let prefix = rows::config(bucket, SNAPSHOT_DOCUMENT);
    let mut pins = Vec::new();
    for row in read.prefixed(TableId::Configs, &[&prefix[..], PIN_PREFIX.as_bytes()].concat())? {
        let row = row?;
        let document = String::from_utf8_lossy(row.bytes());
        let parsed = document.split_once(' ').and_then(|(position, folder)| {
            Some(FolderPin {
                id: String::from_utf8_lossy(&row.key()[prefix.len()..]).into_owned(),
                folder: folder.to_owned(),
                position: position.parse().ok()?,
            })
        });
        pins.push(parsed.ok_or_else(|| ViewError::Damaged("a pin's row".into()))?);
    }

    pins.sort_by_key(|pin| pin.position);
    Ok(pins)
}

impl Names {
    /// A bucket's pins, oldest first.
    pub fn folder_pins(&self, bucket: &str) -> Result<Vec<FolderPin>, ViewError> {
        self.id(bucket)?.map_or(Ok(Vec::new()), |id| list(&*self.snapshot, id))
    }

    /// The size of the deleted and overwritten files that a pin keeps, before deduplication. Scans the bucket's history.
    pub fn pinned_bytes(&self, bucket: u64, pin: &FolderPin) -> Result<u64, ViewError> {
        let mut bytes = 0_u64;
        for row in self.snapshot.prefixed(TableId::History, &bucket.to_be_bytes())? {
            let row = row?;
            let state = row.value::<StoredObject>()?;
            if pin.keeps_row(&*self.snapshot, row.key(), &state)? {
                bytes = bytes.saturating_add(state.size);
            }
        }
        Ok(bytes)
    }

    /// Up to `max` retained states that a key had before the event at `position`, newest first. Unlike with
    /// [`Self::versions`], the cost does not depend on the length of the key's history.
    pub fn states_before(
        &self,
        bucket: &str,
        key: &str,
        position: Position,
        max: usize,
    ) -> Result<Vec<ObjectRecord>, ViewError> {
        let read = &*self.snapshot;
        let Some(bucket) = read::bucket(read, bucket)? else {
            return Ok(Vec::new());
        };
        let location = Layout::new(read, &bucket).at(position).locate(key)?;

        let current = read.value::<StoredObject>(TableId::Current, &rows::current(bucket.id, &location))?;
        let current = current.filter(|state| state.seq < position);
        let mut states = Vec::from_iter(current.map(|state| state.record(true)));

        let from = rows::state(bucket.id, &location, position.saturating_sub(1).max(1));
        let to = rows::state(bucket.id, &location, 0);
        for table in [TableId::Versions, TableId::History] {
            for row in read.rows(table, &from, Some(&to))?.take(max) {
                states.push(row?.value::<StoredObject>()?.record(table == TableId::Versions));
            }
        }

        states.sort_by_key(|state| std::cmp::Reverse(state.seq));
        states.truncate(max);
        Ok(states)
    }
}
