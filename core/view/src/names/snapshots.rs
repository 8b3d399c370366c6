//! Bucket snapshots. A snapshot is a log position whose history is exempt from pruning and GC.
//!
//! It is a configuration document of its bucket, in which the fold records the position and time of the event.

use super::pins::{self, FolderPin, PIN_PREFIX};
use super::stored::StoredObject;
use super::{Names, rows};
use crate::error::ViewError;
use crate::tables::{Read, TableId, Tables};
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use stead_event::{Event, Position, Timestamp};

/// The prefix of a snapshot's document name.
pub const SNAPSHOT_DOCUMENT: &str = "stead-snapshot/";

/// A named, retained state of a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotRecord {
    /// Unique within the bucket.
    pub name: String,
    /// The log position of the state.
    pub position: Position,
    /// When it was created.
    pub created: Timestamp,
}

impl Names {
    /// A bucket's snapshots, oldest first.
    pub fn snapshots(&self, bucket: &str) -> Result<Vec<SnapshotRecord>, ViewError> {
        self.id(bucket)?.map_or(Ok(Vec::new()), |id| list(&*self.snapshot, id))
    }
}

fn list(read: &impl Read, bucket: u64) -> Result<Vec<SnapshotRecord>, ViewError> {
    let prefix = rows::config(bucket, SNAPSHOT_DOCUMENT);
    let mut snapshots = Vec::new();
    for row in read.prefixed(TableId::Configs, &prefix)? {
        let row = row?;
        if row.key()[prefix.len()..].starts_with(PIN_PREFIX.as_bytes()) {
            continue;
        }
        let document = String::from_utf8_lossy(row.bytes());
        let parsed = document.split_once(' ').and_then(|(position, created)| {
            Some(SnapshotRecord {
                name: String::from_utf8_lossy(&row.key()[prefix.len()..]).into_owned(),
                position: position.parse().ok()?,
                created: created.parse().ok()?,
            })
        });
        snapshots.push(parsed.ok_or_else(|| ViewError::Damaged("a snapshot's row".into()))?);
    }
    snapshots.sort_by_key(|snapshot| snapshot.position);
    Ok(snapshots)
}

/// The stored document of the snapshot that `event` creates. A pin names its own position.
pub(super) fn document(event: &Event, name: &str, submitted: String) -> String {
    if name.starts_with(PIN_PREFIX) {
        return submitted;
    }
    format!("{} {}", event.seq, event.at)
}

/// The snapshots and pins of one bucket.
struct Keepers {
    snapshots: Vec<SnapshotRecord>,
    pins: Vec<FolderPin>,
}

impl Keepers {
    fn read(read: &impl Read, bucket: u64) -> Result<Self, ViewError> {
        Ok(Self { snapshots: list(read, bucket)?, pins: pins::list(read, bucket)? })
    }

    fn is_empty(&self) -> bool {
        self.snapshots.is_empty() && self.pins.is_empty()
    }

    fn keep(&self, read: &impl Read, row: &[u8], state: &StoredObject) -> Result<bool, ViewError> {
        if state.superseded.is_some()
            && self.snapshots.iter().any(|snapshot| state.stood_at(snapshot.position))
        {
            return Ok(true);
        }

        for pin in &self.pins {
            if pin.keeps_row(read, row, state)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Caches the snapshots of each bucket during one pass over the history.
#[derive(Default)]
pub(super) struct Retained(HashMap<u64, Keepers>);

impl Retained {
    /// Whether a snapshot or pin contains the state in this row of `names.history`.
    pub(super) fn contains(&mut self, read: &impl Read, row: &[u8]) -> Result<bool, ViewError> {
        let bucket = rows::bucket_of(row).unwrap_or_default();
        let keepers = match self.0.entry(bucket) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(Keepers::read(read, bucket)?),
        };
        if keepers.is_empty() {
            return Ok(false);
        }
        let state = read.value::<StoredObject>(TableId::History, row)?;
        state.map_or(Ok(false), |state| keepers.keep(read, row, &state))
    }
}

/// Prepares the deletion of snapshots: queues the history that pruning skipped for their sake.
pub(super) fn release(tables: &mut Tables<'_>, bucket: u64, name: Option<&str>) -> Result<(), ViewError> {
    let mut deleted = Keepers::read(&*tables, bucket)?;
    deleted.snapshots.retain(|snapshot| name.is_none_or(|name| name == snapshot.name));
    deleted.pins.retain(|pin| name.is_none_or(|name| name == pin.id));
    if deleted.is_empty() {
        return Ok(());
    }
    let (mut from, end) = (bucket.to_be_bytes().to_vec(), (bucket + 1).to_be_bytes());
    loop {
        let (mut queue, mut last) = (Vec::new(), None);
        for row in tables.rows(TableId::History, &from, Some(&end))?.take(4096) {
            let row = row?;
            let state = row.value::<StoredObject>()?;
            if deleted.keep(&*tables, row.key(), &state)? {
                let state = state.record(false);
                let ended = state.superseded.map_or(state.at, |(_, time)| time);
                queue.push(rows::superseded(ended, row.key()));
            }
            last = Some([row.key(), &[0]].concat());
        }
        for row in queue {
            tables.put(TableId::Superseded, &row, &[])?;
        }
        let Some(next) = last else { return Ok(()) };
        from = next;
    }
}
