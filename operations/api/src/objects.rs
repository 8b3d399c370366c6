//! Objects: get, put, delete, copy.

use crate::gateway::Shared;
use crate::{ApiError, body, wire};
use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::response::Response;
use axum::{Extension, Json};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use schemars::JsonSchema;
use serde::Deserialize;
use std::sync::Arc;
use stead_auth::Caller;
use stead_auth::access::Action;
use stead_event::{Position, TextMap, Timestamp};
use stead_log::Expect;
use stead_module::api::Authorizer;
use stead_objects::trash::mark_folder_deletion;
use stead_objects::{
    ByteRange, ChecksumSpec, CopyRequest, DeleteRequest, DeleteTarget, GetRequest, Guarded, Lock, PutRequest,
    Verify,
};
use stead_view::ObjectRecord;

/// Headers that are kept with an object.
const KEPT: [HeaderName; 5] = [
    header::CONTENT_TYPE,
    header::CACHE_CONTROL,
    header::CONTENT_DISPOSITION,
    header::CONTENT_ENCODING,
    header::CONTENT_LANGUAGE,
];
const META: &str = "x-stead-meta-";
/// How far a client's clock may be ahead of this node's before its "now" is taken for the future.
const SKEW_SECS: i64 = 60;

/// Selects an object state.
#[derive(Default, Deserialize, JsonSchema)]
pub(crate) struct Which {
    /// A log position or an RFC 3339 timestamp.
    pub(crate) at: Option<String>,
    /// A version id; `null` names the version of an unversioned write.
    pub(crate) version: Option<String>,
}

/// The parameters of a deletion.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct DeleteQuery {
    #[serde(flatten)]
    which: Which,
    /// The folder that this request helps to delete, so that the trash lists it as one entry. `/` for a single file.
    with_folder: Option<String>,
}

/// `at=`: a position, or a moment (RFC 3339), as a position that the log has reached.
pub(crate) fn position(shared: &Shared, at: Option<&str>) -> Result<Option<Position>, ApiError> {
    let Some(at) = at else { return Ok(None) };
    let views = &shared.context().views;
    if let Ok(position) = at.parse::<Position>() {
        let reached = views.position(shared.tenant());
        if position > reached {
            return Err(ApiError::invalid(format!(
                "position {position} does not exist yet; the log is at {reached}"
            ))
            .next(format!("specify a position from 0 to {reached}, or a time in the past")));
        }
        return Ok(Some(position));
    }
    let moment: Timestamp = at.parse().map_err(|_| {
        ApiError::invalid(format!("{at:?} is not a log position or an RFC 3339 timestamp"))
            .next("use a position such as 1842, or a time such as 2026-11-20T13:00:00Z")
    })?;
    let now = shared.context().now();
    if moment > now.plus_secs(SKEW_SECS) {
        return Err(ApiError::invalid(format!("{moment} is in the future; the node's time is {now}"))
            .next("specify a time in the past, or correct the node's clock"));
    }
    Ok(Some(views.position_at(moment)?))
}

/// A state of an object as JSON.
pub(crate) fn describe(bucket: &str, key: &str, record: &ObjectRecord) -> wire::Object {
    wire::Object {
        bucket: bucket.to_owned(),
        key: key.to_owned(),
        size: record.size,
        cid: record.cid.map(|cid| cid.to_string()).unwrap_or_default(),
        etag: record.etag.clone(),
        at: record.at,
        position: record.seq,
        version: record.version_id().to_owned(),
        headers: record.headers.clone(),
        // File protocols keep ACLs and large attributes under these names.
        metadata: (record.metadata.iter())
            .filter(|(name, _)| !name.starts_with("stead:"))
            .map(|(name, value)| (name.clone(), value.clone()))
            .collect(),
        marker: record.marker,
        latest: None,
    }
}

/// `GET` and `HEAD /api/v1/objects/{bucket}/{key}?at=&version=`, with `Range: bytes=`.
pub(crate) async fn get(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    Extension(may): Extension<Authorizer>,
    Path((bucket, key)): Path<(String, String)>,
    Query(which): Query<Which>,
    method: Method,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let at = position(&shared, which.at.as_deref())?;
    may.at(&bucket, at)?;
    let request = GetRequest {
        who: &caller.identity,
        bucket: &bucket,
        key: &key,
        version: which.version.as_deref(),
        at,
        range: headers.get(header::RANGE).map(range).transpose()?,
    };
    let record = may.find(&shared.reader, &request)?;
    let mut response = Response::new(Body::empty());
    tell(response.headers_mut(), &record);
    if method == Method::HEAD {
        response.headers_mut().insert(header::CONTENT_LENGTH, record.size.into());
        return Ok(response);
    }
    // What is being resumed must still be the same object.
    let same =
        headers.get(header::IF_MATCH).is_none_or(|etag| etag.as_bytes() == quoted(&record.etag).as_bytes());
    if !same {
        return Err(stead_objects::ObjectError::Precondition(format!("{bucket}/{key} has changed")).into());
    }
    let opened = shared.reader.body(&record, request.range, None).await?;
    let length = opened.range.end - opened.range.start;
    if request.range.is_some() {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        let last = opened.range.end.saturating_sub(1);
        let told = format!("bytes {}-{last}/{}", opened.range.start, opened.size);
        insert(response.headers_mut(), header::CONTENT_RANGE, &told);
    }
    response.headers_mut().insert(header::CONTENT_LENGTH, length.into());
    shared.context().metrics.sent("api", length);
    let check = may.read_check(&request, record);
    *response.body_mut() = Body::new(Guarded::new(shared.context(), opened.body, check));
    Ok(response)
}

