//! Events and tables.

use crate::index::{self, Origin};
use crate::{Node, Tag};
use stead_event::{Cid, Position, Timestamp};
use stead_module::state::{Schema, Table};

/// The newest version of each schema, and its log position.
pub const HEADS: Table<(u32, Position)> = Table::new("heads");
/// By schema and version.
pub const VERSIONS: Table<(Added, Timestamp)> = Table::new("versions");
/// `SCHEMA:Type` by stream name or pattern.
pub const STREAMS: Table<String> = Table::new("streams");
/// The schema version of each ended bucket binding, by [`binding_key`] and the position where it ended.
pub const UNBOUND: Table<Option<u32>> = Table::new("unbound");

/// Joins the parts of a key. Each ends with a NUL, so a shorter key is a prefix.
pub fn key(parts: &[&str]) -> String {
    parts.iter().flat_map(|part| [part, "\0"]).collect()
}

pub fn binding_key(bucket: &str, tag: &Tag) -> String {
    key(&[bucket, &tag.schema, &tag.name])
}

stead_module::events! {
    /// A version of the schema in the subject. `steps` is JSON.
    "added" Added { version: u32, cid: Cid, source: String, steps: String }
    "stream-bound" StreamBound { pattern: String, binding: Option<String> }
    "bucket-unbound" BucketUnbound { bucket: String, binding: Tag }
    "indexed" Indexed { node: Node, origin: Option<Origin> }
    /// A marker without effect. Only logs of earlier releases contain it.
    "uses-fill" UsesFill {}
}

pub fn schema() -> Schema {
    Schema::new(2)
        .on::<Added>(|tables, event| {
            let version = event.data.version;
            tables.put(&HEADS, &event.subject, &(version, event.position))?;
            tables.put(&VERSIONS, key(&[&event.subject, &format!("{version:010}")]), &(event.data, event.at))
        })
        .on::<StreamBound>(|tables, event| match event.data.binding {
            Some(binding) => tables.put(&STREAMS, event.data.pattern, &binding),
            None => tables.remove(&STREAMS, event.data.pattern),
        })
        .on::<BucketUnbound>(|tables, event| {
            let BucketUnbound { bucket, binding } = event.data;
            let key = format!("{}{:020}", binding_key(&bucket, &binding), event.position);
            tables.put(&UNBOUND, key, &binding.version)
        })
        .on::<Indexed>(index::fold)
        .on::<UsesFill>(|_, _| Ok(()))
}
