//! Follows causation across streams and objects. An object names its cause in its user metadata.

use crate::model::{StreamEvent, event_id, position_of};
use crate::state::live_event;
use crate::{Streams, not_found};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{json, value::to_raw_value};
use stead_event::{Body, Event, Position};
use stead_module::api::{ApiError, Authorizer, StatusCode};
use stead_module::auth::Caller;
use stead_module::log_archive;
use stead_objects::{GetRequest, ObjectError};

pub const CAUSATION: &str = "causation-id";
pub const DIRECTORY_RENAMED: &str = "directory.renamed";
const CORRELATION: &str = "correlation-id";
const MAX_CAUSES: usize = 100;

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Causes {
    /// The event itself, then its cause, then the cause of that.
    pub chain: Vec<StreamEvent>,
    /// False if the last event has a cause that is hidden from the caller or missing, or after 100 events.
    pub complete: bool,
}

impl Streams {
    /// A put, delete or rename as an event, unless a policy denies the caller that object.
    pub fn object_event(&self, caller: &Caller, event: Event) -> Result<Option<StreamEvent>, ApiError> {
        let id = event_id(event.seq, event.at);
        let mut kind = event.body.kind();
        let (data, metadata) = match &event.body {
            Body::ObjectPut(put) => (
                json!({ "bucket": put.bucket, "key": put.key, "size": put.size, "etag": put.etag, "cid": put.cid.to_string() }),
                Some(&put.metadata),
            ),
            Body::ObjectDeleted(deleted) => (json!({ "bucket": deleted.bucket, "key": deleted.key }), None),
            body => {
                let Some(rename) = stead_view::DirectoryRename::of(body) else {
                    return Ok(None);
                };
                kind = DIRECTORY_RENAMED;
                (json!({ "bucket": rename.bucket, "from": rename.from, "to": rename.to }), None)
            }
        };
        if !Authorizer::for_caller(self.host.context().read_only(), caller).sees_event(&event)? {
            return Ok(None);
        }
        let text = |name: &str| {
            metadata?.get(name).filter(|text| crate::append::check_label(name, text).is_ok()).cloned()
        };
        // Causes precede their effects, so chains cannot loop.
        let causation_id =
            text(CAUSATION).filter(|id| position_of(id).is_some_and(|position| position < event.seq));
        Ok(Some(StreamEvent {
            correlation_id: text(CORRELATION).unwrap_or_else(|| id.clone()),
            id,
            stream: event.stream,
            version: None,
            position: event.seq,
            r#type: kind.into(),
            data: to_raw_value(&data).map_err(|error| ApiError::internal(error.to_string()))?,
            schema: text("stead-schema"),
            causation_id,
            at: event.at.to_string(),
            actor: event.actor.0,
        }))
    }

    /// The event at a position, unless its line was archived.
    fn in_log(&self, position: Position) -> Result<Option<Event>, ApiError> {
        let context = self.host.context();
        let line =
            log_archive::line(&context.tail, &context.tenant, position).map_err(ApiError::log_damaged)?;
        line.map(|line| line.event().map_err(ApiError::log_damaged)).transpose()
    }

    fn logged(&self, caller: &Caller, position: Position) -> Result<Option<StreamEvent>, ApiError> {
        self.in_log(position)?.map_or(Ok(None), |event| self.object_event(caller, event))
    }

    /// The event at a position, if the caller may read it.
    pub fn event_at(&self, caller: &Caller, position: Position) -> Result<Option<StreamEvent>, ApiError> {
        if let Some(stored) = live_event(&self.tables()?, position)? {
            return self.may_read(caller, &stored.stream).then(|| self.present(stored, false)).transpose();
        }
        Ok(self
            .logged(caller, position)?
            .filter(|event| self.authorize_source(caller, &event.stream).is_ok_and(|start| position > start)))
    }

    /// The position of an event that has been removed from its stream, if the log has a line with this id.
    pub fn removed_position(&self, id: &str) -> Result<Option<Position>, ApiError> {
        let Some(position) = position_of(id).filter(|position| (1..=self.log_head()).contains(position))
        else {
            return Ok(None);
        };
        let Some(event) = self.in_log(position)? else {
            return Ok(None);
        };
        let is_removed = matches!(&event.body, Body::Ext(ext) if &*ext.owner == crate::NAME)
            && event_id(event.seq, event.at) == id
            && live_event(&self.tables()?, position)?.is_none();
        Ok(is_removed.then_some(position))
    }

    /// The position and CID of an object that the caller may read.
    pub fn head(&self, caller: &Caller, path: &str) -> Result<(Position, String), ObjectError> {
        let (bucket, key) =
            path.split_once('/').ok_or_else(|| ObjectError::Invalid("expected BUCKET/KEY".into()))?;
        let reader = stead_objects::Reader::new(self.host.context().read_only().clone());
        let record = reader.head(&GetRequest {
            who: &caller.identity,
            bucket,
            key,
            version: None,
            at: None,
            range: None,
        })?;
        Ok((record.seq, record.cid.map(|cid| cid.to_string()).unwrap_or_default()))
    }

    /// Finds an event by its id, or the put of an object by `BUCKET/KEY`.
    pub fn find(&self, caller: &Caller, name: &str) -> Result<StreamEvent, ApiError> {
        let found = match position_of(name) {
            Some(position) => self.event_at(caller, position)?.filter(|event| event.id == name),
            None if name.contains('/') => self.logged(caller, self.head(caller, name)?.0)?,
            None => None,
        };
        found.ok_or_else(|| {
            not_found(format_args!("event {name:.200}"))
                .next("give an id from `stead stream read`, or BUCKET/KEY")
        })
    }

    pub fn causes(&self, caller: &Caller, name: &str) -> Result<Causes, ApiError> {
        let mut chain = vec![self.find(caller, name)?];
        while let Some(id) = chain.last().and_then(|last| last.causation_id.as_deref()) {
            match self.find(caller, id) {
                Ok(cause) if chain.len() < MAX_CAUSES => chain.push(cause),
                Err(error) if error.status != StatusCode::NOT_FOUND => return Err(error),
                _ => {
                    return Ok(Causes { chain, complete: false });
                }
            }
        }
        Ok(Causes { chain, complete: true })
    }
}
