//! The state that has no object to live in. Buckets are named by their ids.

use serde::{Deserialize, Serialize};
use stead_event::{Position, TextMap, Timestamp};
use stead_module::auth::access::files::ROOTS;
use stead_module::state::{EventKind, Schema, Table};

/// The [locations](stead_view::Locations) of each inode that was renamed or linked. S3 may have deleted or replaced them since.
pub const MOVED: Table<Vec<String>> = Table::new("moved");
/// Every state of [`ROOTS`], by bucket and descending position.
pub const PAST_ROOTS: Table<(TextMap, Position, Timestamp)> = Table::new("past-roots");
/// Has a row with the empty key if the log has an [`ExtentsUsed`].
const EXTENTS: Table<()> = Table::new("extents");

/// The buckets that have had an exclusive byte-range lock while they were not file system buckets.
pub const RANGE_LOCKED: Table<RangeLocksUsed> = Table::new("range-locked");

pub fn row(bucket: u64, inode: u64) -> Vec<u8> {
    [bucket.to_be_bytes(), inode.to_be_bytes()].concat()
}

#[derive(Serialize, Deserialize)]
pub struct Moved {
    pub bucket: u64,
    /// An inode without locations was deleted.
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
    const KIND: &'static str = stead_view::folders::ROOT_CHANGED;
}

/// Changes the row of an inode that has many names.
#[derive(Serialize, Deserialize)]
pub struct Linked {
    pub bucket: u64,
    pub inode: u64,
    pub added: Vec<String>,
    pub removed: Vec<String>,
}

impl EventKind for Linked {
    const KIND: &'static str = "linked";
}

/// A marker that only earlier releases write. Their logs must still open.
#[derive(Serialize, Deserialize)]
struct DirectoryRenamed {}

impl EventKind for DirectoryRenamed {
    const KIND: &'static str = "directory_renamed";
}

/// A marker that only earlier releases write. Their logs must still open.
#[derive(Serialize, Deserialize)]
struct ExtentsUsed {}

impl EventKind for ExtentsUsed {
    const KIND: &'static str = "extents_used";
}

/// Precedes the first append with a `FolderAbsent` precondition, which keeps nodes that lack it out of the cluster.
#[derive(Serialize, Deserialize)]
pub struct FolderPreconditionsUsed {}

impl EventKind for FolderPreconditionsUsed {
    const KIND: &'static str = "folder_preconditions_used";
}

/// Precedes the first exclusive byte-range lock in a plain bucket.
#[derive(Serialize, Deserialize)]
pub struct RangeLocksUsed {
    pub bucket: u64,
}

impl EventKind for RangeLocksUsed {
    const KIND: &'static str = "range_locks_used";
}

pub fn schema() -> Schema {
    Schema::new(2)
        .on::<ExtentsUsed>(|tables, _| tables.put(&EXTENTS, b"", &()))
        .on::<crate::erase::Erased>(|_, _| Ok(()))
        .on::<crate::erase::KeysErased>(|_, _| Ok(()))
        .on::<DirectoryRenamed>(|_, _| Ok(()))
        .on::<FolderPreconditionsUsed>(|_, _| Ok(()))
        .on::<RangeLocksUsed>(|tables, event| {
            tables.put(&RANGE_LOCKED, event.data.bucket.to_be_bytes(), &event.data)
        })
        .on::<Linked>(|tables, event| {
            let Linked { bucket, inode, added, removed } = event.data;
            let mut locations = tables.get(&MOVED, row(bucket, inode))?.unwrap_or_default();
            locations.retain(|location| !removed.contains(location));
            locations.extend(added);
            tables.put(&MOVED, row(bucket, inode), &locations)
        })
        .on::<Moved>(|tables, event| {
            let Moved { bucket, inodes } = event.data;
            inodes.iter().try_for_each(|(inode, keys)| match keys.is_empty() {
                true => tables.remove(&MOVED, row(bucket, *inode)),
                false => tables.put(&MOVED, row(bucket, *inode), keys),
            })
        })
        .on::<RootChanged>(|tables, event| {
            let (bucket, root) = (event.data.bucket, (event.data.metadata, event.position, event.at));
            tables.put(&PAST_ROOTS, row(bucket, !event.position), &root)?;
            tables.put(&ROOTS, bucket.to_be_bytes(), &root)
        })
}
