//! The data plane: GET, HEAD and PUT of objects, and PUT of parts.
//!
//! [`crate::route`] dispatches here after `s3s` has authenticated the request.

use crate::conditions::{self, Outcome};
use crate::facts::ConditionValues;
use crate::headers;
use crate::service::S3Gateway;
use crate::target::query_value;
use crate::{body, claims, errors, lock, sse};
use bytes::Bytes;
use futures::Stream;
use http::header::{CONTENT_LENGTH, CONTENT_RANGE, HeaderValue};
use http::{HeaderMap, Response, StatusCode, header};
use s3s::{Body, S3Result, s3_error};
use std::ops::Range;
use stead_auth::Caller;
use stead_auth::access::{self, Action, ObjectState};
use stead_event::body::Part;
use stead_net::range;
use stead_objects::{
    BodyError, ByteRange, CustomerKey, GetRequest, Lock, ObjectError, PartRequest, PutRequest, Verify,
};
use stead_view::ObjectRecord;

/// An authenticated request for one key.
#[derive(Debug)]
pub struct ObjectRequest<'a> {
    /// The request's headers.
    pub headers: &'a HeaderMap,
    /// The raw query.
    pub query: Option<&'a str>,
    /// The bucket.
    pub bucket: &'a str,
    /// The key.
    pub key: &'a str,
    /// The caller.
    pub caller: &'a Caller,
}

impl ObjectRequest<'_> {
    /// The request, to a condition.
    pub(crate) fn facts<'a>(&'a self, gateway: &'a S3Gateway) -> ConditionValues<'a> {
        gateway.keys.facts(self.caller, self.headers, self.query)
    }

    fn header(&self, name: header::HeaderName) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    fn value(&self, name: &str) -> Option<String> {
        query_value(self.query, name)
    }

    fn part_number(&self) -> S3Result<Option<u32>> {
        self.value("partNumber").map(|text| part_number(&text)).transpose()
    }
}

/// A part number in a query: 1 to 10,000.
pub fn part_number(text: &str) -> S3Result<u32> {
    text.parse().ok().filter(|number| (1..=10_000).contains(number)).ok_or_else(errors::part_number)
}

/// The bytes of an object that a response carries.
struct Slice {
    bytes: Range<u64>,
    status: StatusCode,
    /// The requested part number.
    part: Option<u32>,
}

impl S3Gateway {
    /// GET and HEAD of an object.
    pub async fn read(&self, ask: &ObjectRequest<'_>, with_body: bool) -> S3Result<Response<Body>> {
        if ask.caller.identity.is_anonymous() {
            headers::reject_overrides(ask.query)?;
        }
        let version = ask.value("versionId");
        let request = GetRequest {
            who: &ask.caller.identity,
            bucket: ask.bucket,
            key: ask.key,
            version: version.as_deref(),
            at: None,
            range: None,
        };
        let mut record = self.seen(ask, Action::GetObject, &request)?;
        self.show_class(&mut record);
        let key = sse::of_read(ask.headers)?;
        self.objects.check_key(&record, key.as_ref()).map_err(errors::from_object)?;
        check_conditions(ask.headers, &record)?;
        let slice = slice(ask, &record)?;
        self.show_md5(ask, &mut record, with_body).await?;
        let mut answer = headers::object(&record, ask.headers);
        self.withhold(ask, &record, version.as_deref(), &mut answer);
        let shown = self.response_version(ask.bucket, &record, version.is_some())?;
        headers::version(&mut answer, shown.as_deref());
        if version.is_none() {
            self.announce_expiry(ask.bucket, ask.key, &record, &mut answer)?;
        }
        describe_slice(ask, &record, &slice, &mut answer);
        headers::apply_overrides(&mut answer, ask.query)?;
        let body = if with_body {
            let body = self.bytes(&record, &slice, key.as_ref()).await?;
            self.guard_download(ask, record, version, body)
        } else {
            Body::empty()
        };
        let mut response = Response::new(body);
        *response.status_mut() = slice.status;
        *response.headers_mut() = answer;
        Ok(response)
    }

