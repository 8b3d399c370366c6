//! Where things came from: the history of a bucket or a key, and why something is as it is.

use crate::filter::Filter;
use crate::gateway::Shared;
use crate::listing::truth;
use crate::log::{Lines, Raw, field};
use crate::objects::{Which, describe, position};
use crate::{ApiError, paging, wire};
use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use memchr::memmem;
use schemars::JsonSchema;
use serde::Deserialize;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use stead_auth::access::Action;
use stead_event::body::Versioning;
use stead_event::event::line_cid;
use stead_event::{Body, Cid, Event, Position, cids};
use stead_module::api::Authorizer;
use stead_module::log_archive::{self, Archive, Line, local_start};
use stead_objects::ObjectError;
use stead_objects::check_bucket_kept;
use stead_view::{Names, ObjectRecord};
use tokio::task::block_in_place;

/// Other places with the same content that are told.
const ALSO: usize = 10;

#[derive(Deserialize, JsonSchema)]
pub(crate) struct Depth {
    /// Scan the whole log, including history that was pruned from the views.
    full: Option<String>,
    /// Like `full`, and also reads the archived segments. For administrators.
    archive: Option<String>,
    /// `next` of the previous page.
    cursor: Option<String>,
    /// Maximum number of events: 1 to 1,000, 1,000 by default.
    limit: Option<usize>,
}

/// Opens the log's archive if the query asks for it. Reading it can be slow and cost money.
async fn archive(shared: &Shared, may: &Authorizer, flag: Option<&str>) -> Result<Option<Archive>, ApiError> {
    if !flag.is_some_and(truth) {
        return Ok(None);
    }
    may.read_log()?;
    Archive::open(shared.api.registry(), shared.context(), shared.tenant()).await.map(Some)
}

fn depth_of(archive: Option<&Archive>) -> log_archive::Depth<'_> {
    archive.map_or(log_archive::Depth::Local, log_archive::Depth::Archived)
}

/// `GET /api/v1/history/{bucket}`: what happened to the bucket itself.
pub(crate) async fn bucket_history(
    State(shared): State<Arc<Shared>>,
    Extension(may): Extension<Authorizer>,
    Path(bucket): Path<String>,
    Query(depth): Query<Depth>,
) -> Result<Json<wire::History>, ApiError> {
    let since = may.history_start(&bucket)?;
    let lines = Lines::new(shared.context(), shared.tenant(), Filter::of_stream(&format!("bucket/{bucket}")));
    let mut facts = search(&shared, &lines, log_archive::Depth::Indexed, b"\"kind\":\"bucket.", |_| true)?;
    let first = may.first_event(&bucket)?;
    // Every caller sees the bucket's creation.
    facts.retain(|fact| fact.position == since || fact.position >= first);
    if facts.is_empty() {
        return Err(ObjectError::NoSuchBucket(bucket).into());
    }
    let (items, next) = page(facts, &depth)?;
    Ok(Json(wire::History {
        bucket,
        key: None,
        items,
        next,
        complete: true,
        local_start: local_start(shared.context(), shared.tenant()),
    }))
}

/// `GET /api/v1/history/{bucket}/{key}?full=`: every state of the key, oldest first.
pub(crate) async fn history(
    State(shared): State<Arc<Shared>>,
    Extension(may): Extension<Authorizer>,
    Path((bucket, key)): Path<(String, String)>,
    Query(depth): Query<Depth>,
) -> Result<Json<wire::History>, ApiError> {
    let first = may.first_event(&bucket)?;
    let archive = archive(&shared, &may, depth.archive.as_deref()).await?;
    let names = shared.context().views.names()?;
    let known = visible(&shared, &may, (&bucket, &key), names.versions(&bucket, &key)?)?;
    let pruned = names.pruned_before()?.is_some() || stead_view::names::has_gaps(&names, &bucket)?;
    let full = known.is_empty() || archive.is_some() || depth.full.as_deref().is_some_and(truth);
    // `stead history db/shop` asks for an object first, which must not cost a scan of the whole log.
    let is_unknown = || Ok::<_, ApiError>(names.bucket(&bucket)?.is_none() && !has_events(&shared, &bucket)?);
    let facts = if known.is_empty() && archive.is_none() && is_unknown()? {
        Vec::new()
    } else if full {
        whole_history(&shared, &may, archive.as_ref(), &bucket, &key)?
    } else {
        states(&shared, &known)?
    };
    let mut facts = with_versions(facts, &names, &bucket, &known)?;
    if let Some(oldest) = known.iter().map(|state| state.seq).min() {
        if full {
            // States from before the rename of a folder were logged under another key.
            facts.extend(states(&shared, &known)?);
        }
        facts.extend(renames(&shared, &may, &names, (&bucket, &key), oldest)?);
        facts.sort_by_key(|fact| fact.position);
        facts.dedup_by_key(|fact| fact.position);
    }
    let visible: HashSet<Position> = known.iter().map(|state| state.seq).collect();
    facts.retain(|fact| fact.position >= first || visible.contains(&fact.position));
    if facts.is_empty() {
        let missing = ApiError::from(ObjectError::NoSuchKey { bucket, key });
        return Err(match local_start(shared.context(), shared.tenant()) {
            Some(start) => missing.next(format!(
                "the local log starts at position {start}; `stead history --archive` reads earlier events, unless they were dropped"
            )),
            None => missing,
        });
    }
    let (items, next) = page(facts, &depth)?;
    let saw_all_lines = match &archive {
        Some(archive) => *archive.positions().start() == 1,
        None => local_start(shared.context(), shared.tenant()).is_none(),
    };
    Ok(Json(wire::History {
        bucket,
        key: Some(key),
        items,
        next,
        complete: if full { saw_all_lines } else { !pruned },
        local_start: local_start(shared.context(), shared.tenant()),
    }))
}

