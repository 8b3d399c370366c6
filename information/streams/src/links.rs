//! Queries typed links in both directions, across objects and events.

use crate::Streams;
use crate::model::event_id;
use crate::state::{EVENTS, LINKING};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use stead_module::api::ApiError;
use stead_module::auth::{Caller, ObjectError};
use stead_types::Edge;

const MAX_INCOMING: usize = 1000;

/// The other end of a link.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Related {
    /// The field that holds the link.
    pub field: String,
    /// The link's target.
    pub cid: String,
    /// `BUCKET/KEY`, or an event's stream. Null if the caller can read no object with that content.
    pub path: Option<String>,
    /// The id, if it is an event.
    pub event: Option<String>,
    /// Whether the target object has changed since.
    pub superseded: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Links {
    pub path: String,
    pub outgoing: Vec<Related>,
    /// Current objects, and events, that link to any version of the object.
    pub incoming: Vec<Related>,
    /// Whether there are more than 1,000 incoming links.
    pub truncated: bool,
}

impl Streams {
    /// An object's current CID, if it exists and the caller may read it.
    fn visible(&self, caller: &Caller, path: &str) -> Result<Option<String>, ApiError> {
        match self.head(caller, path) {
            Ok((_, cid)) => Ok(Some(cid)),
            Err(
                ObjectError::Denied { .. }
                | ObjectError::NoSuchKey { .. }
                | ObjectError::NoSuchBucket(_)
                | ObjectError::Marker { .. },
            ) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    fn target(&self, caller: &Caller, Edge { field, cid }: Edge) -> Result<Related, ApiError> {
        let mut related = Related {
            field,
            cid,
            path: None,
            event: None,
            superseded: false,
        };
        for path in self.types.paths(&related.cid)? {
            let Some(current) = self.visible(caller, &path)? else {
                continue;
            };
            (related.path, related.superseded) = (Some(path), current != related.cid);
            if !related.superseded {
                break;
            }
        }
        Ok(related)
    }

    /// The links of `BUCKET/KEY`, or of an event.
    pub fn links(&self, caller: &Caller, name: &str) -> Result<Links, ApiError> {
        let mut incoming = Vec::new();
        let edges = if name.contains('/') {
            let (_, current) = self.head(caller, name)?;
            for cid in self.types.contents(name)? {
                self.sources(caller, (&cid, cid != current), &mut incoming)?;
            }
            self.types.node(name, &current)?.map(|node| node.links)
        } else {
            let position = self.find(caller, name)?.position;
            self.tables()?
                .get(&EVENTS, position.to_be_bytes())?
                .map(|stored| stored.event.links)
        };
        let outgoing = edges
            .into_iter()
            .flatten()
            .map(|edge| self.target(caller, edge))
            .collect::<Result<_, _>>()?;
        let truncated = incoming.len() > MAX_INCOMING;
        incoming.truncate(MAX_INCOMING);
        Ok(Links {
            path: name.to_owned(),
            outgoing,
            incoming,
            truncated,
        })
    }

    fn sources(
        &self,
        caller: &Caller,
        (cid, superseded): (&str, bool),
        found: &mut Vec<Related>,
    ) -> Result<(), ApiError> {
        let related = |field: &str, path: &str, event| Related {
            field: field.into(),
            cid: cid.into(),
            path: Some(path.into()),
            event,
            superseded,
        };
        self.types.incoming(cid, |path, content, field| {
            if self.visible(caller, path)?.as_deref() == Some(content) {
                found.push(related(field, path, None));
            }
            Ok(found.len() <= MAX_INCOMING)
        })?;
        let mut after = 0;
        while found.len() <= MAX_INCOMING {
            let events = self.indexed(&LINKING, cid, after, usize::MAX)?;
            let Some(last) = events.last() else { break };
            after = last.position;
            for stored in events
                .iter()
                .filter(|stored| self.may_read(caller, &stored.stream))
            {
                let links = stored.event.links.iter().filter(|link| link.cid == cid);
                found.extend(links.map(|link| {
                    related(
                        &link.field,
                        &stored.stream,
                        Some(event_id(stored.position, stored.at)),
                    )
                }));
            }
        }
        Ok(())
    }
}
