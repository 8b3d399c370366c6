//! Links between typed values: their types, and the check of their targets.

use crate::history::History;
use crate::index::{INCOMING, Incoming, NODES, TARGETS};
use crate::service::invalid;
use crate::state::{Indexed, key};
use crate::{Tag, Types};
use serde::{Deserialize, Serialize};
use stead_event::{Cid, Position, Timestamp};
use stead_module::api::ApiError;
use stead_module::state::{Reader, Transaction};
use stead_schema::Link;

/// Limit on the paths of one content, and on the contents of one path, that a query considers.
pub const MAX_ALIASES: usize = 1000;

/// A link. CIDs are text here, so that the index keeps no blocks from GC.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Edge {
    /// The path of the field that holds it.
    pub field: String,
    /// The target.
    pub cid: String,
}

impl From<Link> for Edge {
    fn from(link: Link) -> Self {
        Self { field: link.field, cid: link.cid.to_string() }
    }
}

/// The moment at which a value got a link.
#[derive(Clone, Copy, Debug)]
pub enum Written {
    Position(Position),
    Time(Timestamp),
    Unknown,
}

/// A stored link, whose targets [`LinkIndex::targets`](crate::LinkIndex::targets) finds.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Reference {
    /// The path of the field that holds it.
    pub field: String,
    /// The target's content.
    pub cid: String,
    pub(crate) expected: Option<String>,
    pub(crate) written: Written,
}

impl Reference {
    pub(crate) fn new(tag: &Tag, link: Link, written: Written) -> Self {
        Self { expected: expected_type(tag, &link), cid: link.cid.to_string(), field: link.field, written }
    }
}

/// The `SCHEMA:Type` of the target of a link in a value of the type `tag`.
fn expected_type(tag: &Tag, link: &Link) -> Option<String> {
    link.expected.as_ref().map(|name| format!("{}:{name}", tag.schema))
}

/// One content of a typed object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Node {
    /// `BUCKET/KEY`.
    pub path: String,
    /// The content.
    pub cid: String,
    /// `SCHEMA:Type`.
    pub r#type: String,
    /// Its links.
    pub links: Vec<Edge>,
}

impl Node {
    /// The node and the expected type of each link. `None` for an object that takes no part in relationships, whose
    /// writes then need no index event.
    pub(crate) fn new(
        history: &History,
        tag: &Tag,
        (bucket, key): (&str, &str),
        cid: Cid,
        links: Vec<Link>,
    ) -> Option<(Self, Vec<Option<String>>)> {
        (!links.is_empty() || history.latest().schema.is_link_target(&tag.name)).then(|| {
            let expected = links.iter().map(|link| expected_type(tag, link)).collect();
            let node = Self {
                path: format!("{bucket}/{key}"),
                cid: cid.to_string(),
                r#type: tag.at(None).to_string(),
                links: links.into_iter().map(Edge::from).collect(),
            };
            (node, expected)
        })
    }
}

impl Types {
    /// Fails unless the target of each typed link was stored with the expected type.
    pub(crate) fn check_targets(&self, tables: &Reader, tag: &Tag, links: &[Link]) -> Result<(), ApiError> {
        for link @ Link { field, cid, .. } in links {
            let Some(expected) = expected_type(tag, link) else {
                continue;
            };
            let targets = tables.scan(&TARGETS, key(&[&cid.to_string()]).as_bytes(), None, MAX_ALIASES)?;
            if targets.iter().all(|(_, target)| target.r#type != expected) {
                return Err(invalid(format!(
                    "not a valid {tag}: field {field}: expected a link to a {expected}, but no object of that type has the CID {cid}"
                )));
            }
        }
        Ok(())
    }

    /// The transaction that appends an index event.
    pub(crate) fn index(&self, event: &Indexed) -> Result<Transaction, ApiError> {
        let mut transaction = self.host.state().transaction(&self.system);
        transaction.append("/index", event)?;
        Ok(transaction)
    }

    /// The CIDs that an object has had.
    pub fn contents(&self, path: &str) -> Result<Vec<String>, ApiError> {
        let rows = self.tables()?.scan(&NODES, key(&[path]).as_bytes(), None, MAX_ALIASES)?.into_iter();
        Ok(rows.filter(|(_, node)| node.path == path).map(|(_, node)| node.cid).collect())
    }

    /// Calls `visit` with the path, CID and field of each object that links or linked to `cid`, until it returns false.
    pub fn incoming(
        &self,
        cid: &str,
        mut visit: impl FnMut(&str, &str, &str) -> Result<bool, ApiError>,
    ) -> Result<(), ApiError> {
        each_incoming(&self.tables()?, cid, |row| visit(&row.path, &row.cid, &row.field))
    }
}

/// Calls `visit` with each link of an object to `cid`, until it returns false.
pub fn each_incoming(
    tables: &Reader,
    cid: &str,
    mut visit: impl FnMut(Incoming) -> Result<bool, ApiError>,
) -> Result<(), ApiError> {
    let mut after = None::<Vec<u8>>;
    loop {
        for (key, row) in tables.scan(&INCOMING, key(&[cid]).as_bytes(), after.take().as_deref(), 256)? {
            if !visit(row)? {
                return Ok(());
            }
            after = Some(key);
        }
        if after.is_none() {
            return Ok(());
        }
    }
}