/// The page of these that is asked for.
fn page(mut facts: Vec<wire::Fact>, depth: &Depth) -> Result<(Vec<wire::Fact>, Option<String>), ApiError> {
    if let Some(after) = paging::parse_cursor::<Position>(depth.cursor.as_deref())? {
        facts.retain(|fact| fact.position > after);
    }
    let limit = paging::limit(Some(depth.limit.unwrap_or(paging::MAX_LIMIT)));
    let more = facts.len() > limit;
    facts.truncate(limit);
    let next = facts.last().filter(|_| more).map(|last| paging::cursor(&last.position));
    Ok((facts, next))
}

/// `GET /api/v1/why?path=BUCKET/KEY&at=&version=` or `?cid=`.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct About {
    /// `BUCKET/KEY`.
    path: Option<String>,
    /// Instead of `path`: the CID of content or of a line of the log.
    cid: Option<String>,
    /// With `cid`: also searches the archived segments.
    archive: Option<String>,
    #[serde(flatten)]
    which: Which,
}

pub(crate) async fn why(
    State(shared): State<Arc<Shared>>,
    Extension(may): Extension<Authorizer>,
    Query(about): Query<About>,
) -> Result<Json<wire::Why>, ApiError> {
    match (about.path, about.cid) {
        (Some(path), None) => {
            let (bucket, key) = path.split_once('/').filter(|(_, key)| !key.is_empty()).ok_or_else(|| {
                ApiError::invalid(format!("{path:?} is not BUCKET/KEY"))
                    .next("use a path such as photos/2026/a.jpg")
            })?;
            may.history(Action::GetObjectVersion, bucket, Some(key))?;
            why_key(&shared, &may, bucket, key, &about.which).map(Json)
        }
        (None, Some(cid)) => {
            may.read_log()?;
            let cid: Cid = cid.parse().map_err(|_| {
                ApiError::invalid(format!("{cid:?} is not a CID"))
                    .next("copy the complete CID from `stead why PATH` or x-stead-cid")
            })?;
            let archive = archive(&shared, &may, about.archive.as_deref()).await?;
            why_cid(&shared, archive.as_ref(), &cid).map(Json)
        }
        _ => Err(ApiError::invalid("exactly one of path= and cid= is required")
            .next("specify either path=BUCKET/KEY or cid=CID")),
    }
}