    /// Removes the tag count and the lock headers unless the caller may read those.
    fn withhold(
        &self,
        ask: &ObjectRequest<'_>,
        record: &ObjectRecord,
        version: Option<&str>,
        answer: &mut HeaderMap,
    ) {
        for (action, names) in [
            (Action::GetObjectTagging, &[headers::TAGGING_COUNT][..]),
            (Action::GetObjectRetention, &[lock::MODE, lock::UNTIL]),
            (Action::GetObjectLegalHold, &[lock::HOLD]),
        ] {
            if !names.iter().any(|name| answer.contains_key(name)) {
                continue;
            }
            let facts = ask.facts(self);
            let wanted = access::AccessRequest {
                object: ObjectState::Present(record),
                ..access::AccessRequest::object(&ask.caller.identity, action, ask.bucket, ask.key)
            };
            if self.keys.permit(&wanted.version(version).values(&facts)).is_err() {
                for name in names {
                    answer.remove(name);
                }
            }
        }
    }

    /// Looks up an object that the caller may read with `action`. Only a caller that may list the bucket learns that it
    /// is missing.
    pub(crate) fn seen(
        &self,
        ask: &ObjectRequest<'_>,
        action: Action,
        request: &GetRequest<'_>,
    ) -> S3Result<ObjectRecord> {
        self.objects.head_for(request, action, &ask.facts(self)).map_err(errors::from_object)
    }

    /// The version id for a response. The null version appears only if the bucket is versioned, or the request named
    /// it.
    pub(crate) fn response_version(
        &self,
        bucket: &str,
        record: &ObjectRecord,
        named: bool,
    ) -> S3Result<Option<String>> {
        Ok(match &record.version {
            None if named || self.is_versioned(bucket)? => Some("null".to_owned()),
            version => version.clone(),
        })
    }

    async fn bytes(&self, record: &ObjectRecord, slice: &Slice, key: Option<&CustomerKey>) -> S3Result<Body> {
        let Range { start, end } = slice.bytes;
        if start == end {
            return Ok(Body::empty());
        }
        let range = (start > 0 || end < record.size).then(|| ByteRange::From(start, Some(end - 1)));
        let mut opened = self.objects.body(record, range, key).await.map_err(errors::from_object)?;
        match opened.body.take_frame() {
            Some(bytes) => Ok(Body::from(bytes)),
            None => Ok(Body::http_body(opened.body)),
        }
    }

