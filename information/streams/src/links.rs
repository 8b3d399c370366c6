//! Queries typed links in both directions, across objects, events and documents.

use crate::model::event_id;
use crate::read::BATCH;
use crate::state::{EVENTS, LINKING, Stored, is_deleted};
use crate::{Streams, index};
use futures::{FutureExt, StreamExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use stead_module::api::{ApiError, StatusCode};
use stead_module::auth::{Caller, ObjectError};
use stead_runtime::blocking;
use stead_types::{DOCUMENT_PREFIX, LinkIndex, Reference};

const MAX_INCOMING: usize = 1000;
/// Limit on the objects that are listed for one ambiguous link.
const MAX_TARGETS: usize = 100;
/// The number of databases that are searched at a time.
const DATABASE_CONCURRENCY: usize = 4;

/// The other end of a link.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Related {
    /// The field that holds the link.
    pub field: String,
    /// The link's target.
    pub cid: String,
    /// `BUCKET/KEY`, `doc:DATABASE/COLLECTION/ID` or an event's stream. Null if the target is deleted or hidden.
    pub path: Option<String>,
    /// The id, if it is an event.
    pub event: Option<String>,
    /// Whether the target object has changed since.
    pub superseded: bool,
    /// Whether the link has several targets that the caller may read, which had equal content when it was written.
    #[serde(default)]
    pub ambiguous: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Links {
    pub path: String,
    pub outgoing: Vec<Related>,
    /// Current objects and documents, and events, that link to any version of the object.
    pub incoming: Vec<Related>,
    /// Whether there are more than 1,000 incoming links.
    pub truncated: bool,
    /// The databases that could not be searched for incoming links.
    #[serde(default)]
    pub unavailable: Vec<String>,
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
                | ObjectError::DeleteMarker { .. },
            ) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// The path and current CID of each of a link's targets that the caller may read.
    fn visible_targets(
        &self,
        caller: &Caller,
        index: &LinkIndex,
        link: &Reference,
    ) -> Result<Vec<(String, String)>, ApiError> {
        let mut visible = Vec::new();
        for path in index.targets(link)? {
            visible.extend(self.visible(caller, &path)?.map(|cid| (path, cid)));
        }
        Ok(visible)
    }

    /// One entry for each visible target of each link, or one without a path if the link has none.
    fn outgoing(&self, caller: &Caller, links: Vec<Reference>) -> Result<Vec<Related>, ApiError> {
        let (index, mut found) = (self.types.link_index()?, Vec::new());
        for link in links {
            let targets = self.visible_targets(caller, &index, &link)?;
            let related = |target: Option<&(String, String)>| Related {
                field: link.field.clone(),
                cid: link.cid.clone(),
                path: target.map(|(path, _)| path.clone()),
                event: None,
                superseded: target.is_some_and(|(_, current)| *current != link.cid),
                ambiguous: targets.len() > 1,
            };
            found.push(related(targets.first()));
            found.extend(targets.iter().take(MAX_TARGETS).skip(1).map(Some).map(related));
        }
        Ok(found)
    }

    /// The entry for a link in `source`, if `path` is among its targets.
    fn backlink(
        &self,
        (caller, index): (&Caller, &LinkIndex),
        path: &str,
        source: &str,
        link: Reference,
    ) -> Result<Option<Related>, ApiError> {
        let targets = self.visible_targets(caller, index, &link)?;
        let own = targets.iter().find(|(target, _)| target == path);
        Ok(own.map(|(_, current)| Related {
            superseded: *current != link.cid,
            ambiguous: targets.len() > 1,
            field: link.field,
            cid: link.cid,
            path: Some(source.to_owned()),
            event: None,
        }))
    }

    fn event_links(&self, stored: &Stored) -> Result<Vec<Reference>, ApiError> {
        let event = &stored.event;
        let Some(tag) = event.schema.as_ref().filter(|_| !event.links.is_empty()) else {
            return Ok(Vec::new());
        };
        self.types.event_links(&tag.parse()?, &event.r#type, &self.data(stored)?, stored.position)
    }

    /// The links of `BUCKET/KEY`, of a document or of an event.
    pub async fn links(self: Arc<Self>, caller: Caller, name: String) -> Result<Links, ApiError> {
        let mut links = Links {
            path: name.clone(),
            outgoing: Vec::new(),
            incoming: Vec::new(),
            truncated: false,
            unavailable: Vec::new(),
        };
        let (this, reader) = (self.clone(), caller.clone());
        if let Some(document) = name.strip_prefix(DOCUMENT_PREFIX) {
            let own = self.types.document_links(&caller, document).await?;
            links.outgoing = blocking(move || this.outgoing(&reader, own)).await?;
        } else if name.contains('/') {
            let is_indexed;
            (links.outgoing, links.incoming, is_indexed) =
                blocking(move || this.object_links(&reader, &name)).await?;
            if is_indexed && links.incoming.len() <= MAX_INCOMING {
                self.add_documents(&caller, &mut links).await?;
            }
        } else {
            links.outgoing = blocking(move || {
                let position = this.find(&reader, &name)?.position;
                let stored = this.tables()?.get(&EVENTS, position.to_be_bytes())?;
                let own = stored.map(|stored| this.event_links(&stored)).transpose()?;
                this.outgoing(&reader, own.unwrap_or_default())
            })
            .await?;
        }
        links.truncated = links.incoming.len() > MAX_INCOMING;
        links.incoming.truncate(MAX_INCOMING);
        Ok(links)
    }

    /// An object's links, the links of objects and events to it, and whether the index has it.
    fn object_links(
        &self,
        caller: &Caller,
        path: &str,
    ) -> Result<(Vec<Related>, Vec<Related>, bool), ApiError> {
        let (_, current) = self.head(caller, path)?;
        let (index, mut incoming) = (self.types.link_index()?, Vec::new());
        let contents = index.contents(path)?;
        for cid in &contents {
            self.add_sources((caller, &index), path, cid, &mut incoming)?;
        }
        let outgoing = self.outgoing(caller, index.outgoing(path, &current)?)?;
        Ok((outgoing, incoming, !contents.is_empty()))
    }

    /// Adds the objects and events that link to the object `path` by one CID.
    fn add_sources(
        &self,
        query @ (caller, index): (&Caller, &LinkIndex),
        path: &str,
        cid: &str,
        found: &mut Vec<Related>,
    ) -> Result<(), ApiError> {
        index.incoming(cid, |source, content, link| {
            if self.visible(caller, source)?.as_deref() == Some(content) {
                found.extend(self.backlink(query, path, source, link)?);
            }
            Ok(found.len() <= MAX_INCOMING)
        })?;
        let mut after = 0;
        while found.len() <= MAX_INCOMING {
            let tables = self.tables()?;
            let events = index::events(&tables, &LINKING, cid, after, BATCH)?;
            let Some(last) = events.last() else { break };
            after = last.position;
            for stored in &events {
                if !self.may_read(caller, &stored.stream) || is_deleted(&tables, stored)? {
                    continue;
                }
                for link in self.event_links(stored)?.into_iter().filter(|link| link.cid == cid) {
                    let event = Some(event_id(stored.position, stored.at));
                    let related = self.backlink(query, path, &stored.stream, link)?;
                    found.extend(related.map(|related| Related { event, ..related }));
                }
            }
        }
        Ok(())
    }

    /// Adds the incoming links from the databases that the caller may read.
    async fn add_documents(self: &Arc<Self>, caller: &Caller, links: &mut Links) -> Result<(), ApiError> {
        let mut searches = Vec::new();
        for database in self.types.readable_databases(caller).await? {
            let (types, caller, path) = (self.types.clone(), caller.clone(), links.path.clone());
            let search = types.linking_documents(caller, database.clone(), path, MAX_INCOMING + 1);
            searches.push(async move { (database, search.await) }.boxed());
        }
        let mut results = futures::stream::iter(searches).buffered(DATABASE_CONCURRENCY);
        while links.incoming.len() <= MAX_INCOMING
            && let Some((database, result)) = results.next().await
        {
            let mut documents = match result {
                Ok(documents) => documents,
                Err(error) if error.status == StatusCode::FORBIDDEN => continue,
                Err(_) => {
                    links.unavailable.push(database);
                    continue;
                }
            };
            documents.truncate(MAX_INCOMING + 1);
            let (this, caller, path) = (self.clone(), caller.clone(), links.path.clone());
            let related = blocking(move || {
                let index = this.types.link_index()?;
                let backlink =
                    |(name, link): (String, _)| this.backlink((&caller, &index), &path, &name, link);
                documents.into_iter().map(backlink).collect::<Result<Vec<_>, _>>()
            });
            links.incoming.extend(related.await?.into_iter().flatten());
        }
        Ok(())
    }
}
