//! The tables of the link index, and their fold.
//!
//! A module's fold sees no object events. The writer therefore records in an [`Origin`] how its write relates
//! to the objects that existed.

use crate::Node;
use crate::links::{Reference, Written};
use crate::state::{Indexed, key};
use serde::{Deserialize, Serialize};
use stead_event::{Position, Timestamp};
use stead_module::state::{Recorded, StateError, Table, Writer};

/// Objects by path and CID. Rows remain when an object is replaced, because links to its old content remain.
pub const NODES: Table<Node> = Table::new("nodes");
/// By CID, path and type.
pub const TARGETS: Table<Target> = Table::new("targets");
/// Links by their target, and by the path, CID and field of their source.
pub const INCOMING: Table<Incoming> = Table::new("incoming");
/// By path and [`descending`] position.
pub const WRITES: Table<Write> = Table::new("writes");
/// The position and destination of each server-side copy, by its source and [`descending`] position.
pub const COPIES: Table<(Position, String)> = Table::new("copies");
/// The sources of copies, by destination and source.
pub const SOURCES: Table<String> = Table::new("sources");
/// Writes to the path of a deleted object, by path and [`ascending`] position: that position and
/// [`Origin::deleted`].
pub const RECREATED: Table<(Position, Option<Position>)> = Table::new("recreated");
/// The position of each write, by [`clock_key`]. Documents record only the time of their links.
pub const CLOCK: Table<Position> = Table::new("clock");

/// Limit on the earlier links to one CID that are compared with a new link.
const MAX_INHERITED: usize = 16;

#[derive(Serialize, Deserialize)]
pub struct Target {
    pub path: String,
    pub r#type: String,
    /// The position at which the object first had this content.
    pub first: Position,
}

#[derive(Serialize, Deserialize)]
pub struct Incoming {
    pub path: String,
    pub cid: String,
    pub field: String,
    pub expected: Option<String>,
    /// The position at which the object, or the one that it copies, got the link.
    pub since: Position,
}

impl Incoming {
    pub fn reference(&self, target: &str) -> Reference {
        Reference {
            field: self.field.clone(),
            cid: target.to_owned(),
            expected: self.expected.clone(),
            written: Written::Position(self.since),
        }
    }
}

#[derive(Serialize, Deserialize)]
pub struct Write {
    pub position: Position,
    pub cid: String,
    /// The other object that it copied.
    pub source: Option<String>,
    /// False if an older release indexed it.
    pub has_origin: bool,
}

/// The circumstances of a write. Earlier releases did not record them.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Origin {
    /// The CID of the object that it replaces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous: Option<String>,
    /// Without `previous`, the position of the path's last deletion, if the bucket's history still has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<Position>,
    /// The object whose current content it copies, or its own path if it restores an earlier version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// Whether it changes a copy whose source still exists. That copy was therefore no rename.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub diverges: bool,
    /// The position and time of an object that is indexed after it was written.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub written: Option<(Position, Timestamp)>,
    /// For each link, the `SCHEMA:Type` of its target.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub expected: Vec<Option<String>>,
}

pub fn ascending(path: &str, position: Position) -> Vec<u8> {
    [key(&[path]).as_bytes(), &position.to_be_bytes()].concat()
}

pub fn descending(path: &str, position: Position) -> Vec<u8> {
    ascending(path, !position)
}

/// Sorts the latest time first.
pub fn clock_key(time: Timestamp, position: Position) -> Vec<u8> {
    let micros = time.as_micros().max(0);
    [(!micros).to_be_bytes(), (!position).to_be_bytes()].concat()
}

pub fn fold(tables: &mut Writer<'_, '_>, event: Recorded<Indexed>) -> Result<(), StateError> {
    let Indexed { node, origin } = event.data;
    let (path, cid, has_origin) = (&node.path, &node.cid, origin.is_some());
    let last = tables.scan(&WRITES, key(&[path]).as_bytes(), None, 1)?.pop();
    let last = last.map(|(_, write)| write);
    let origin = origin.unwrap_or_else(|| Origin {
        previous: last.as_ref().map(|write| write.cid.clone()),
        ..Origin::default()
    });
    let (position, at) = origin
        .written
        .filter(|(position, _)| last.as_ref().is_none_or(|write| write.position < *position))
        .unwrap_or((event.position, event.at));
    if let Some(last) = last {
        if origin.previous.is_none() {
            tables.put(&RECREATED, ascending(path, position), &(position, origin.deleted))?;
        }
        if let Some(source) = last.source.filter(|_| origin.diverges) {
            tables.remove(&COPIES, descending(&source, last.position))?;
        }
    }
    add_links(tables, &node, &origin, position)?;
    let source = origin.source.filter(|source| source != path);
    if let Some(source) = &source {
        tables.put(&COPIES, descending(source, position), &(position, path.clone()))?;
        tables.put(&SOURCES, key(&[path, source]), source)?;
    }
    let write = Write { position, cid: cid.clone(), source, has_origin };
    tables.put(&WRITES, descending(path, position), &write)?;
    tables.put(&CLOCK, clock_key(at, position), &position)?;
    let target_key = key(&[cid, path, &node.r#type]);
    if tables.get(&TARGETS, &target_key)?.is_none() {
        let target = Target { path: path.clone(), r#type: node.r#type.clone(), first: position };
        tables.put(&TARGETS, target_key, &target)?;
    }
    tables.put(&NODES, key(&[path, cid]), &node)
}

/// A link that the replaced or the copied object also had keeps its position, and so its target.
fn add_links(
    tables: &mut Writer<'_, '_>,
    node: &Node,
    origin: &Origin,
    position: Position,
) -> Result<(), StateError> {
    let replaced = origin.previous.as_ref().map(|cid| (&node.path, cid));
    let copied = origin.source.as_ref().map(|path| (path, &node.cid));
    for (index, link) in node.links.iter().enumerate() {
        let mut row = Incoming {
            path: node.path.clone(),
            cid: node.cid.clone(),
            field: link.field.clone(),
            expected: origin.expected.get(index).cloned().flatten(),
            since: position,
        };
        for (path, cid) in replaced.into_iter().chain(copied) {
            let prefix = key(&[&link.cid, path, cid]);
            for (_, old) in tables.scan(&INCOMING, prefix.as_bytes(), None, MAX_INHERITED)? {
                if old.expected.is_none() || row.expected.is_none() || old.expected == row.expected {
                    row.since = row.since.min(old.since);
                }
            }
        }
        tables.put(&INCOMING, key(&[&link.cid, &row.path, &row.cid, &row.field]), &row)?;
    }
    Ok(())
}
