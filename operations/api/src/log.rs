//! The log: read and follow.

use crate::events::Subscriber;
use crate::filter::Filter;
use crate::gateway::Shared;
use crate::{ApiError, paging, wire};
use axum::Extension;
use axum::body::Body;
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Response};
use bytes::{BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderValue, header};
use schemars::JsonSchema;
use serde::Deserialize;
use std::collections::VecDeque;
use std::sync::Arc;
use stead_auth::access::Action;
use stead_client::wire::LOCAL_START_HEADER;
use stead_event::event::line_cid;
use stead_event::{Event, Position, Tenant};
use stead_module::api::Authorizer;
use stead_module::api::queries::resolve_tenant;
use stead_module::log_archive::{local_start, read_kept};
use stead_objects::ReadContext;

/// Lines read at once.
const BATCH: usize = 512;
/// Lines answered to one request as text, unless it asks for fewer.
const MOST_TEXT: usize = 10_000;
/// Lines looked at for one request at most: a filter that nothing passes does not read a whole log at once.
const LOOKED_AT: u64 = 200_000;
/// Lines as they are stored.
const NDJSON: &str = "application/x-ndjson";

#[derive(Deserialize, JsonSchema)]
pub(crate) struct Range {
    /// The tenant. Defaults to the data tenant.
    #[schemars(with = "Option<String>")]
    tenant: Option<Tenant>,
    /// The first position.
    from: Option<Position>,
    /// Instead of `from`: the last N lines, oldest first.
    last: Option<usize>,
    /// With `last`: only lines before this position.
    before: Option<Position>,
    /// `next` of the previous page.
    cursor: Option<String>,
    /// Maximum number of lines: 1 to 1,000 (10,000 as text), 100 by default. Filtered pages may be shorter;
    /// continue until `next` is absent.
    limit: Option<usize>,
    /// Only this stream: `bucket/photos`, `key/SD…`
    stream: Option<String>,
    /// Comma-separated event kinds. `object.*` matches by prefix.
    kind: Option<String>,
    /// Only events by this principal.
    actor: Option<String>,
    /// Only events at or after this time (RFC 3339).
    since: Option<String>,
    /// Only events at or before this time (RFC 3339).
    until: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct Live {
    /// The tenant. Defaults to the data tenant.
    #[schemars(with = "Option<String>")]
    tenant: Option<Tenant>,
    /// The first position. Defaults to new events only. `Last-Event-ID` takes precedence.
    from: Option<Position>,
    /// Only this stream: `bucket/photos`, `key/SD…`
    stream: Option<String>,
    /// Comma-separated event kinds. `object.*` matches by prefix.
    kind: Option<String>,
    /// Only events by this principal.
    actor: Option<String>,
}

/// One line as it is stored.
pub(crate) struct Raw {
    pub(crate) seq: Position,
    pub(crate) bytes: Bytes,
}

/// Reads lines of one tenant's log, those that a filter lets through.
#[derive(Clone)]
pub(crate) struct Lines {
    pub(crate) context: ReadContext,
    pub(crate) tenant: Tenant,
    pub(crate) filter: Filter,
}

impl Lines {
    pub(crate) fn new(context: &ReadContext, tenant: &Tenant, filter: Filter) -> Self {
        Self { context: context.clone(), tenant: tenant.clone(), filter }
    }

    /// The end of the log.
    pub(crate) fn head(&self) -> Position {
        self.context.tail.head(&self.tenant).seq
    }

    /// The next lines from `from` on, as they are stored: those that match, and where the next call goes on.
    /// It skips the archived lines that the node no longer has.
    pub(crate) fn batch(&self, from: Position, max: usize) -> Result<(Vec<Raw>, Position), ApiError> {
        let read = tokio::task::block_in_place(|| read_kept(&self.context.tail, &self.tenant, from, max));
        let lines = read.map_err(|e| ApiError::log_damaged(format_args!("log of {}: {e}", self.tenant)))?;
        let next = lines.last().map_or(from, |line| line.seq + 1);
        let matching = lines
            .into_iter()
            .filter(|line| self.filter.wants(&line.bytes))
            .map(|line| Raw { seq: line.seq, bytes: line.bytes })
            .collect();
        Ok((matching, next))
    }

