//! Reads events by stream, in log order, or by correlation id.

use crate::api::{ReadQuery, page_limit};
use crate::index;
use crate::model::{EventPage, StreamEvent, event_id, position_of};
use crate::state::{BY_STREAM, CORRELATED, EVENTS, Stored, is_deleted};
use crate::{READ, Streams, existing_stream};
use serde_json::value::RawValue;
use std::sync::Arc;
use stead_event::Position;
use stead_module::api::ApiError;
use stead_module::auth::Caller;
use stead_module::auth::access::{AccessRequest, Action, Operation};
use stead_module::log_archive::{local_start, read_kept};
use stead_runtime::blocking;
use stead_types::check_stream_name;

/// A page ends once its data exceeds this.
const PAGE_BYTES: usize = 2 << 20;
/// Rows or log lines that are read at a time, and the number of such reads for one page.
pub const BATCH: usize = 128;
const MAX_BATCHES: usize = 64;

/// Selects events in log order.
#[derive(Clone)]
pub struct Selection {
    /// A stream, `PREFIX*` or `bucket/NAME`.
    pub source: String,
    /// Empty selects all.
    pub types: Vec<String>,
}

impl Selection {
    fn bucket(&self) -> Option<&str> {
        self.source.strip_prefix("bucket/")
    }
}

/// Whether a source includes a stream.
pub fn has_stream(source: &str, stream: &str) -> bool {
    source.strip_suffix('*').map_or(source == stream, |prefix| stream.starts_with(prefix))
}

/// Whether a filter admits an event type. An empty filter admits all.
pub fn has_type(types: &[String], event_type: &str) -> bool {
    types.is_empty() || types.iter().any(|wanted| wanted == event_type)
}

impl EventPage {
    fn after(next: u64) -> Self {
        Self { events: Vec::new(), next, more: true, local_start: None }
    }

    fn is_full(&self, limit: usize) -> bool {
        self.events.len() >= limit
            || self.events.iter().map(|event| event.data.get().len()).sum::<usize>() > PAGE_BYTES
    }
}

impl Streams {
    pub fn may_read(&self, caller: &Caller, stream: &str) -> bool {
        self.host.context().authorize_granted(caller, Operation::read(READ, stream)).is_ok()
    }

    /// Authorizes reading a source, and returns the position after which the caller may see it.
    pub fn authorize_source(&self, caller: &Caller, source: &str) -> Result<Position, ApiError> {
        let context = self.host.context();
        let Some(bucket) = source.strip_prefix("bucket/") else {
            context.authorize_granted(caller, Operation::read(READ, source))?;
            return check_stream_name(source, true).map(|()| 0);
        };
        context.authorize_history(&AccessRequest::bucket(
            &caller.identity,
            Action::ListBucketVersions,
            bucket,
        ))?;
        let record = context.views.names()?.bucket(bucket)?;
        let record = record.ok_or_else(|| stead_module::auth::ObjectError::NoSuchBucket(bucket.into()))?;
        Ok(record.id.max(context.history_start(&caller.identity)?.saturating_sub(1)))
    }

    /// Authorizes a selection, and refuses event types that cannot occur in it.
    pub fn check_selection(&self, caller: &Caller, selection: &Selection) -> Result<(), ApiError> {
        self.authorize_source(caller, &selection.source)?;
        selection.types.iter().try_for_each(|own| match selection.bucket() {
            None => self.types.check_event_type(&selection.source, own),
            Some(_)
                if ["object.put", "object.deleted", crate::causes::DIRECTORY_RENAMED]
                    .contains(&own.as_str()) =>
            {
                Ok(())
            }
            Some(_) => Err(crate::invalid(
                "the event types of a bucket are object.put, object.deleted and directory.renamed",
            )),
        })
    }

    pub fn data(&self, stored: &Stored) -> Result<String, ApiError> {
        let context = self.host.context();
        match stored.event.is_sealed(context.is_main()) {
            false => Ok(stored.event.data.clone()),
            true => context.secrets.unseal(&stored.stream, &stored.event.data).map_err(|_| {
                stead_module::auth::ObjectError::Behind("this node lacks the event's encryption key".into())
                    .into()
            }),
        }
    }