    /// PutObject. The declared digests are verified before anything is stored.
    pub async fn put<S>(&self, ask: &ObjectRequest<'_>, verify: Verify, body: S) -> S3Result<Response<Body>>
    where
        S: Stream<Item = Result<Bytes, BodyError>> + Send,
    {
        let described = headers::described(ask.headers)?;
        let acl = self.requested_acl(&ask.facts(self))?;
        let expect = self.expected(ask)?;
        let lock = self.requested_lock(ask.bucket, ask.headers)?;
        // A presigned URL is signed before the body exists, so it can only name an algorithm.
        if lock.retention.is_some()
            && !claims::has_digest(ask.headers)
            && claims::named(ask.headers)?.is_none()
        {
            return Err(s3_error!(
                InvalidRequest,
                "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock \
                 parameters"
            ));
        }
        let request = PutRequest {
            acl,
            encryption: sse::requested(ask.headers)?,
            bucket: ask.bucket.to_owned(),
            key: ask.key.to_owned(),
            headers: described.headers,
            metadata: described.metadata,
            tags: described.tags,
            lock,
            expect,
            caller: ask.caller.clone(),
        };
        let done = self.objects.put(request, body, verify).await.map_err(errors::from_object)?;
        let mut response = Response::new(Body::empty());
        let answer = response.headers_mut();
        headers::etag(answer, &done.etag);
        headers::version(answer, done.version.as_deref());
        headers::stead(answer, Some(&done.cid), Some(done.position));
        if let Some(checksum) = &done.checksum {
            headers::checksum(answer, checksum);
        }
        sse::answer(answer, done.encrypted, ask.headers);
        self.announce_expiry_of_new(ask.bucket, ask.key, answer)?;
        Ok(response)
    }

    /// The lock that a new object's headers request. It requires Object Lock on the bucket.
    pub(crate) fn requested_lock(&self, bucket: &str, headers: &HeaderMap) -> S3Result<Lock> {
        let Some(asked) = lock::requested(headers, self.context().now())? else {
            return Ok(Lock::default());
        };
        self.objects.require_lock(bucket).map_err(errors::from_object)?;
        Ok(asked)
    }

    /// The precondition of a write, from `If-Match` and `If-None-Match`. It is also checked now, to avoid reading a
    /// body that cannot be stored.
    pub(crate) fn expected(&self, ask: &ObjectRequest<'_>) -> S3Result<Option<stead_objects::Expect>> {
        use stead_objects::Expect;
        let matches = ask.header(header::IF_MATCH);
        let expect = match (matches, ask.header(header::IF_NONE_MATCH)) {
            (None, None) => return Ok(None),
            (Some("*"), None) => Expect::Present,
            (Some(tag), None) => Expect::ETag(conditions::bare_tag(tag).to_owned()),
            (None, Some("*")) => Expect::Absent,
            _ => return Err(s3_error!(NotImplemented)),
        };
        let current = self.current(ask)?;
        match (&expect, &current) {
            (Expect::Absent, Some(_)) => Err(headers::precondition_failed()),
            (Expect::Present | Expect::ETag(_), None) => Err(s3_error!(NoSuchKey)),
            (Expect::ETag(tag), Some(record)) if *tag != record.etag => Err(headers::precondition_failed()),
            _ => Ok(Some(expect)),
        }
    }

    /// The state that the conditions of an authorized write are compared with.
    pub(crate) fn current(&self, ask: &ObjectRequest<'_>) -> S3Result<Option<ObjectRecord>> {
        self.objects.require_bucket(ask.bucket).map_err(errors::from_object)?;
        let found =
            self.names()?.object(ask.bucket, ask.key).map_err(|error| errors::from_object(error.into()))?;
        Ok(found.filter(|record| !record.marker))
    }

    /// PUT of a part.
    pub async fn put_part<S>(
        &self,
        ask: &ObjectRequest<'_>,
        verify: Verify,
        body: S,
    ) -> S3Result<Response<Body>>
    where
        S: Stream<Item = Result<Bytes, BodyError>> + Send,
    {
        let Some(number) = ask.part_number()? else {
            return Err(errors::part_number());
        };
        let request = PartRequest {
            customer_key: sse::OBJECT.read(ask.headers)?,
            bucket: ask.bucket.to_owned(),
            key: ask.key.to_owned(),
            upload: ask.value("uploadId").unwrap_or_default(),
            number,
            caller: ask.caller.clone(),
        };
        let done = self.objects.put_part(request, body, verify).await.map_err(sse::of_part)?;
        let mut response = Response::new(Body::empty());
        let answer = response.headers_mut();
        headers::etag(answer, &done.etag);
        headers::stead(answer, Some(&done.cid), Some(done.position));
        if let Some(checksum) = &done.checksum {
            headers::checksum(answer, checksum);
            answer.remove("x-amz-checksum-type");
        }
        sse::answer(answer, done.encrypted, ask.headers);
        Ok(response)
    }

    /// Stores a PUT whose body `s3s` has decoded.
    pub async fn store(
        &self,
        ask: &ObjectRequest<'_>,
        verify: Verify,
        body: Body,
    ) -> S3Result<Response<Body>> {
        match ask.value("uploadId") {
            Some(_) => self.put_part(ask, verify, body::stream(body)).await,
            None => self.put(ask, verify, body::stream(body)).await,
        }
    }
}

/// Evaluates the conditional headers of a read.
pub fn check_conditions(headers: &HeaderMap, record: &ObjectRecord) -> S3Result<()> {
    match conditions::evaluate(&conditions::READ, headers, &record.etag, record.at.as_secs()) {
        Outcome::Met => Ok(()),
        Outcome::NotModified => Err(headers::not_modified(record)),
        Outcome::Failed => Err(headers::precondition_failed()),
    }
}

fn slice(ask: &ObjectRequest<'_>, record: &ObjectRecord) -> S3Result<Slice> {
    let range = ask
        .header(header::RANGE)
        .filter(|_| conditions::range_applies(ask.headers, &record.etag, record.at.as_secs()));
    let whole = Slice { bytes: 0..record.size, status: StatusCode::OK, part: None };
    if let Some(number) = ask.part_number()? {
        if range.is_some() {
            return Err(s3_error!(
                InvalidRequest,
                "Cannot specify both Range header and partNumber query parameter"
            ));
        }
        let bytes = part_bytes(record, number).ok_or_else(|| {
            errors::custom(
                "InvalidPartNumber",
                StatusCode::RANGE_NOT_SATISFIABLE,
                "The requested partnumber is not satisfiable".into(),
            )
        })?;
        let status = if bytes.is_empty() { StatusCode::OK } else { StatusCode::PARTIAL_CONTENT };
        return Ok(Slice { bytes, status, part: Some(number) });
    }

    // S3 ignores a header that is malformed or has several ranges.
    let Some(range) = range.and_then(range::parse_single) else {
        return Ok(whole);
    };
    let unsatisfiable = || errors::from_object(ObjectError::Range { size: record.size });
    Ok(Slice {
        bytes: range.resolve(record.size).ok_or_else(unsatisfiable)?,
        status: StatusCode::PARTIAL_CONTENT,
        part: None,
    })
}

/// The byte range of a part. An object without parts is its own part 1.
fn part_bytes(record: &ObjectRecord, number: u32) -> Option<Range<u64>> {
    if record.parts.is_empty() {
        return (number == 1).then_some(0..record.size);
    }
    let mut start = 0;
    for part in &record.parts {
        if part.number == number {
            return Some(start..start + part.size);
        }
        start += part.size;
    }
    None
}

fn describe_slice(ask: &ObjectRequest<'_>, record: &ObjectRecord, slice: &Slice, answer: &mut HeaderMap) {
    let Range { start, end } = slice.bytes;
    answer.insert(CONTENT_LENGTH, HeaderValue::from(end - start));
    if slice.status == StatusCode::PARTIAL_CONTENT {
        errors::insert(answer, CONTENT_RANGE, &format!("bytes {start}-{}/{}", end - 1, record.size));
    }
    if slice.part.is_some() && !record.parts.is_empty() {
        answer.insert("x-amz-mp-parts-count", HeaderValue::from(record.parts.len()));
    }
    let asked = ask
        .headers
        .get("x-amz-checksum-mode")
        .is_some_and(|mode| mode.as_bytes().eq_ignore_ascii_case(b"enabled"));
    if !asked {
        return;
    }
    // A checksum is over the whole; of a part it is the part's own.
    let checksum = match part_of(record, slice) {
        Some(part) => part.checksum.as_ref(),
        None if end - start == record.size => record.checksum.as_ref(),
        None => None,
    };
    let Some(checksum) = checksum else { return };
    headers::checksum(answer, checksum);
    if let Some(whole) = &record.checksum {
        // A part's checksum also reports the checksum type of the upload.
        let kind = HeaderValue::from_static(headers::checksum_type(whole));
        answer.insert("x-amz-checksum-type", kind);
    }
}

/// The part that a response carries, selected by number or by a range that matches it exactly.
fn part_of<'a>(record: &'a ObjectRecord, slice: &Slice) -> Option<&'a Part> {
    if let Some(number) = slice.part {
        return record.parts.iter().find(|part| part.number == number);
    }
    if slice.bytes == (0..record.size) {
        return None;
    }
    let mut start = 0;
    record.parts.iter().find(|part| {
        let bytes = start..start + part.size;
        start = bytes.end;
        bytes == slice.bytes
    })
}