    /// The last `count` before `before` that match, oldest first.
    fn last(&self, count: usize, before: Option<Position>) -> Result<VecDeque<Raw>, ApiError> {
        let mut found = VecDeque::new();
        let end = self.head() + 1;
        let mut behind = before.map_or(end, |before| before.clamp(1, end));
        while behind > 1 && found.len() < count {
            let from = behind.saturating_sub(BATCH as u64).max(1);
            let (mut at, mut part) = (from, Vec::new());
            while at < behind {
                let (lines, next) = self.batch(at, (behind - at) as usize)?;
                part.extend(lines.into_iter().filter(|line| line.seq < behind));
                if next == at {
                    break;
                }
                at = next;
            }
            for line in part.into_iter().rev() {
                if found.len() < count {
                    found.push_front(line);
                }
            }
            behind = from;
        }
        Ok(found)
    }
}

/// A field as it is written in a canonical line.
pub(crate) fn field(name: &str, value: &str) -> Vec<u8> {
    let value = serde_json::Value::String(value.to_owned());
    format!("\"{name}\":{value}").into_bytes()
}

/// Reading a log takes to oversee the node, or a filter for a bucket that is the caller's own. Where what the
/// caller may see begins.
fn allowed(
    shared: &Shared,
    may: &Authorizer,
    tenant: &Tenant,
    filter: &Filter,
) -> Result<Position, ApiError> {
    match filter.bucket() {
        Some(bucket) if tenant == shared.tenant() => {
            may.history(Action::ListBucketVersions, bucket, None)?;
            may.first_event(bucket)
        }
        _ => may.read_log().map(|()| 0),
    }
}

/// `GET /api/v1/log?tenant=&from=&last=&before=&cursor=&limit=&stream=&kind=&actor=&since=&until=`: lines as
/// JSON; as they are stored where `Accept` is `application/x-ndjson`.
pub(crate) async fn read(
    State(shared): State<Arc<Shared>>,
    Extension(may): Extension<Authorizer>,
    Query(range): Query<Range>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let tenant = resolve_tenant(shared.context(), range.tenant)?;
    let (since, until) = (range.since.as_deref(), range.until.as_deref());
    let filter =
        Filter::new(range.stream, range.kind.as_deref(), range.actor, since, until)?.visible_to(&may);
    let first = allowed(&shared, &may, &tenant, &filter)?.max(1);
    let raw =
        headers.get(header::ACCEPT).is_some_and(|accept| accept.as_bytes().starts_with(NDJSON.as_bytes()));
    let most = if raw { MOST_TEXT } else { paging::MAX_LIMIT };
    let limit = range.limit.unwrap_or(if raw { most } else { paging::DEFAULT_LIMIT }).clamp(1, most);
    let mut from = paging::parse_cursor(range.cursor.as_deref())?.or(range.from);
    if let (None, Some(since), true) = (from, filter.since(), tenant == *shared.tenant()) {
        from = Some(shared.context().views.position_at(since.plus_secs(-1))?.max(1));
    }
    let lines = Lines::new(shared.context(), &tenant, filter);
    // Before anything is read: what comes meanwhile is behind it.
    let end = lines.head() + 1;
    let mut has_earlier = false;
    let (found, next) = match (from, range.last) {
        (None, Some(last)) => {
            // One more line than requested shows whether the result is complete.
            let count = last.min(most);
            let mut found = lines.last(count + 1, range.before)?;
            found.retain(|line| line.seq >= first);

            has_earlier = found.len() > count;
            if has_earlier {
                found.pop_front();
            }
            (found.into(), None)
        }
        (from, _) => forward(&lines, from.unwrap_or(1).max(first), limit)?,
    };
    let local_start = local_start(shared.context(), &tenant);
    let mut response = if raw {
        text(&found, next.unwrap_or_else(|| found.last().map_or(end, |line| end.max(line.seq + 1))))
    } else {
        let page = wire::LogPage {
            items: found.iter().map(line).collect::<Result<Vec<_>, _>>()?,
            next: next.map(|next| paging::cursor(&next)),
            local_start,
        };
        axum::Json(page).into_response()
    };
    if let Some(start) = local_start {
        response.headers_mut().insert(LOCAL_START_HEADER, start.into());
    }

    let truncated = if has_earlier || next.is_some() { "true" } else { "false" };
    response.headers_mut().insert(wire::TRUNCATED_HEADER, HeaderValue::from_static(truncated));
    Ok(response)
}

/// Up to `limit` lines from `from` on, and where to go on; `None` at the end of the log.
fn forward(
    lines: &Lines,
    mut from: Position,
    limit: usize,
) -> Result<(Vec<Raw>, Option<Position>), ApiError> {
    let mut found = Vec::new();
    let stop = from.saturating_add(LOOKED_AT);
    while found.len() < limit && from < stop {
        let (matching, next) = lines.batch(from, BATCH)?;
        if next == from {
            return Ok((found, None));
        }
        from = next;
        for line in matching {
            if found.len() == limit {
                return Ok((found, Some(line.seq)));
            }
            found.push(line);
        }
    }
    Ok((found, Some(from).filter(|from| *from <= lines.head())))
}

fn line(raw: &Raw) -> Result<wire::Line, ApiError> {
    Ok(wire::Line {
        position: raw.seq,
        cid: line_cid(&raw.bytes).to_string(),
        line: serde_json::from_slice(&raw.bytes)
            .map_err(|e| ApiError::log_damaged(format_args!("position {}: {e}", raw.seq)))?,
    })
}

fn text(lines: &[Raw], next: Position) -> Response {
    let mut text = BytesMut::new();
    for line in lines {
        text.put_slice(&line.bytes);
        text.put_u8(b'\n');
    }
    let mut response = text.freeze().into_response();
    let kind = HeaderValue::from_static(NDJSON);
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    // Where the next request goes on.
    response.headers_mut().insert("x-stead-next", next.into());
    response
}

/// `GET /api/v1/events?tenant=&from=&stream=&kind=&actor=`: the log as server-sent events, whose ids are
/// positions.
pub(crate) async fn live(
    State(shared): State<Arc<Shared>>,
    Extension(may): Extension<Authorizer>,
    Query(live): Query<Live>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let tenant = resolve_tenant(shared.context(), live.tenant)?;
    let filter = Filter::new(live.stream, live.kind.as_deref(), live.actor, None, None)?.visible_to(&may);
    let first = allowed(&shared, &may, &tenant, &filter)?.max(1);
    let seen = headers.get("last-event-id").and_then(|id| id.to_str().ok()?.parse::<u64>().ok());
    let from = seen.map(|seen| seen.saturating_add(1)).or(live.from).map(|from| from.max(first));
    if let Some(from) = from {
        check_local(shared.context(), &tenant, from)?;
    }
    let subscriber = Subscriber::new(&shared.hubs, shared.context(), &tenant, filter.clone(), from);
    let check = move |may: &Authorizer| allowed(&shared, may, &tenant, &filter).map(drop);
    let mut response = may.guard_events(Body::from_stream(subscriber.stream()), check);
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(response)
}

/// Fails if a subscriber would miss events, because those from a position on are no longer all on this node.
pub(crate) fn check_local(context: &ReadContext, tenant: &Tenant, from: Position) -> Result<(), ApiError> {
    let Some(start) = local_start(context, tenant).filter(|start| from < *start) else {
        return Ok(());
    };
    let message = format!("position {from} was archived or dropped; the local log starts at {start}");
    Err(ApiError::new(http::StatusCode::GONE, stead_codes::FORGOTTEN, message)
        .next(format!("read the present state again, and subscribe from position {start} or later")))
}

/// The event at a position.
pub(crate) fn event_at(context: &ReadContext, tenant: &Tenant, seq: Position) -> Result<Event, ApiError> {
    let lines = Lines::new(context, tenant, Filter::default());
    let (found, _) = lines.batch(seq, 1)?;
    let line = found
        .first()
        .filter(|line| line.seq == seq)
        .ok_or_else(|| ApiError::log_damaged(format_args!("the log has no position {seq}")))?;
    Event::from_line(&line.bytes).map_err(|e| ApiError::log_damaged(format_args!("position {seq}: {e}")))
}