    /// The event as clients see it. Unless `raw`, its data is converted to the latest version of its type.
    pub fn present(&self, stored: Stored, raw: bool) -> Result<StreamEvent, ApiError> {
        let (data, Stored { stream, version, position, at, actor, event }) = (self.data(&stored)?, stored);
        let upcast = event
            .schema
            .as_ref()
            .filter(|_| !raw)
            .map(|tag| self.types.upcast_event(&tag.parse()?, &event.r#type, &data));
        let (schema, data) = match upcast.transpose()?.flatten() {
            Some((tag, data)) => (Some(tag.to_string()), data),
            None => (
                event.schema,
                RawValue::from_string(data).map_err(|error| ApiError::internal(error.to_string()))?,
            ),
        };
        let id = event_id(position, at);
        let correlation_id = event.correlation.unwrap_or_else(|| id.clone());
        Ok(StreamEvent {
            id,
            stream,
            version: Some(version),
            position,
            r#type: event.r#type,
            data,
            schema,
            correlation_id,
            causation_id: event.causation,
            at: at.to_string(),
            actor,
        })
    }

    /// The events of one stream that follow a version in the direction of the read.
    pub fn read_stream(&self, caller: &Caller, name: &str, query: &ReadQuery) -> Result<EventPage, ApiError> {
        self.host.context().authorize_granted(caller, Operation::read(READ, name))?;
        let tables = self.tables()?;
        let stream = existing_stream(&tables, name)?;
        let mut page = EventPage::after(query.after);
        let oldest = index::next_entry(&tables, &BY_STREAM, name, stream.deleted_position)?;
        // Retention may have removed every event.
        let first = oldest.map_or(stream.version + 1, |(_, version)| version);
        let limit = page_limit(query.limit).min(BATCH);
        // The events to read have the versions above `low`, up to and including `high`.
        let mut low = first - 1;
        let mut high = stream.version;
        match query.backward {
            true if query.after > 0 => high = high.min(query.after - 1),
            true => {}
            false => low = low.max(query.after),
        }
        let remaining = high.saturating_sub(low);
        let count = remaining.min(limit as u64);
        let skipped = if query.backward { high - count } else { low };
        let after = index::position_of_version(&tables, name, skipped)?;
        let mut rows = index::events(&tables, &BY_STREAM, name, after, count as usize)?;
        if query.backward {
            rows.reverse();
        }
        for stored in rows {
            page.next = stored.version;
            page.events.push(self.present(stored, query.raw)?);
            if page.is_full(limit) {
                break;
            }
        }
        page.more = (page.events.len() as u64) < remaining;
        Ok(page)
    }

    /// Counts the selected events after a position, up to `limit`.
    pub async fn count(
        self: &Arc<Self>,
        caller: &Caller,
        selection: &Selection,
        mut after: Position,
        limit: usize,
    ) -> Result<usize, ApiError> {
        let mut count = 0;
        loop {
            let page = self.select(caller, selection, None, after, limit - count).await?;
            count += page.events.len();
            if !page.more || count >= limit {
                return Ok(count);
            }
            after = page.next;
        }
    }

    /// The start of the local log, if a read of a source after a position may skip archived events.
    pub fn gap_before(
        &self,
        caller: &Caller,
        source: &str,
        after: Position,
    ) -> Result<Option<Position>, ApiError> {
        let context = self.host.context();
        // The events of streams are in the tables.
        let Some(start) = local_start(context, &context.tenant).filter(|_| source.starts_with("bucket/"))
        else {
            return Ok(None);
        };
        let after = after.max(self.authorize_source(caller, source)?);
        Ok((after < start - 1).then_some(start))
    }

    /// The selected events after a position that the caller may read.
    pub async fn select(
        self: &Arc<Self>,
        caller: &Caller,
        selection: &Selection,
        correlation: Option<String>,
        after: Position,
        limit: usize,
    ) -> Result<EventPage, ApiError> {
        let after = after.max(self.authorize_source(caller, &selection.source)?);
        let (this, caller, selection) = (self.clone(), caller.clone(), selection.clone());
        blocking(move || {
            let mut page = EventPage::after(after);
            for _ in 0..MAX_BATCHES {
                page.more = match selection.bucket() {
                    Some(bucket) => this.scan_log(&caller, bucket, &selection, limit, &mut page)?,
                    None => {
                        this.scan_streams(&caller, &selection, correlation.as_deref(), limit, &mut page)?
                    }
                };
                if !page.more || page.is_full(limit) {
                    break;
                }
            }
            page.events.retain(|event| correlation.as_ref().is_none_or(|id| *id == event.correlation_id));
            Ok(page)
        })
        .await
    }

    /// Adds one batch to the page. Returns whether more may follow.
    fn scan_streams(
        &self,
        caller: &Caller,
        selection: &Selection,
        correlation: Option<&str>,
        limit: usize,
        page: &mut EventPage,
    ) -> Result<bool, ApiError> {
        let tables = self.tables()?;
        let rows = match correlation {
            None => index::candidates(&tables, selection, page.next, BATCH)?,
            Some(id) => {
                // The first event of a chain has its own id, and is not in the index.
                let first = position_of(id).filter(|position| *position > page.next);
                let first = first.map(|position| tables.get(&EVENTS, position.to_be_bytes())).transpose()?;
                let others = index::events(&tables, &CORRELATED, id, page.next, BATCH)?;
                Vec::from_iter(first.flatten().into_iter().chain(others))
            }
        };
        let more = rows.len() >= BATCH;
        for stored in rows {
            let position = stored.position;
            if has_stream(&selection.source, &stored.stream)
                && has_type(&selection.types, &stored.event.r#type)
                && self.may_read(caller, &stored.stream)
                && !is_deleted(&tables, &stored)?
            {
                if page.is_full(limit) {
                    return Ok(true);
                }
                page.events.push(self.present(stored, false)?);
            }
            page.next = page.next.max(position);
        }
        if !more && correlation.is_none() {
            // The cursor also passes the events that the indexes have skipped.
            page.next = page.next.max(index::last_position(&tables)?);
        }
        Ok(more)
    }

    fn scan_log(
        &self,
        caller: &Caller,
        bucket: &str,
        selection: &Selection,
        limit: usize,
        page: &mut EventPage,
    ) -> Result<bool, ApiError> {
        let (context, needle) = (self.host.context(), format!("\"stream\":\"bucket/{bucket}\""));
        let lines = read_kept(&context.tail, &context.tenant, page.next.saturating_add(1), 8 * BATCH)
            .map_err(ApiError::log_damaged)?;
        for line in &lines {
            if memchr::memmem::find(&line.bytes, needle.as_bytes()).is_some()
                && let Some(event) =
                    self.object_event(caller, line.event().map_err(ApiError::log_damaged)?)?
                && event.stream == selection.source
                && has_type(&selection.types, &event.r#type)
            {
                if page.is_full(limit) {
                    return Ok(true);
                }
                page.events.push(event);
            }
            page.next = line.seq;
        }
        Ok(page.next < context.tail.head(&context.tenant).seq)
    }
}