fn why_key(
    shared: &Shared,
    may: &Authorizer,
    bucket: &str,
    key: &str,
    which: &Which,
) -> Result<wire::Why, ApiError> {
    let at = position(shared, which.at.as_deref())?;
    let names = shared.context().views.names()?;
    // History moves with a renamed folder.
    let moved = match at.map(|at| names.locations(bucket, Some(at))).transpose()?.flatten() {
        Some(past) => past.at(Position::MAX).key(&past.locate(key)?)?,
        None => key.to_owned(),
    };
    let all = names.versions(bucket, &moved)?;
    let meant = |record: &&ObjectRecord| match (&which.version, at) {
        (Some(version), _) => record.version_id() == version.as_str() && record.listed,
        (None, Some(at)) => record.seq <= at,
        (None, None) => true,
    };
    // Select before filtering, so that a hidden state is not replaced by an older one.
    let selected = all.iter().find(meant).map(|record| record.seq);
    let versions = visible(shared, may, (bucket, key), all)?;
    let Some(chosen) = versions.iter().find(|record| Some(record.seq) == selected) else {
        if at.is_none() && names.bucket(bucket)?.is_none() && versions.is_empty() {
            return Err(ObjectError::NoSuchBucket(bucket.to_owned()).into());
        }
        if let Some(at) = at {
            check_bucket_kept(&names, bucket, key, at)?;
        }
        return Err(ObjectError::NoSuchKey { bucket: bucket.to_owned(), key: key.to_owned() }.into());
    };
    let older: Vec<_> = versions.iter().filter(|record| record.seq < chosen.seq).cloned().collect();
    let newer: Vec<_> = versions.iter().filter(|record| record.seq > chosen.seq).cloned().collect();
    let mut after = with_versions(states(shared, &newer)?, &names, bucket, &newer)?;
    after.extend(renames(shared, may, &names, (bucket, &moved), chosen.seq)?);
    after.sort_by_key(|fact| fact.position);
    Ok(wire::Why {
        subject: format!("{bucket}/{key}"),
        object: Some(describe(bucket, key, chosen)),
        fact: fact_at(shared, chosen.seq)?,
        before: with_versions(states(shared, &older)?, &names, bucket, &older)?,
        after,
        also: Vec::new(),
        local_start: local_start(shared.context(), shared.tenant()),
    })
}

/// What a CID is: the content of objects, or a line of the log.
fn why_cid(shared: &Shared, archive: Option<&Archive>, cid: &Cid) -> Result<wire::Why, ApiError> {
    let text = cid.to_string();
    let link = format!("{{\"/\":\"{text}\"}}");
    let finder = memmem::Finder::new(&link);
    let mut facts = Vec::new();
    let mut is_line = false;
    let each = |line: &Line| {
        if is_line {
            return Ok(());
        }
        is_line = cid.codec() == cids::DAG_JSON && line.cid() == *cid;
        if is_line {
            facts.clear();
        }
        let is_content = || line.event().is_ok_and(|event| event.body.content() == Some(cid));
        if is_line || (facts.len() <= ALSO && finder.find(&line.bytes).is_some() && is_content()) {
            facts.push(fact(shared, line.seq, &line.bytes)?);
        }
        Ok(())
    };
    block_in_place(|| log_archive::scan(shared.context(), shared.tenant(), 1, depth_of(archive), each))?;
    if facts.is_empty() {
        let mut message = format!("no event references {text}");
        if let Some(start) = local_start(shared.context(), shared.tenant()) {
            message += &format!("; the local log starts at position {start}");
        }
        return Err(ApiError::new(http::StatusCode::NOT_FOUND, stead_codes::NO_SUCH_KEY, message));
    }
    let fact = facts.remove(0);
    Ok(wire::Why {
        subject: text,
        object: None,
        fact,
        before: Vec::new(),
        after: Vec::new(),
        also: facts,
        local_start: local_start(shared.context(), shared.tenant()),
    })
}

/// The states that the caller may see. A deletion has no tags, so it is hidden together with the state that it removed.
pub(crate) fn visible(
    shared: &Shared,
    may: &Authorizer,
    (bucket, key): (&str, &str),
    states: Vec<ObjectRecord>,
) -> Result<Vec<ObjectRecord>, ApiError> {
    let mut visible = Vec::new();
    for state in may.visible(bucket, key, states)? {
        if !state.marker || may.sees_event(&event_at(shared, state.seq)?)? {
            visible.push(state);
        }
    }
    Ok(visible)
}

/// The last rename of each folder above a key, if it follows a position and the caller may see it.
fn renames(
    shared: &Shared,
    may: &Authorizer,
    names: &Names,
    (bucket, key): (&str, &str),
    after: Position,
) -> Result<Vec<wire::Fact>, ApiError> {
    let Some(locations) = names.locations(bucket, None)? else {
        return Ok(Vec::new());
    };
    let mut facts = Vec::new();
    for position in locations.renames("", key)?.into_iter().filter(|position| *position > after) {
        if may.event(bucket, &event_at(shared, position)?).is_ok() {
            facts.push(fact_at(shared, position)?);
        }
    }
    Ok(facts)
}

/// The events that made these states, oldest first.
fn states(shared: &Shared, newest_first: &[ObjectRecord]) -> Result<Vec<wire::Fact>, ApiError> {
    newest_first.iter().rev().map(|record| fact_at(shared, record.seq)).collect()
}

