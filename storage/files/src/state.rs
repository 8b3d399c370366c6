//! The state that has no object to live in. Buckets are named by their ids.

use serde::{Deserialize, Serialize};
use stead_event::{Position, TextMap, Timestamp};
use stead_module::state::{EventKind, Schema, Table};

/// The keys of each inode that was renamed or linked. S3 may have deleted or replaced them since.
pub const MOVED: Table<Vec<String>> = Table::new("moved");
/// The metadata of each root directory, with the position and time of its last change.
pub const ROOTS: Table<(TextMap, Position, Timestamp)> = Table::new("roots");

/// Has a row with the empty key once files may be stored as extents.
pub const EXTENTS: Table<()> = Table::new("extents");

pub fn row(bucket: u64, inode: u64) -> Vec<u8> {
    [bucket.to_be_bytes(), inode.to_be_bytes()].concat()
}

#[derive(Serialize, Deserialize)]
pub struct Moved {
    pub bucket: u64,
    /// An inode without keys was deleted.
    pub inodes: Vec<(u64, Vec<String>)>,
}

impl EventKind for Moved {
    const KIND: &'static str = "moved";
}

#[derive(Serialize, Deserialize)]
pub struct RootChanged {
    pub bucket: u64,
    pub metadata: TextMap,
}

impl EventKind for RootChanged {
    const KIND: &'static str = "root_changed";
}

/// Keeps out the releases that cannot read extents.
#[derive(Serialize, Deserialize)]
pub struct ExtentsUsed {}

impl EventKind for ExtentsUsed {
    const KIND: &'static str = "extents_used";
}

pub fn schema() -> Schema {
    Schema::new(1)
        .on::<ExtentsUsed>(|tables, _| tables.put(&EXTENTS, b"", &()))
        .on::<Moved>(|tables, event| {
            let Moved { bucket, inodes } = event.data;
            inodes.iter().try_for_each(|(inode, keys)| match keys.is_empty() {
                true => tables.remove(&MOVED, row(bucket, *inode)),
                false => tables.put(&MOVED, row(bucket, *inode), keys),
            })
        })
        .on::<RootChanged>(|tables, event| {
            tables.put(
                &ROOTS,
                event.data.bucket.to_be_bytes(),
                &(event.data.metadata, event.position, event.at),
            )
        })
}