fn quoted(etag: &str) -> String {
    format!("\"{etag}\"")
}

fn insert(headers: &mut HeaderMap, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(name, value);
    }
}

/// What is known about an object, as headers. User metadata is percent-encoded.
fn tell(headers: &mut HeaderMap, record: &ObjectRecord) {
    for (name, value) in &record.headers {
        if let Ok(name) = HeaderName::try_from(name.as_str()) {
            insert(headers, name, value);
        }
    }
    for (name, value) in &record.metadata {
        if let Ok(name) = HeaderName::try_from(format!("{META}{name}")) {
            insert(headers, name, &utf8_percent_encode(value, NON_ALPHANUMERIC).to_string());
        }
    }
    insert(headers, header::ETAG, &quoted(&record.etag));
    insert(headers, header::ACCEPT_RANGES, "bytes");
    if let Some(cid) = record.cid {
        insert(headers, HeaderName::from_static("x-stead-cid"), &cid.to_string());
    }
    insert(headers, HeaderName::from_static("x-stead-position"), &record.seq.to_string());
    insert(headers, HeaderName::from_static("x-stead-version"), record.version_id());
    insert(headers, HeaderName::from_static("x-stead-at"), &record.at.to_string());
}

fn range(value: &HeaderValue) -> Result<ByteRange, ApiError> {
    let text = value.to_str().unwrap_or_default();
    stead_net::range::parse_single(text).ok_or_else(|| {
        ApiError::invalid(format!("invalid range {text:?}"))
            .next("use bytes=FROM-TO, bytes=FROM- or bytes=-LAST")
    })
}

/// The headers and the metadata that a request wants kept.
pub(crate) fn kept(headers: &HeaderMap) -> (TextMap, TextMap) {
    let text = |value: &HeaderValue| value.to_str().ok().map(str::to_owned);
    let content =
        KEPT.iter().filter_map(|name| Some((name.as_str().to_owned(), text(headers.get(name)?)?))).collect();
    let metadata = headers
        .iter()
        .filter_map(|(name, value)| {
            let name = name.as_str().strip_prefix(META)?;
            let value = percent_decode_str(value.to_str().ok()?).decode_utf8().ok()?;
            Some((name.to_owned(), value.into_owned()))
        })
        .collect();
    (content, metadata)
}

/// What a request claims about its body.
pub(crate) fn claims(headers: &HeaderMap) -> Result<Verify, ApiError> {
    let length = headers.get(header::CONTENT_LENGTH).and_then(|value| value.to_str().ok());
    Ok(Verify {
        content_length: length.and_then(|text| text.parse().ok()),
        md5: None,
        sha256: body::signed_hash(headers)?,
        checksum: ChecksumSpec::Default,
    })
}

/// The condition of a write: `If-None-Match: *` or `If-Match`.
pub(crate) fn precondition(headers: &HeaderMap) -> Result<Option<Expect>, ApiError> {
    match (headers.get(header::IF_NONE_MATCH), headers.get(header::IF_MATCH)) {
        (None, None) => Ok(None),
        (Some(any), None) if any == "*" => Ok(Some(Expect::Absent)),
        (None, Some(any)) if any == "*" => Ok(Some(Expect::Present)),
        (None, Some(etag)) => {
            let etag = String::from_utf8_lossy(etag.as_bytes());
            Ok(Some(Expect::ETag(etag.trim_matches('"').to_owned())))
        }
        _ => Err(ApiError::invalid("a write takes either `If-None-Match: *` or `If-Match` with one ETag")),
    }
}

