//! Decides whether a write needs an index event, and describes its origin.

use crate::index::{NODES, Origin, Write};
use crate::state::{Indexed, key};
use crate::targets::has_cid;
use crate::{LinkIndex, Node};
use stead_event::Position;
use stead_event::body::ObjectPut;
use stead_module::api::ApiError;
use stead_view::ObjectRecord;

impl LinkIndex {
    /// The event for a put that is about to commit. `None` if the put changes nothing in the index.
    pub(crate) fn event_for_put(
        &self,
        node: Node,
        expected: Vec<Option<String>>,
        put: &ObjectPut,
    ) -> Result<Option<Indexed>, ApiError> {
        let last = self.last_write(&node.path, Position::MAX)?;
        let previous = self.object(&node.path)?.and_then(|record| record.cid);
        let source = self.source_of(&node, put)?;
        if previous == Some(put.cid)
            && source.as_ref().is_none_or(|source| *source == node.path)
            && self.is_indexed(&node, last.as_ref())?
        {
            return Ok(None);
        }
        let mut origin =
            Origin { previous: previous.map(|cid| cid.to_string()), source, expected, ..Origin::default() };
        if let Some(last) = last {
            if previous.is_none() {
                let history = self.names.versions(&put.bucket, &put.key)?;
                origin.deleted = history.iter().find(|state| state.marker).map(|state| state.seq);
            }
            if let Some(source) = last.source.filter(|_| last.cid != node.cid) {
                origin.diverges = self.object(&source)?.is_some()
                    && self.recreated_after(&source, last.position)?.is_none();
            }
        }
        let origin = Some(origin);
        Ok(Some(Indexed { node, origin }))
    }

    /// The event for an object that is already stored. `None` if the index has it.
    pub(crate) fn event_for_record(
        &self,
        node: Node,
        expected: Vec<Option<String>>,
        record: &ObjectRecord,
    ) -> Result<Option<Indexed>, ApiError> {
        let last = self.last_write(&node.path, Position::MAX)?;
        if self.is_indexed(&node, last.as_ref())? {
            return Ok(None);
        }
        let origin = Some(Origin {
            previous: last.map(|write| write.cid),
            written: Some((record.seq, record.at)),
            expected,
            ..Origin::default()
        });
        Ok(Some(Indexed { node, origin }))
    }

    fn is_indexed(&self, node: &Node, last: Option<&Write>) -> Result<bool, ApiError> {
        Ok(last.is_some_and(|write| write.cid == node.cid)
            && self.tables.get(&NODES, key(&[&node.path, &node.cid]))?.as_ref() == Some(node))
    }

    /// See [`Origin::source`].
    fn source_of(&self, node: &Node, put: &ObjectPut) -> Result<Option<String>, ApiError> {
        let Some(name) = put.source.as_deref() else {
            return Ok(None);
        };
        // A key can itself contain the separator.
        let without_version = name.rsplit_once("?versionId=").map(|(path, _)| path);
        for path in [name].into_iter().chain(without_version) {
            if path == node.path || self.object(path)?.is_some_and(|own| has_cid(&own, &node.cid)) {
                return Ok(Some(path.to_owned()));
            }
        }
        Ok(None)
    }
}