/// Names the version that each event made, where the bucket has or had versions and it is still listed.
fn with_versions(
    mut facts: Vec<wire::Fact>,
    names: &Names,
    bucket: &str,
    known: &[ObjectRecord],
) -> Result<Vec<wire::Fact>, ApiError> {
    let kept = names.bucket(bucket)?.map(|bucket| bucket.versioning);
    if kept.is_none_or(|versioning| versioning == Versioning::Off) {
        return Ok(facts);
    }
    let ids: HashMap<Position, &str> =
        known.iter().filter(|record| record.listed).map(|record| (record.seq, record.version_id())).collect();
    for fact in &mut facts {
        fact.version = ids.get(&fact.position).map(|id| (*id).to_owned());
    }
    Ok(facts)
}

/// Whether the log mentions a bucket. The state checkpoint keeps the creation of every bucket.
fn has_events(shared: &Shared, bucket: &str) -> Result<bool, ApiError> {
    let stream = field("stream", &format!("bucket/{bucket}"));
    let (finder, mut found) = (memmem::Finder::new(&stream), false);
    let each = |line: &Line| {
        found |= finder.find(&line.bytes).is_some();
        Ok(())
    };
    let depth = log_archive::Depth::Indexed;
    block_in_place(|| log_archive::scan(shared.context(), shared.tenant(), 1, depth, each))?;
    Ok(found)
}

/// Every event about a key, from the log itself.
fn whole_history(
    shared: &Shared,
    may: &Authorizer,
    archive: Option<&Archive>,
    bucket: &str,
    key: &str,
) -> Result<Vec<wire::Fact>, ApiError> {
    let lines = Lines::new(
        shared.context(),
        shared.tenant(),
        Filter::of_stream(&format!("bucket/{bucket}")).visible_to(may),
    );
    search(shared, &lines, depth_of(archive), &field("key", key), |event| match &event.body {
        Body::ObjectPut(body) => body.key == key,
        Body::ObjectDeleted(body) => body.key == key,
        Body::ObjectTagged(body) => body.key == key,
        Body::UploadStarted(body) => body.key == key,
        Body::UploadAborted(body) => body.key == key,
        _ => false,
    })
}

/// Events whose line holds `needle` and that `wanted` takes, oldest first.
fn search(
    shared: &Shared,
    lines: &Lines,
    depth: log_archive::Depth<'_>,
    needle: &[u8],
    mut wanted: impl FnMut(&Event) -> bool,
) -> Result<Vec<wire::Fact>, ApiError> {
    let finder = memmem::Finder::new(needle);
    let mut found = Vec::new();
    let each = |line: &Line| {
        if finder.find(&line.bytes).is_some()
            && lines.filter.wants(&line.bytes)
            && line.event().is_ok_and(|event| wanted(&event))
        {
            found.push(fact(shared, line.seq, &line.bytes)?);
        }
        Ok(())
    };
    block_in_place(|| log_archive::scan(shared.context(), shared.tenant(), 1, depth, each))?;
    Ok(found)
}

fn fact_at(shared: &Shared, seq: Position) -> Result<wire::Fact, ApiError> {
    fact(shared, seq, &line_at(shared, seq)?.bytes)
}

fn event_at(shared: &Shared, seq: Position) -> Result<Event, ApiError> {
    Event::from_line(&line_at(shared, seq)?.bytes).map_err(ApiError::log_damaged)
}

fn line_at(shared: &Shared, seq: Position) -> Result<Raw, ApiError> {
    let lines = Lines::new(shared.context(), shared.tenant(), Filter::default());
    let (batch, _) = lines.batch(seq, 1)?;
    match batch.into_iter().next() {
        Some(line) if line.seq == seq => Ok(line),
        _ => Err(ApiError::log_damaged(format_args!("the log has no position {seq}"))),
    }
}

fn fact(shared: &Shared, seq: Position, line: &[u8]) -> Result<wire::Fact, ApiError> {
    let event: serde_json::Value = serde_json::from_slice(line)
        .map_err(|e| ApiError::log_damaged(format_args!("position {seq}: {e}")))?;
    let prev = event.pointer("/prev/~1").and_then(|cid| cid.as_str()).map(str::to_owned);
    Ok(wire::Fact {
        tenant: shared.tenant().to_string(),
        position: seq,
        cid: line_cid(line).to_string(),
        prev,
        event,
        version: None,
        place: shared.node().locate(shared.tenant(), seq),
    })
}