/// `PUT /api/v1/objects/{bucket}/{key}`
pub(crate) async fn put(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    Path((bucket, key)): Path<(String, String)>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<wire::Stored>, ApiError> {
    let (content, metadata) = kept(&headers);
    let request = PutRequest {
        acl: Default::default(),
        encryption: stead_objects::EncryptionMode::BucketDefault,
        bucket,
        key,
        headers: content,
        metadata,
        tags: TextMap::new(),
        lock: Lock::default(),
        expect: precondition(&headers)?,
        caller,
    };
    let done = fenced(&shared, &headers)?.put(request, body::stream(body), claims(&headers)?).await?;
    shared.context().metrics.received("api", done.size);
    Ok(Json(stored(done)))
}

pub(crate) fn stored(done: stead_objects::PutOutput) -> wire::Stored {
    wire::Stored {
        cid: done.cid.to_string(),
        etag: done.etag,
        size: done.size,
        position: done.position,
        version: done.version.unwrap_or_else(|| "null".to_owned()),
        closed: false,
    }
}

/// `DELETE /api/v1/objects/{bucket}/{key}?version=`
pub(crate) async fn delete(
    State(shared): State<Arc<Shared>>,
    Extension(mut caller): Extension<Caller>,
    Path((bucket, key)): Path<(String, String)>,
    Query(DeleteQuery { which, with_folder }): Query<DeleteQuery>,
    headers: HeaderMap,
) -> Result<Json<wire::Deleted>, ApiError> {
    match with_folder.as_deref() {
        None => {}
        Some("/") => mark_folder_deletion(&mut caller.via, ""),
        Some(folder) if folder.ends_with('/') && key.starts_with(folder) => {
            mark_folder_deletion(&mut caller.via, folder)
        }
        Some(_) => {
            return Err(ApiError::invalid(
                "`with_folder` must be `/`, or a folder above the key with a slash at its end",
            ));
        }
    }

    let target = DeleteTarget { key, version: which.version, expect: precondition(&headers)?, bypass: false };
    let done = fenced(&shared, &headers)?.delete(DeleteRequest { bucket, target, caller }).await?;
    Ok(Json(wire::Deleted { position: done.position, marker: done.marker, version: done.version }))
}

/// `POST /api/v1/copy`
pub(crate) async fn copy(
    State(shared): State<Arc<Shared>>,
    Extension(caller): Extension<Caller>,
    Extension(may): Extension<Authorizer>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<wire::Stored>, ApiError> {
    let wanted: wire::Copy = body::json(&headers, body).await?;
    let expect = precondition(&headers)?;
    let source_at = position(&shared, wanted.source_at.as_deref())?;
    let source = may_copy(&shared, &caller, &may, &wanted, source_at)?;
    let is_past = source_at.is_some() || wanted.source_version.is_some();
    if is_past && wanted.source_bucket == wanted.bucket {
        crate::restore::history::prepare(&shared, &caller, &may, &wanted.bucket, &wanted.key, &source)
            .await?;
    }
    let request = CopyRequest {
        acl: Default::default(),
        checksum_algorithm: None,
        encryption: protection_of(&source),
        source_customer_key: None,
        single_part: false,
        source_bucket: wanted.source_bucket,
        source_key: wanted.source_key,
        source_version: wanted.source_version,
        source_at,
        source_etag: None,
        bucket: wanted.bucket.clone(),
        key: wanted.key.clone(),
        metadata: None,
        tags: None,
        lock: Lock::default(),
        expect,
        caller,
    };
    let done = shared.objects()?.copy(request).await?;

    let closed = is_past && crate::restore::history::is_closed(&shared, &wanted.bucket, &wanted.key)?;
    Ok(Json(wire::Stored { closed, ..stored(done) }))
}

/// A copy of an encrypted object stays encrypted, whatever its bucket's default.
pub(crate) fn protection_of(source: &ObjectRecord) -> stead_objects::EncryptionMode {
    match source.encryption {
        Some(_) => stead_objects::EncryptionMode::Node,
        None => stead_objects::EncryptionMode::BucketDefault,
    }
}

/// Authorizes reading the source with its tags, and writing the copy. Returns the source.
fn may_copy(
    shared: &Shared,
    caller: &Caller,
    may: &Authorizer,
    wanted: &wire::Copy,
    at: Option<Position>,
) -> Result<ObjectRecord, ApiError> {
    let (bucket, key) = (wanted.source_bucket.as_str(), wanted.source_key.as_str());
    let version = wanted.source_version.as_deref();
    match at {
        Some(_) => {
            may.past_states(bucket, key)?;
            may.at(bucket, at)?;
        }
        None => may.object(Action::GetObject, bucket, key, version)?,
    }
    may.object(Action::PutObject, &wanted.bucket, &wanted.key, None)?;
    let source = may
        .find(&shared.reader, &GetRequest { who: &caller.identity, bucket, key, version, at, range: None })?;
    if !source.tags.is_empty() {
        if at.is_none() {
            may.object(Action::GetObjectTagging, bucket, key, version)?;
        } else if shared.context().access().bucket(bucket)?.is_some() {
            may.not_denied(Action::GetObjectTagging, bucket, key)?;
        }
        may.not_denied(Action::PutObjectTagging, &wanted.bucket, &wanted.key)?;
    }
    Ok(source)
}

/// The object service, fenced by the lock and token in the `x-stead-lock` header.
fn fenced(shared: &Shared, headers: &HeaderMap) -> Result<stead_ipfs::IpfsService, ApiError> {
    let fence = headers.get("x-stead-lock").map(|value| {
        let text = value.to_str().map_err(|_| ApiError::invalid("x-stead-lock is not valid text"))?;
        Ok::<_, ApiError>(stead_objects::Fence::parse(text)?)
    });
    Ok(shared.objects()?.fenced(fence.transpose()?))
}
