//! Events and tables.

use crate::{Node, Tag};
use serde::{Deserialize, Serialize};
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
/// Objects by path and CID. Rows remain when an object is replaced, because links to its old content remain.
pub const NODES: Table<Node> = Table::new("nodes");
/// The type of each object, by CID and path.
pub const TARGETS: Table<Target> = Table::new("targets");
/// The path, CID and field of each link's source, by its target.
pub const INCOMING: Table<(String, String, String)> = Table::new("incoming");

#[derive(Serialize, Deserialize)]
pub struct Target {
    pub path: String,
    pub r#type: String,
}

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
    "indexed" Indexed { node: Node }
}

pub fn schema() -> Schema {
    Schema::new(1)
        .on::<Added>(|tables, event| {
            let version = event.data.version;
            tables.put(&HEADS, &event.subject, &(version, event.position))?;
            tables.put(
                &VERSIONS,
                key(&[&event.subject, &format!("{version:010}")]),
                &(event.data, event.at),
            )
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
        .on::<Indexed>(|tables, event| {
            let node = event.data.node;
            let (path, cid) = (&node.path, &node.cid);
            for link in &node.links {
                tables.put(
                    &INCOMING,
                    key(&[&link.cid, path, cid, &link.field]),
                    &(path.clone(), cid.clone(), link.field.clone()),
                )?;
            }
            tables.put(
                &TARGETS,
                key(&[cid, path, &node.r#type]),
                &Target {
                    path: path.clone(),
                    r#type: node.r#type.clone(),
                },
            )?;
            tables.put(&NODES, key(&[path, cid]), &node)
        })
}
