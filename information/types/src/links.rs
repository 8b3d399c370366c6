//! The index of links between typed objects.

use crate::history::History;
use crate::service::invalid;
use crate::state::{INCOMING, Indexed, NODES, TARGETS, key};
use crate::{Tag, Types};
use serde::{Deserialize, Serialize};
use stead_event::Cid;
use stead_module::api::ApiError;
use stead_module::state::{Reader, Transaction};
use stead_schema::Link;

/// Limit on the paths of one content, and on the contents of one path, that a query considers.
const MAX_ALIASES: usize = 1000;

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
        Self {
            field: link.field,
            cid: link.cid.to_string(),
        }
    }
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
    /// `None` for an object that takes no part in relationships, whose writes then need no index event.
    pub(crate) fn new(
        history: &History,
        tag: &Tag,
        (bucket, key): (&str, &str),
        cid: Cid,
        links: Vec<Edge>,
    ) -> Option<Self> {
        (!links.is_empty() || history.latest().schema.is_link_target(&tag.name)).then(|| Self {
            path: format!("{bucket}/{key}"),
            cid: cid.to_string(),
            r#type: tag.at(None).to_string(),
            links,
        })
    }
}

impl Types {
    /// Fails unless the target of each typed link was stored with the expected type.
    pub(crate) fn resolve(
        &self,
        tables: &Reader,
        tag: &Tag,
        links: Vec<Link>,
    ) -> Result<Vec<Edge>, ApiError> {
        for Link { field, cid, expected } in &links {
            let Some(expected) = expected.as_ref().map(|name| format!("{}:{name}", tag.schema)) else {
                continue;
            };
            let targets = tables.scan(&TARGETS, key(&[&cid.to_string()]).as_bytes(), None, MAX_ALIASES)?;
            if targets.iter().all(|(_, target)| target.r#type != expected) {
                return Err(invalid(format!(
                    "not a valid {tag}: field {field}: expected a link to a {expected}, but no object of that type has the CID {cid}"
                )));
            }
        }
        Ok(links.into_iter().map(Edge::from).collect())
    }

    /// The transaction that adds a node, unless the index has it.
    pub(crate) fn index(&self, node: Option<Node>) -> Result<Option<Transaction>, ApiError> {
        let Some(node) = node else { return Ok(None) };
        if self.node(&node.path, &node.cid)?.as_ref() == Some(&node) {
            return Ok(None);
        }
        let mut transaction = self.host.state().transaction(&self.system);
        transaction.append("/index", &Indexed { node })?;
        Ok(Some(transaction))
    }

    /// One indexed content of an object.
    pub fn node(&self, path: &str, cid: &str) -> Result<Option<Node>, ApiError> {
        Ok(self.tables()?.get(&NODES, key(&[path, cid]))?)
    }

    /// The CIDs that an object has had.
    pub fn contents(&self, path: &str) -> Result<Vec<String>, ApiError> {
        let rows = self
            .tables()?
            .scan(&NODES, key(&[path]).as_bytes(), None, MAX_ALIASES)?
            .into_iter();
        Ok(rows
            .filter(|(_, node)| node.path == path)
            .map(|(_, node)| node.cid)
            .collect())
    }

    /// The objects that have or had this content.
    pub fn paths(&self, cid: &str) -> Result<Vec<String>, ApiError> {
        let rows = self
            .tables()?
            .scan(&TARGETS, key(&[cid]).as_bytes(), None, MAX_ALIASES)?;
        Ok(rows.into_iter().map(|(_, target)| target.path).collect())
    }

    /// Calls `visit` with the path, CID and field of each object that links or linked to `cid`, until it returns false.
    pub fn incoming(
        &self,
        cid: &str,
        mut visit: impl FnMut(&str, &str, &str) -> Result<bool, ApiError>,
    ) -> Result<(), ApiError> {
        let (tables, mut after) = (self.tables()?, None::<Vec<u8>>);
        loop {
            let rows = tables.scan(&INCOMING, key(&[cid]).as_bytes(), after.take().as_deref(), 256)?;
            for (key, (path, cid, field)) in rows {
                if !visit(&path, &cid, &field)? {
                    return Ok(());
                }
                after = Some(key);
            }
            if after.is_none() {
                return Ok(());
            }
        }
    }
}
