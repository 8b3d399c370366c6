//! API routes.

use crate::causes::Causes;
use crate::links::Links;
use crate::model::{AppendRequest, AppendResult, EventPage, Retention, StreamInfo};
use crate::read::Selection;
use crate::state::STREAMS;
use crate::{Streams, subscriptions};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use stead_module::api::{
    Access, ApiError, Endpoint, Json, JsonBody, Path, Query, Service, StatusCode, delete, get, post, put,
};
use stead_module::auth::Caller;
use stead_runtime::blocking;

pub type Reply<T> = Result<Json<T>, ApiError>;

#[derive(Deserialize, JsonSchema)]
struct ListQuery {
    #[serde(default)]
    prefix: String,
    /// `next` of the previous page.
    after: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct StreamPage {
    pub streams: Vec<StreamInfo>,
    pub next: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
pub struct ReadQuery {
    /// Start after this version. A backward read starts below it, or at the newest event if it is 0.
    #[serde(default)]
    pub after: u64,
    /// 1 to 1,000; 100 by default.
    pub limit: Option<usize>,
    /// Return the data as it was appended, without migrations.
    #[serde(default)]
    pub raw: bool,
    /// Return the newest event first.
    #[serde(default)]
    pub backward: bool,
}

#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "StreamDeleteQuery")]
struct DeleteQuery {
    /// Also delete the pending events and dead letters of subscriptions.
    #[serde(default)]
    force: bool,
}

#[derive(Deserialize, JsonSchema)]
struct SelectQuery {
    /// A stream, `PREFIX*` or `bucket/NAME`. The default is all streams.
    source: Option<String>,
    r#type: Option<String>,
    correlation_id: Option<String>,
    /// Start after this position.
    #[serde(default)]
    after: u64,
    /// 1 to 1,000; 100 by default.
    limit: Option<usize>,
    /// Seconds to wait for an event, up to 30.
    #[serde(default)]
    wait: u64,
}

#[derive(Deserialize, JsonSchema)]
struct Subject {
    /// An event's id, or `BUCKET/KEY`. For links, also `doc:DATABASE/COLLECTION/ID`.
    of: String,
}

#[rustfmt::skip]
pub fn routes() -> Vec<Endpoint> {
    let (tag, one) = ("streams", "/api/v1/streams/{*stream}");
    let own = [
        get("/api/v1/streams", tag, "Lists streams", list).query::<ListQuery>().json::<StreamPage>(),
        get(one, tag, "Reads a stream", read).query::<ReadQuery>().json::<EventPage>(),
        post(one, tag, "Appends events", append).label("Append").takes::<AppendRequest>().json::<AppendResult>(),
        delete(one, tag, "Deletes a stream", remove).query::<DeleteQuery>().status(204),
        put("/api/v1/stream-retention/{*stream}", tag, "Sets a stream's retention rule, or removes it if it has no limits", set_retention).query::<RetentionQuery>().takes::<Retention>().status(204),
        get("/api/v1/stream-events", tag, "Reads several streams or a bucket's changes, in log order", select).query::<SelectQuery>().json::<EventPage>(),
        get("/api/v1/causes", tag, "Follows the causes of an event or object", causes).query::<Subject>().json::<Causes>(),
        get("/api/v1/links", tag, "Lists the links of an event, object or document", links).query::<Subject>().json::<Links>(),
    ];
    own.into_iter().chain(subscriptions::routes()).map(|route| route.access(Access::Authenticated)).collect()
}

pub fn page_limit(given: Option<usize>) -> usize {
    given.unwrap_or(100).clamp(1, 1000)
}

async fn list(
    Service(streams): Service<Streams>,
    caller: Caller,
    Query(query): Query<ListQuery>,
) -> Reply<StreamPage> {
    const PAGE: usize = 1000;
    let (mut found, mut after) = (Vec::new(), query.after);
    // The cursor is a name, so a page must end with a stream that the caller may read.
    loop {
        let rows = streams.tables()?.scan(
            &STREAMS,
            query.prefix.as_bytes(),
            after.take().as_deref().map(str::as_bytes),
            PAGE,
        )?;
        for (name, stream) in rows {
            let name = after.insert(String::from_utf8_lossy(&name).into_owned());
            if stream.exists() && streams.may_read(&caller, name) {
                found.push(StreamInfo {
                    name: name.clone(),
                    version: stream.version,
                    updated: stream.updated.to_string(),
                    retention: stream.retention,
                });
            }
            if found.len() == PAGE {
                break;
            }
        }
        if after.is_none() || found.len() == PAGE {
            return Ok(Json(StreamPage { streams: found, next: after }));
        }
    }
}

async fn read(
    Service(streams): Service<Streams>,
    caller: Caller,
    Path(stream): Path<String>,
    Query(query): Query<ReadQuery>,
) -> Reply<EventPage> {
    blocking(move || streams.read_stream(&caller, &stream, &query)).await.map(Json)
}

async fn append(
    Service(streams): Service<Streams>,
    caller: Caller,
    Path(stream): Path<String>,
    JsonBody(request): JsonBody<AppendRequest>,
) -> Reply<AppendResult> {
    streams.append(&caller, &stream, request).await.map(Json)
}

async fn remove(
    Service(streams): Service<Streams>,
    caller: Caller,
    Path(stream): Path<String>,
    Query(query): Query<DeleteQuery>,
) -> Result<StatusCode, ApiError> {
    streams.delete(&caller, &stream, query.force).await?;
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Deserialize, JsonSchema)]
struct RetentionQuery {
    /// Applies a shorter rule without waiting for the trash period.
    #[serde(default)]
    free_now: bool,
}

async fn set_retention(
    Service(streams): Service<Streams>,
    caller: Caller,
    Path(stream): Path<String>,
    Query(query): Query<RetentionQuery>,
    JsonBody(rule): JsonBody<Retention>,
) -> Result<StatusCode, ApiError> {
    streams.set_retention(&caller, &stream, rule, query.free_now).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn select(
    Service(streams): Service<Streams>,
    caller: Caller,
    Query(query): Query<SelectQuery>,
) -> Reply<EventPage> {
    let selection =
        Selection { source: query.source.unwrap_or("*".into()), types: Vec::from_iter(query.r#type) };
    streams.check_selection(&caller, &selection)?;
    if query.after > streams.log_head() {
        return Err(ApiError::invalid(format!("the log ends before position {}", query.after))
            .next("if a backup was restored, read again from an earlier position"));
    }
    let context = streams.host.context();
    let (deadline, mut after) =
        (context.clock.instant() + Duration::from_secs(query.wait.min(30)), query.after);
    loop {
        let head = streams.log_head();
        let page = streams
            .select(&caller, &selection, query.correlation_id.clone(), after, page_limit(query.limit))
            .await?;
        if !page.events.is_empty()
            || page.more
            || !streams.wait_past(head, deadline.saturating_duration_since(context.clock.instant())).await
        {
            let local_start = streams.gap_before(&caller, &selection.source, query.after)?;
            return Ok(Json(EventPage { local_start, ..page }));
        }
        after = page.next;
    }
}

async fn causes(
    Service(streams): Service<Streams>,
    caller: Caller,
    Query(subject): Query<Subject>,
) -> Reply<Causes> {
    blocking(move || streams.causes(&caller, &subject.of)).await.map(Json)
}

async fn links(
    Service(streams): Service<Streams>,
    caller: Caller,
    Query(subject): Query<Subject>,
) -> Reply<Links> {
    streams.links(caller, subject.of).await.map(Json)
}
